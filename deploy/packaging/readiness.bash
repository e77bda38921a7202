# shellcheck shell=bash disable=SC2154 # The variables are those of deploy/release.
# The work before the compile, which takes many minutes. It finds out what would make the release fail after that.
#
# It tries the real steps wherever it can, because a list of their needs would get out of date.

# Writes the notices, and tries all other steps, for every CPU. It goes on after a failure, to report them all.
get_ready() {
    local part failures=()
    for arch in "${arches[@]}"; do
        say "the notices for $arch"
        attempt "the notices" write_notices
        [[ -z $prebuilt ]] || continue
        say "a trial of the link and the packages for $arch"
        attempt "the link" try_link
        if [[ -z $no_pgo ]] && ! is_foreign; then attempt PGO find_profdata; fi
        for part in "${parts[@]}"; do
            if among "$part" "${program_parts[@]}"; then attempt "the $part" try_part "$part"; fi
        done
    done
    ((${#failures[@]} == 0)) || fail "nothing was compiled. Fix the errors above, in:$(printf '\n  %s' "${failures[@]}")"
}

# attempt NAME COMMAND...: adds the name to `failures` if the command fails.
attempt() {
    local status
    # Bash ignores `set -e` in all that runs under `if`, `&&` or `||`. So neither this subshell nor a caller may use them.
    set +e
    (
        set -e
        "${@:2}"
    )
    status=$?
    set -e
    ((status == 0)) || failures+=("$1 for $arch")
}

# Links an empty program in the same way as the real one, and runs it.
try_link() {
    local program=$work/empty-$arch
    [[ -d $(rustc --print target-libdir --target "$(rust_target)") ]] ||
        fail "Rust can't build for $arch. Run: rustup target add $(rust_target)"
    quietly rustc - --target "$(rust_target)" "-Clinker=$(system_cc)" "${static_link[@]}" -o "$program" <<<'fn main() {}'
    run_program || fail "a static program for $arch doesn't run here"
}

# try_part PART: makes the part from empty files, in a folder that is never published.
try_part() {
    local work=$work/trial
    local made=$work/made
    lay_out_contents
    mkdir -p "$made"
    touch "$program" "$notices" "$share/man/man1/lockstead.1"
    "make_$1"
}
