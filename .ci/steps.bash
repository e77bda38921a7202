# Runs named steps and times them. Sourced from the root of the repository.

exec </dev/null
export CI=true CARGO_TERM_COLOR=never CARGO_INCREMENTAL=0

step_names=() step_plan=() step_times=() steps_failed=() steps_skipped=()
step_prerequisite=
# A script may set this. A step that takes longer is killed, so that the run still gets to its report.
step_seconds_max=86400
declare -A step_commands step_needs_root step_needs

# step [--root] NAME COMMAND...: declares a step.
step() {
    if [[ $1 == --root ]]; then
        shift
        step_needs_root[$1]=yes
    fi
    step_names+=("$1")
    step_commands[$1]=$(printf '%q ' "${@:2}")
    step_needs[$1]=$step_prerequisite
}

# The steps that are declared from here on need this step. It runs before them, and they are skipped if it fails.
later_steps_need() { step_prerequisite=$1; }

# Until the output of the build is on the disk, it slows down the syncs of the nodes in the tests.
build_tests() {
    cargo test --workspace --locked --no-run
    sync --file-system "${CARGO_TARGET_DIR:-target}"
}

# Also the tests that a plain `cargo test` ignores, because they need root, a tool or much time.
# Its arguments go to the test programs.
all_tests() {
    install_packages faketime curl
    cargo test --workspace --locked --no-fail-fast -- --include-ignored "$@"
}

# The comment at the top of the script, and its steps.
usage() {
    local name
    sed -n '1d; /^#/!q; s/^# \?//p' ".ci/${0##*/}"
    printf '\nusage: %s [STEP...]\n\n' "$0"
    for name in "${step_names[@]}"; do echo "  $name${step_needs_root[$name]:+ (needs root)}"; done
}

# Checks the names, and puts them into step_plan with the steps that they need.
plan_steps() {
    local name needed for_root=()
    for name in "$@"; do
        if [[ $name == -h || $name == --help ]]; then
            usage
            exit
        elif [[ -z $name || -z ${step_commands[$name]-} ]]; then
            echo "$0: no step is named '$name'. The steps: ${step_names[*]}" >&2
            exit 2
        fi
        [[ -z ${step_needs_root[$name]-} ]] || for_root+=("$name")
        needed=${step_needs[$name]}
        [[ -z $needed || " ${step_plan[*]} " == *" $needed "* ]] || step_plan+=("$needed")
        [[ " ${step_plan[*]} " == *" $name "* ]] || step_plan+=("$name")
    done
    if ((EUID != 0 && ${#for_root[@]})); then
        echo "$0: nothing was checked, because these steps need root: ${for_root[*]}" >&2
        echo "Run it as root, or name other steps: see $0 --help" >&2
        exit 1
    fi
}

# Names and kills a process and all below it. Each is stopped first, so that it starts no other.
kill_tree() {
    local child
    ps -o pid=,etime=,args= -p "$1" || return 0
    kill -STOP "$1" || return 0
    for child in $(pgrep --parent "$1"); do kill_tree "$child"; done
    kill -KILL "$1" || true
}

# Kills the step that runs beside it, once its time is over. It starts no `sleep`, which would outlive it.
limit_step() {
    local child self=$BASHPID
    read -rt "$step_seconds_max" <> <(:) || true
    kill -0 $$ 2>/dev/null || return 0
    echo "=== $1 has not ended after $step_seconds_max s. Killing:"
    for child in $(pgrep --parent $$); do ((child == self)) || kill_tree "$child"; done
}

run_step() {
    local name=$1 start=$SECONDS status limiter
    echo "=== $name: ${step_commands[$name]}"
    limit_step "$name" &
    limiter=$!
    # Bash ignores `set -e` in all that runs under `if`, `&&` or `||`. So neither this subshell nor a caller may use them.
    set +e
    (
        set -e
        trap 'exit 130' INT
        eval "${step_commands[$name]}"
    )
    status=$?
    kill "$limiter" 2>/dev/null
    set -e
    step_times+=("$(printf '%5d s  %s' $((SECONDS - start)) "$name")")
    if ((status != 0)); then
        steps_failed+=("$name")
        step_times[-1]+=": FAILED with exit code $status"
    fi
    echo "--- ${step_times[-1]}"
}

report_failures() {
    local name
    ((${#steps_failed[@]})) || return 0
    ((${#steps_skipped[@]} == 0)) || echo "=== skipped, because a step that they need failed: ${steps_skipped[*]}"
    echo "=== ${#steps_failed[@]} of ${#step_times[@]} steps FAILED after $SECONDS s. To repeat each:"
    for name in "${steps_failed[@]}"; do echo "    .ci/${0##*/} $name"; done
}

# Runs the steps with these names, or all of them. It goes on after a failure, and then exits with 1 at the end.
run_steps() {
    local name
    (($#)) || set -- "${step_names[@]}"
    plan_steps "$@"
    # Without this, a step that handles Ctrl-C would only count as failed, and the run would go on.
    trap 'echo "=== interrupted"; jobs -p | xargs -r kill 2>/dev/null || true; report_failures; trap - INT; kill -INT $$' INT
    for name in "${step_plan[@]}"; do
        if [[ -n ${step_needs[$name]} && " ${steps_failed[*]} " == *" ${step_needs[$name]} "* ]]; then
            steps_skipped+=("$name")
        else
            run_step "$name"
        fi
    done
    printf '%s\n' "${step_times[@]}"
    report_failures
    ((${#steps_failed[@]} == 0)) || exit 1
    echo "=== ${#step_plan[@]} of ${#step_names[@]} steps run, all green after $SECONDS s"
}
