# shellcheck shell=bash disable=SC2154 # The variables are those of deploy/release.
# The static program, and the parts of a release that hold it. Each function works for the CPU in `arch`.

declare -A machine_of=([amd64]=x86_64 [arm64]=aarch64)
declare -A elf_machine_of=([amd64]=X86-64 [arm64]=AArch64)
static_link=(-C target-feature=+crt-static -C link-arg=deploy/packaging/resolver.c)

this_arch() { uname -m | sed 's/^x86_64$/amd64/; s/^aarch64$/arm64/'; }
is_foreign() { [[ $arch != "$(this_arch)" ]]; }
rust_target() { echo "${machine_of[$arch]}-unknown-linux-gnu"; }

# The path of one of the system's GNU tools.
gnu() { echo "/usr/bin/${machine_of[$arch]}-linux-gnu-$1"; }

# The system's C compiler. The PATH may lead to another one, which would link its own runtime library, and the notices
# can only describe a library that dpkg knows. Under the name gcc, rustc would link with GNU ld instead of its own lld.
system_cc() { if is_foreign; then gnu gcc; else echo /usr/bin/cc; fi; }

tools_for_program() {
    echo readelf "$(gnu strip)" "$(system_cc)" cargo rustc cargo-about dpkg-query python3
    if is_foreign; then echo "qemu-${machine_of[$arch]}"; fi
}

run_program() {
    if is_foreign; then "qemu-${machine_of[$arch]}" "$program" "$@"; else "$program" "$@"; fi
}

# compile DIRECTORY [FLAG OF rustc]...: without a flag, only the C compiler and the link differ from
# `cargo build --profile dist`.
compile() {
    local ours=("${@:2}" "-Clinker=$(system_cc)") settings variables flags
    # The crate cc compiles the C of ring and Lua. It prefers these two names to CC, HOST_CC and TARGET_CC.
    variables=("CC_$(rust_target)=$(system_cc)" "CC_$(rust_target | tr - _)=$(system_cc)")
    # Cargo adds these to the flags of .cargo/config.toml. But if the caller has set flags, it reads only those. In both
    # cases ours come later, so our linker overrides the caller's.
    settings=(--config "target.$(rust_target).rustflags=[$(printf "'''%s'''," "${ours[@]}")]")
    if [[ -v CARGO_ENCODED_RUSTFLAGS || -v RUSTFLAGS ]]; then
        flags=(${CARGO_ENCODED_RUSTFLAGS:+"$CARGO_ENCODED_RUSTFLAGS"})
        [[ -v CARGO_ENCODED_RUSTFLAGS ]] || read -ra flags <<<"${RUSTFLAGS//$'\n'/ }"
        flags+=("${ours[@]}")
        variables+=("CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${flags[*]}")")
    fi
    # Cargo would compile ring, and all that uses it, again for each new SOURCE_DATE_EPOCH.
    env --unset SOURCE_DATE_EPOCH "${variables[@]}" \
        cargo rustc --locked --profile dist --target "$(rust_target)" --target-dir "$1" "${settings[@]}" \
        --bin lockstead -- "${static_link[@]}"
}

build_program() {
    if [[ -n $no_pgo ]]; then
        compile "$target"
    elif is_foreign; then
        say "the program for $arch is built without PGO, because the training needs a machine with that CPU"
        compile "$target"
    else
        compile_with_pgo
    fi
}

# Sets the paths of what the packages hold: the stripped program, its manual pages and completions, and its licences.
lay_out_contents() {
    program=$work/$arch/lockstead share=$work/$arch/share notices=$work/$arch/THIRD-PARTY-NOTICES
    mkdir -p "$share"/{man/man1,bash-completion/completions,zsh/site-functions,fish/vendor_completions.d}
}

write_notices() {
    lay_out_contents
    # cargo-about runs offline, and also reads the crates of other platforms.
    cargo fetch --quiet --locked
    python3 deploy/packaging/notices.py "$(rust_target)" "$(system_cc)" >"$notices"
}

# Fills `program` and `share`. The notices are written earlier, by `get_ready`.
prepare_program() {
    local source=${prebuilt:-$target/$(rust_target)/dist/lockstead} headers said
    lay_out_contents
    [[ -n $prebuilt ]] || build_program
    headers=$(LC_ALL=C readelf --file-header --program-headers "$source" 2>/dev/null) || fail "$source is not a program"
    [[ $headers == *"${elf_machine_of[$arch]}"* ]] || fail "$source is not a program for $arch. Give its --arch"
    [[ $headers != *INTERP* ]] || fail "$source needs shared libraries, and the packages bring none. Give a static one"
    ! is_instrumented "$source" || fail "$source is instrumented for PGO, so it is slow and writes a profile at each exit"

    "$(gnu strip)" -o "$program" "$source"
    chmod 755 "$program"
    said=$(run_program --version) || fail "$source doesn't run"
    [[ $said == "lockstead $version" ]] || fail "$source is '${said%%$'\n'*}', not 'lockstead $version'"
    run_program man "$share/man/man1" >/dev/null
    run_program completion bash >"$share/bash-completion/completions/lockstead"
    run_program completion zsh >"$share/zsh/site-functions/_lockstead"
    run_program completion fish >"$share/fish/vendor_completions.d/lockstead.fish"
}

