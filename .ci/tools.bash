# Finds the files and installs the programs that the checks need. Sourced from the root; gives root and target.

root=$PWD
# shellcheck disable=SC2034 # The scripts use it.
target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")

# use TOOL, or use KIND PACKAGE...: installs a tool of tests/support/tools.py, and puts it on the PATH.
use() {
    local variables
    variables=$(cd "$root" && python3 -m tests.support.use "$@")
    eval "$variables"
}

# The files of the working tree that match the patterns, committed or not, one a line.
files() {
    local file
    git ls-files -z --cached --others --exclude-standard -- "$@" | sort -zu | while IFS= read -rd '' file; do
        if [[ -f $file ]]; then echo "$file"; fi
    done
}
