"""Real tools under `exec`, with flock(1) as the control.

Each job of jobs.py has the same result under flock(1), under `exec --file` and under `exec` on a cluster, or the manual
names the difference.
"""

import re
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.product import under_test
from tests.system.real_tools.host import HOST_TOOLS, Host, Locker
from tests.system.real_tools.jobs import ANSIBLE, JOBS, PLAYBOOK, TOOLS, Job

# Nobody listens here in the private network.
NO_CLUSTER = "http://127.0.0.1:7401"


@pytest.mark.needs(*HOST_TOOLS, TOOLS)
@pytest.mark.usefixtures("network")
@pytest.mark.parametrize("locker", Locker)
@pytest.mark.parametrize("job", [pytest.param(job, id=job.name, marks=pytest.mark.needs(*job.needs)) for job in JOBS])
def test_a_job_has_the_result_that_it_has_under_flock(
    job: Job, locker: Locker, program: Path, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    endpoints = request.getfixturevalue("cluster").endpoints if locker is Locker.CLUSTER else NO_CLUSTER
    host = Host(program, tmp_path, locker, endpoints)
    lines = host.run(f"{job.script}\nlocked echo free afterwards", job.user)
    # The messages of exec, such as those about a wait, depend on the timing.
    output = [line for line in lines if not line.startswith("lockstead: ")]
    assert output == [*job.differences.get(locker, job).output, "free afterwards"]


def test_the_manual_names_each_difference() -> None:
    page = (under_test().tree / "docs/file-locks.md").read_text()
    section = page.partition("\n## Differences from flock\n")[2].partition("\n## ")[0]
    text = " ".join(section.split())
    names = {difference.named_by for job in JOBS for difference in job.differences.values()}
    assert not {name for name in names if name not in text}


@pytest.mark.needs(*HOST_TOOLS, TOOLS, ANSIBLE)
def test_the_nightly_recipe_runs_ansible_once(program: Path, cluster: Cluster, tmp_path: Path) -> None:
    page = (under_test().tree / "docs/jobs.md").read_text()
    [printed] = re.findall(r"^0 3 \* \* \* (.*)", page, re.MULTILINE)
    # The period has just begun, as under cron. So no other begins during the test.
    begin = datetime.now(UTC) - timedelta(minutes=1)
    command = printed.replace("0 3 ", f"{begin.minute} {begin.hour} ").replace("/usr/local/bin/", "./")
    script = f"""{PLAYBOOK}
    export TZ=UTC
    {command} &
    {command}
    wait $!
    cat runs
    count ssh
    """
    assert Host(program, tmp_path, Locker.CLUSTER, cluster.endpoints).run(script, "root") == ["played", "1 ssh"]
    [record] = cluster.ask("/v1/jobs")["jobs"]
    assert record["last_success"]