# Laid out as in "Install on a host with systemd" of docs/deploy.md.
make_tarball() {
    local tree=$work/lockstead-$version-linux-$arch
    mkdir -p "$tree/deploy"
    cp -r "$program" "$share" LICENSE "$notices" "$tree"
    cp deploy/lockstead.service deploy/lockstead.toml "$tree/deploy"
    pack "$tree"
}

make_deb() {
    # With a tilde, dpkg sorts 1.0.0~rc1 before 1.0.0.
    local tree=$work/$arch/deb deb_version=${version/-/\~} size_kib
    install -D -m 755 "$program" "$tree/usr/bin/lockstead"
    # Every node has replaced this file, so any change to the sample makes dpkg ask a question at the next upgrade.
    install -D -m 644 deploy/lockstead.toml "$tree/etc/lockstead/lockstead.toml"
    cp -r "$share" "$tree/usr"
    mv "$tree"/usr/share/zsh/{site-functions,vendor-completions}
    gzip --no-name -9 "$tree"/usr/share/man/man1/*
    install -D -m 644 LICENSE "$tree/usr/share/doc/lockstead/copyright"
    cp "$notices" "$tree/usr/share/doc/lockstead"
    gzip --no-name -9 <CHANGELOG.md >"$tree/usr/share/doc/lockstead/changelog.gz"
    mkdir -p "$tree/usr/lib/systemd/system"
    # With the full path, so that a program left over from an install by hand can't hide the package's.
    sed 's|^ExecStart=|&/usr/bin/|' deploy/lockstead.service >"$tree/usr/lib/systemd/system/lockstead.service"

    size_kib=$(du --summarize --apparent-size --block-size=1K "$tree" | cut -f1)
    install -D -m 755 -t "$tree/DEBIAN" deploy/packaging/deb/{postinst,prerm,postrm}
    sed "s/@VERSION@/$deb_version/; s/@ARCH@/$arch/; s/@SIZE@/$size_kib/" deploy/packaging/deb/control \
        >"$tree/DEBIAN/control"
    echo /etc/lockstead/lockstead.toml >"$tree/DEBIAN/conffiles"
    (cd "$tree" && find usr -type f -print0 | LC_ALL=C sort -z | xargs -0 md5sum >DEBIAN/md5sums)
    # A setgid bit may come from the output folder, and dpkg-deb refuses it.
    chmod -R g-s "$tree"
    dpkg-deb --root-owner-group -Zgzip --build "$tree" "$made/lockstead_${deb_version}_$arch.deb" >/dev/null
}

make_wheel() {
    local tree=$work/$arch/wheel
    cp -r deploy/packaging/wheel "$tree"
    cp "$program" LICENSE "$notices" "$tree"
    (cd "$tree" && VERSION=$version MACHINE=${machine_of[$arch]} quietly hatchling build -t wheel --directory "$made")
}

# add_public_cas ROOT: gives an image Mozilla's CAs, as Debian packs them, and their licence. This machine's own bundle
# won't do, because it also has the CAs that its administrator has added.
add_public_cas() {
    local notices=$1/usr/share/doc/ca-certificates files source
    files=$(dpkg-query --listfiles ca-certificates | grep '^/usr/share/ca-certificates/mozilla/.*\.crt$' | LC_ALL=C sort) ||
        fail "the image needs the package ca-certificates. Install it"
    mkdir -p "$1/etc/ssl/certs" "$notices"
    # Unlike cat, awk ends the last line of each file.
    xargs --delimiter='\n' awk 1 <<<"$files" >"$1/etc/ssl/certs/ca-certificates.crt"
    install -m 644 /usr/share/doc/ca-certificates/copyright "$notices"
    source=$(dpkg-query --show --showformat='${source:Package}=${source:Version}' ca-certificates)
    echo "To get the source of /etc/ssl/certs/ca-certificates.crt, run: apt-get source $source" >"$notices/README"
}

# In Docker's format, because the OCI format has no field for the health check. Podman and containerd read it too.
make_image() {
    local tree=$work/$arch/image name=localhost/lockstead:$version
    # A store of its own leaves the user's images alone. The driver vfs needs no mounts.
    local buildah=(buildah --root "$tree/store" --runroot "$tree/run" --storage-driver vfs)
    grep -qF "$name}" deploy/compose.yaml || wrong_version deploy/compose.yaml
    mkdir -p "$tree"/context/{data,root/tmp,root/usr/bin}
    cp "$program" LICENSE "$notices" "$tree/context/root"
    ln -s /lockstead "$tree/context/root/usr/bin/lockstead"
    add_public_cas "$tree/context/root"
    chmod -R g-s "$tree"
    chmod 1777 "$tree/context/root/tmp"
    "${buildah[@]}" bud --quiet --pull-never --format docker --platform "linux/$arch" --timestamp "$SOURCE_DATE_EPOCH" \
        --label "org.opencontainers.image.version=$version" --file deploy/Containerfile --tag "$name" "$tree/context" \
        >/dev/null
    # By a relative path, because a colon would end it.
    (cd "$made" && "${buildah[@]}" push --quiet "$name" "docker-archive:lockstead-$version-image-$arch.tar:$name")
    install -m 644 deploy/compose.yaml "$made/lockstead-$version-compose.yaml"
}
