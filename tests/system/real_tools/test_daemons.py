"""Real daemons that a job leaves behind: an SSH master that forwards the job's agent, and a tmux server.

flock(1) is no control here, because it stops no process. The scripts have the commands that jobs.py lists.
"""

from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.tools import Debian
from tests.system.real_tools.host import HOST_TOOLS, Host, Locker

pytestmark = pytest.mark.needs(*HOST_TOOLS)

# A session that reuses a master has the same client port in SSH_CONNECTION.
FORWARDING = """
echo "ForwardAgent yes
ControlMaster auto
ControlPersist 1h
ControlPath \\"${SOCKET:-/run/work/master}-%n\\"" >~/.ssh/config
echo 'eval "$(ssh-agent -s)" >/dev/null; ssh-add -q' >start-agent
echo '. ./start-agent; if ssh web ssh-add -l >/dev/null; then echo keys; else echo no keys; fi' >deploy
"""


@pytest.fixture
def host(program: Path, cluster: Cluster, tmp_path: Path) -> Host:
    return Host(program, tmp_path, Locker.CLUSTER, cluster.endpoints)


def output(host: Host, script: str) -> list[str]:
    return [line for line in host.run(script, "ann") if not line.startswith("lockstead: ")]


@pytest.mark.parametrize("lock", ["deploy", "--file deploy.lock", "pipeline --owner run"])
def test_a_retry_can_use_its_forwarded_agent(lock: str, host: Host) -> None:
    script = f"""{FORWARDING}
    lockstead acquire pipeline --owner run --ttl 10m >/dev/null
    lockstead exec {lock} --retries 1 -- sh -ec '. ./deploy; [ -e failed ] || {{ touch failed; exit 3; }}'
    """
    assert output(host, script) == ["keys", "keys"]


@pytest.mark.parametrize(
    "socket",
    [
        pytest.param("/run/work/master", id="plain"),
        pytest.param("/run/work/Zoë shop", id="space-and-non-ascii"),
        pytest.param("master", id="relative"),
    ],
)
def test_a_later_job_can_use_its_forwarded_agent(socket: str, host: Host) -> None:
    script = f"""SOCKET='{socket}'{FORWARDING}
    locked sh -e deploy
    locked sh -e deploy
    """
    assert output(host, script) == ["keys", "keys"]


def test_a_job_after_an_interrupted_one_can_use_its_forwarded_agent(host: Host) -> None:
    script = f"""{FORWARDING}
    locked sh -ec '. ./deploy; : >connected; exec sleep 1h' &
    await connected
    kill $!
    wait $! 2>/dev/null || echo "exit $?"
    locked sh -e deploy
    """
    assert output(host, script) == ["keys", "exit 143", "keys"]


def test_a_running_session_of_a_stopped_master_goes_on(host: Host) -> None:
    script = f"""{FORWARDING}
    (await connected; ssh web 'cd /run/work; printenv SSH_CONNECTION >second; /run/bin/await go; echo finished') &
    locked sh -ec '. ./start-agent; ssh web printenv SSH_CONNECTION >first; touch connected; await second'
    ssh -O check web 2>/dev/null || echo stopped
    touch go
    wait $!
    cmp first second
    """
    assert output(host, script) == ["stopped", "finished"]


def test_only_the_masters_that_the_job_started_are_stopped(host: Host) -> None:
    script = f"""{FORWARDING}
    ssh earlier printenv SSH_CONNECTION >earlier
    locked sh -ec '. ./start-agent; for name in earlier web db; do ssh $name true; done; touch began; await go' &
    await began
    ssh meanwhile printenv SSH_CONNECTION >meanwhile
    touch go
    wait $!
    for name in earlier meanwhile; do ssh $name printenv SSH_CONNECTION | cmp $name; done
    for name in web db; do ssh -O check $name 2>/dev/null || echo "$name stopped"; done
    """
    assert output(host, script) == ["web stopped", "db stopped"]


@pytest.mark.parametrize(
    "job",
    [
        pytest.param("locked sh connect", id="no-agent"),
        pytest.param(". ./start-agent; locked sh connect", id="callers-agent"),
        pytest.param("lockstead exec --file job.lock -- sh -c '. ./start-agent; . ./connect'", id="file-lock"),
        pytest.param("lockstead exec job --leave ssh-agent -- sh -c '. ./start-agent; . ./connect'", id="leave"),
    ],
)
def test_a_master_still_takes_sessions_if_no_agent_was_stopped(job: str, host: Host) -> None:
    script = f"""{FORWARDING}
    echo 'ssh web printenv SSH_CONNECTION >first' >connect
    {job}
    ssh web printenv SSH_CONNECTION | cmp first
    """
    assert output(host, script) == []


@pytest.mark.needs(Debian("tmux"))
def test_the_option_that_exec_suggests_leaves_tmux_running(host: Host) -> None:
    script = """
    echo 'tmux -S "$1" -f /dev/null new-session -d "touch $1.began; exec sleep 1h"; await "$1.began"' >start
    lockstead exec job --drain 100ms --leave tmux -- sh -e start first 2>message
    cat message
    tmux -S first has-session 2>/dev/null || echo stopped
    option=$(grep -oE -e "--leave ('[^']+'|[a-z]+)" message | sort -u)
    echo "$option"
    eval "lockstead exec job --drain 100ms $option -- sh -e start second"
    tmux -S second list-panes -F '#{pane_dead} dead panes'
    lockstead exec job -- echo free
    """
    assert output(host, script) == ["stopped", "--leave 'tmux: server'", "0 dead panes", "free"]
