"""The table of jobs. Each is a shell script that prints its results: exit codes, files, and the daemons that are alive.

A script has these commands from host.py:

    locked COMMAND...   runs a command under the lock; LOCK, WAIT, MAX_TIME and DRAIN change its options
    lock-state          prints "free" or "held"
    count NAME          prints how many live processes have this name
    await FILE          waits until the file exists
"""

from dataclasses import dataclass, field

from tests.support.tools import Debian, Pypi, Tool
from tests.system.real_tools.host import Locker

TOOLS = Debian("git", "gpg", "gpg-agent", "make", "rsync", "/usr/bin/python3=python3")
ANSIBLE = Pypi("ansible-core==2.22.1")


@dataclass(frozen=True)
class Difference:
    output: list[str]
    # Words that the manual's section "Differences from flock" must contain.
    named_by: str


@dataclass(frozen=True)
class Job:
    name: str
    script: str
    # The output under flock(1), and under exec unless there is a difference.
    output: list[str]
    differences: dict[Locker, Difference] = field(default_factory=dict)
    user: str = "ann"
    needs: tuple[Tool, ...] = ()


CLONES = """
git init -q origin
echo first >origin/notes
git -C origin add notes
git -C origin commit -qm first
git clone -q origin clone
"""
GIT = [
    Job(
        "git-commits-and-pulls",
        f"""{CLONES}
        echo '*sync.lock*' >origin/.gitignore
        git -C origin add .gitignore
        git -C origin commit -qm ignore
        git -C clone pull -q
        export LOCK=sync.lock
        cd origin
        echo second >>notes
        locked sh -ec 'git add -A; git commit -qm second'
        cd ../clone
        locked git pull -q
        cat notes
        git ls-files
        git status --short
        locked git commit -qm nothing >/dev/null || echo "exit $?"
        """,
        ["first", "second", ".gitignore", "notes", "exit 1"],
    ),
    Job(
        "git-sees-lock-files-that-are-not-ignored",
        f"""{CLONES}
        cd clone
        touch sync.lock
        LOCK=sync.lock locked true 2>../stderr
        git ls-files --others
        if grep -q ignore ../stderr; then echo advice; fi
        """,
        ["sync.lock"],
        {Locker.FILE: Difference([".sync.lock.guard", "sync.lock", "sync.lock.meta.json", "advice"], "ignore")},
    ),
    Job(
        "git-merges-committed-lock-files",
        f"""{CLONES}
        export LOCK=sync.lock
        for tree in origin clone; do
            cd /run/work/$tree
            echo $tree >notes
            locked true 2>/dev/null
            git add -A
            git commit -qm $tree
        done
        git pull -q --no-rebase >/dev/null 2>&1 || echo conflict
        locked echo granted
        """,
        ["conflict", "granted"],
    ),
    Job(
        "git-gc-detaches-and-finishes-under-the-lock",
        f"""{CLONES}
        # gc finds this git first, which holds its repack back.
        mkdir slow
        echo '#!/bin/sh
            if [ "$1" = repack ]; then touch ../repacking; await ../go; fi
            exec /usr/bin/git "$@"' >slow/git
        chmod +x slow/git
        cd origin
        git repack -qd
        git commit -qm second --allow-empty
        git repack -qd
        git config gc.autoPackLimit 1
        DRAIN=forever locked sh -ec 'git --exec-path=/run/work/slow commit -qm third --allow-empty; touch ../ended' &
        await ../ended
        await ../repacking
        lock-state
        touch ../go
        wait $!
        locked git count-objects -v | grep ^packs
        git fsck
        """,
        ["held", "packs: 1"],
    ),
    Job(
        "git-clean-spares-a-lock-in-the-git-directory",
        f"""{CLONES}
        cd clone
        touch built
        export LOCK=.git/build.lock
        locked sh -ec 'git clean -fdx; touch ../cleaned; await ../go' &
        await ../cleaned
        lock-state
        touch ../go
        wait $!
        """,
        ["Removing built", "held"],
    ),
    Job(
        "git-clean-removes-a-lock-in-the-work-tree",
        f"""{CLONES}
        cd clone
        export LOCK=build.lock
        echo '*build.lock*' >.git/info/exclude
        locked sh -ec 'touch ../began; await ../go' &
        await ../began
        git clean -qfdx
        # A job that is to be stopped must not end by itself first.
        [ $LOCKER = file ] || touch ../go
        wait $! && echo finished || echo "exit $?"
        """,
        ["finished"],
        {Locker.FILE: Difference(["exit 76"], "git clean")},
    ),
]

