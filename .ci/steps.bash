# Runs named steps and times them. Sourced from the root of the repository.

exec </dev/null
export CI=true CARGO_TERM_COLOR=never CARGO_INCREMENTAL=0

step_names=()
declare -A step_commands step_needs_root

# step [--root] NAME COMMAND...: declares a step.
step() {
    if [[ $1 == --root ]]; then
        shift
        step_needs_root[$1]=yes
    fi
    step_names+=("$1")
    step_commands[$1]=$(printf '%q ' "${@:2}")
}

# The comment at the top of the script, and its steps.
usage() {
    local name
    sed -n '1d; /^#/!q; s/^# \?//p' ".ci/${0##*/}"
    printf '\nusage: %s [STEP...]\n\n' "$0"
    for name in "${step_names[@]}"; do echo "  $name${step_needs_root[$name]:+ (needs root)}"; done
}

# Runs the steps with these names, or all of them, and stops at the first that fails.
run_steps() {
    local name start times=() for_root=()
    (($#)) || set -- "${step_names[@]}"
    for name in "$@"; do
        if [[ $name == -h || $name == --help ]]; then
            usage
            exit
        elif [[ -z $name || -z ${step_commands[$name]-} ]]; then
            echo "$0: no step is named '$name'. The steps: ${step_names[*]}" >&2
            exit 2
        fi
        [[ -z ${step_needs_root[$name]-} ]] || for_root+=("$name")
    done
    if ((EUID != 0 && ${#for_root[@]})); then
        echo "$0: nothing was checked, because these steps need root: ${for_root[*]}" >&2
        echo "Run it as root, or name other steps: see $0 --help" >&2
        exit 1
    fi
    for name in "$@"; do
        start=$SECONDS
        echo "=== $name: ${step_commands[$name]}"
        eval "${step_commands[$name]}"
        times+=("$(printf '%5d s  %s' $((SECONDS - start)) "$name")")
        echo "--- ${times[-1]}"
    done
    printf '%s\n' "${times[@]}"
    echo "=== $# of ${#step_names[@]} steps run, all green after $SECONDS s"
}
