# shellcheck shell=bash disable=SC2154 # The variables are those of deploy/release.
# Profile-guided optimisation (PGO): an instrumented program, its training, and the build that uses its profile.

llvm_major_in() { sed -nE 's/.*LLVM version:? ([0-9]+).*/\1/p'; }

# Leaves an llvm-profdata in `profdata`. The format of a raw profile changes with LLVM's major version.
find_profdata() {
    local major
    major=$(rustc -vV | llvm_major_in)
    for profdata in "$(rustc --print target-libdir)/../bin/llvm-profdata" "llvm-profdata-$major" llvm-profdata; do
        [[ $("$profdata" --version 2>/dev/null | llvm_major_in) != "$major" ]] || return 0
    done
    fail "PGO needs llvm-profdata of LLVM $major, as in rustc. Run 'rustup component add llvm-tools'." \
        "To build a slower program without it, give --no-pgo"
}

# Only the runtime that writes profiles knows this variable.
is_instrumented() { grep --quiet --text LLVM_PROFILE_FILE "$1"; }

compile_with_pgo() {
    local profile=$target/pgo/lockstead.profdata raw=$work/profiles
    find_profdata
    say "PGO: the instrumented program"
    compile "$target/pgo" -Cprofile-generate
    say "PGO: the training"
    python3 deploy/packaging/train.py "$target/pgo/$(rust_target)/dist/lockstead" "$raw" ||
        fail "the training failed. Try again on an idle machine, or give --no-pgo"
    quietly "$profdata" merge --output "$profile" "$raw"/*.profraw
    [[ $("$profdata" show --covered "$profile") == *lockstead_raft* ]] || fail "the training left an empty profile"
    say "PGO: the final program"
    compile "$target" "-Cprofile-use=$profile"
}