# Each of the two halves waits for the other, so they finish only if make runs them in parallel.
MAKEFILE = """
echo '
whole: left right; @cat left right >whole
left: ; @echo left >left; await right.began
right: ; @touch right.began; await left; echo right >right
broken: ; @exit 3
outer: ; @locked $(MAKE) --no-print-directory whole
' >Makefile
"""
MAKE = [
    Job(
        "make-runs-in-parallel",
        f"""{MAKEFILE}
        locked make -j2
        cat whole
        locked make -j2 broken || echo "exit $?"
        """,
        ["left", "right", "make: *** [Makefile:5: broken] Error 3", "exit 2"],
    ),
    Job(
        "make-passes-its-jobserver-through-the-lock",
        f"""{MAKEFILE}
        make -j2 outer
        cat whole
        """,
        ["left", "right"],
    ),
]

TREES = """
mkdir source copy
seq 100000 >source/numbers
touch copy/stale
"""
RSYNC = [
    Job(
        "rsync-copies-a-list-from-stdin",
        f"""{TREES}
        printf 'numbers\\nmissing\\n' | locked rsync -a --files-from=- source copy 2>/dev/null || echo "exit $?"
        cmp source/numbers copy/numbers
        """,
        ["exit 23"],
    ),
    Job(
        "rsync-copies-over-ssh",
        f"""{TREES}
        locked rsync -a --delete source/ web:/run/work/copy
        diff -rs source copy
        """,
        ["Files source/numbers and copy/numbers are identical"],
    ),
    Job(
        "rsync-takes-the-lock-on-the-remote-side",
        f"""{TREES}
        remote="PATH=/run/bin:/usr/bin LOCKSTEAD_ENDPOINTS=$LOCKSTEAD_ENDPOINTS locked rsync"
        rsync -a --delete --rsync-path="$remote" source/ web:/run/work/copy
        diff -rs source copy
        """,
        ["Files source/numbers and copy/numbers are identical"],
    ),
]

# The job has to start the agent itself.
GPG_KEY = """
stop_agent() {
    gpgconf --kill gpg-agent
    until [ "$(count gpg-agent)" = '0 gpg-agent' ]; do sleep 0.02; done
}
gpg --batch --passphrase '' --quick-gen-key ann@example.test ed25519 sign 2>/dev/null
stop_agent
"""
GPG = [
    Job(
        "gpg-shares-its-agent-between-two-jobs",
        f"""{GPG_KEY}
        locked sh -ec 'echo short | gpg -s >short.gpg; touch signed; await reading' &
        short=$!
        await signed
        # This is more than a pipe holds, and gpg connects to the agent before it reads.
        LOCK=other.lock locked sh -ec '(seq 100000; touch reading; await go; echo long) | gpg -s >long.gpg' &
        wait $short
        count gpg-agent
        touch go
        wait $!
        for job in short long; do gpg --output $job --decrypt $job.gpg 2>/dev/null; done
        tail -qn1 short long
        """,
        ["1 gpg-agent", "short", "long"],
    ),
    Job(
        "gpg-keeps-its-agent-after-sigterm",
        f"""{GPG_KEY}
        # timeout passes the signal on to the job, which flock(1) doesn't do.
        timeout 1h locked sh -ec 'echo text | gpg -s >text.gpg; : >signed; exec sleep 1h' &
        await signed
        kill $!
        wait $! 2>/dev/null || echo "exit $?"
        locked count gpg-agent
        """,
        ["exit 143", "1 gpg-agent"],
    ),
    Job(
        "gpg-keeps-its-agent-after-a-time-limit",
        f"""{GPG_KEY}
        # On a busy machine, the time can be over before the job has signed.
        for limit in 2s 8s 30s; do
            MAX_TIME=$limit locked sh -ec 'echo text | gpg -s >text.gpg; : >signed; exec sleep 1h' 2>stderr || code=$?
            [ ! -e signed ] || break
            stop_agent
        done
        echo "exit $code"
        locked count gpg-agent
        """,
        ["exit 124", "1 gpg-agent"],
    ),
]

SUDO = [
    Job(
        "sudo-runs-inside-the-job",
        """
        echo text | locked sudo sh -c 'cat >written; exit 3' || echo "exit $?"
        stat -c %U written
        cat written
        """,
        ["exit 3", "root", "text"],
    ),
    Job(
        "sudo-passes-sigterm-on-to-its-command",
        """
        timeout 1h locked sudo sh -c ': >began; exec tail -f /dev/null' &
        await began
        kill $!
        wait $! 2>/dev/null || echo "exit $?"
        locked count tail
        """,
        ["exit 143", "0 tail"],
    ),
    Job(
        "sudo-detaches-with-a-command",
        """
        DRAIN=forever locked sh -ec 'sudo -b sh -c "touch began; await go; id -un >written"; touch ended' &
        await began
        await ended
        lock-state
        touch go
        wait $!
        locked cat written
        """,
        ["held", "root"],
    ),
    Job(
        "sudo-runs-around-the-job",
        """
        sudo locked sh -c 'id -un; touch began; await go; exit 3' &
        await began
        lock-state
        touch go
        wait $! || echo "exit $?"
        """,
        ["root", "held", "exit 3"],
    ),
    Job(
        "sudo-has-used-the-lock-before-its-usual-user",
        """
        sudo locked id -un
        locked sh -c 'id -un; touch began; await go' 2>stderr || touch began &
        await began
        sudo lock-state
        touch go
        wait
        grep -o 'no fencing token' stderr || true
        """,
        ["root", "ann", "held"],
        {Locker.FILE: Difference(["root", "ann", "held", "no fencing token"], "fencing token")},
    ),
    Job(
        "sudo-has-put-the-lock-into-a-read-only-directory",
        """
        sudo mkdir locks
        sudo touch locks/job.lock
        export LOCK=locks/job.lock
        locked sh -c 'id -un; touch began; await go' || touch began &
        await began
        lock-state
        touch go
        wait
        """,
        ["ann", "held"],
    ),
]

# A session that reuses the master has the same client port in SSH_CONNECTION.
SHARED_CONNECTIONS = """
echo 'Host web inner
    ControlMaster auto
    ControlPath ~/.ssh/master-%n
    ControlPersist 1h
Host inner
    ProxyJump gateway' >~/.ssh/config
"""
SSH_AS_WORK = {
    Locker.FILE: Difference(["1 ssh", "held"], "ssh -f"),
    Locker.CLUSTER: Difference(["0 ssh", "free"], "--drain"),
}
SSH = [
    Job(
        "ssh-passes-input-and-exit-code",
        """
        echo text | locked ssh web 'cat; exit 3' || echo "exit $?"
        """,
        ["text", "exit 3"],
    ),
    Job(
        "ssh-keeps-its-master",
        f"""{SHARED_CONNECTIONS}
        for run in first second; do locked ssh web printenv SSH_CONNECTION >$run; done
        cmp first second
        count ssh
        """,
        ["1 ssh"],
    ),
    Job(
        "ssh-keeps-its-master-and-the-jump-to-it",
        f"""{SHARED_CONNECTIONS}
        for run in first second; do locked ssh inner printenv SSH_CONNECTION >$run; done
        cmp first second
        count ssh
        """,
        ["2 ssh"],
    ),
    Job(
        "ssh-keeps-its-master-after-sigterm",
        f"""{SHARED_CONNECTIONS}
        timeout 1h locked sh -ec 'ssh web printenv SSH_CONNECTION >first; : >connected; exec sleep 1h' &
        await connected
        kill $!
        wait $! 2>/dev/null || echo "exit $?"
        locked ssh web printenv SSH_CONNECTION | cmp first
        """,
        ["exit 143"],
    ),
    Job(
        "ssh-detaches-with-a-command",
        """
        DRAIN=100ms locked sh -ec 'ssh -f web "cd /run/work; touch began; /run/bin/await go"; await began'
        count ssh
        lock-state
        touch go
        """,
        ["1 ssh", "free"],
        SSH_AS_WORK,
    ),
    Job(
        "ssh-runs-in-the-background",
        """
        DRAIN=100ms locked sh -ec 'ssh web "cd /run/work; touch began; /run/bin/await go" & await began'
        count ssh
        lock-state
        touch go
        """,
        ["1 ssh", "free"],
        SSH_AS_WORK,
    ),
    Job(
        "ssh-agent-is-started-by-the-job",
        """
        locked sh -ec 'ssh-agent -s >agent; . ./agent >/dev/null; ssh-add -q'
        count ssh-agent
        lock-state
        . ./agent >/dev/null
        kill $SSH_AGENT_PID 2>/dev/null || true
        """,
        ["1 ssh-agent", "held"],
        {
            Locker.FILE: Difference(["1 ssh-agent", "free"], "ssh-agent"),
            Locker.CLUSTER: Difference(["0 ssh-agent", "free"], "ssh-agent"),
        },
    ),
    Job(
        "ssh-agent-was-there-before-the-job",
        """
        eval "$(ssh-agent -s)" >/dev/null
        ssh-add -q
        rm ~/.ssh/id_ed25519
        locked ssh web id -un
        count ssh-agent
        """,
        ["ann", "1 ssh-agent"],
    ),
]

# Ansible runs with its default arguments for ssh, which start a master. It runs as root, who can read the tools' cache.
PLAYBOOK = """
echo '
- hosts: web
  gather_facts: false
  vars: {ansible_python_interpreter: /usr/bin/python3}
  tasks:
    - shell: echo played >>/run/work/runs
' >backup.yml
echo '#!/bin/sh
ansible-playbook -i web, backup.yml >report 2>&1 || { cat report; exit 1; }' >backup.sh
chmod +x backup.sh
"""
PLAY = Job(
    "ansible-keeps-its-master",
    f"""{PLAYBOOK}
    locked ./backup.sh
    cat runs
    count ssh
    """,
    ["played", "1 ssh"],
    user="root",
    needs=(ANSIBLE,),
)

JOBS = [*GIT, *MAKE, *RSYNC, *GPG, *SUDO, *SSH, PLAY]
