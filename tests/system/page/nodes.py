"""The child process through which cluster.mjs gets its nodes: `python3 -m tests.system.page.nodes PROGRAM FOLDER`.

Each line of its input is a request in JSON, and gets one line as its response. The first describes the cluster. The
cluster ends with the input, or at the first failure.
"""

import json
import sys
from pathlib import Path
from tempfile import mkdtemp

from tests.support.cluster import Cluster


def serve(program: Path, folder: Path) -> None:
    requests = map(json.loads, sys.stdin)
    with Cluster(binary=program, folder=Path(mkdtemp(dir=folder), "cluster"), **next(requests)) as cluster:
        variables = {"LOCKSTEAD_ENDPOINTS": cluster.endpoints}
        if certificates := cluster.certificates:
            variables |= {"LOCKSTEAD_CA": str(certificates.ca), "LOCKSTEAD_CERT": str(certificates.admin)}
        respond(program=str(program), urls=[node.url for node in cluster.nodes], variables=variables)

        for request in requests:
            match request:
                case {"kill": number}:
                    cluster.nodes[number - 1].kill()
                case {"freeze": number}:
                    cluster.nodes[number - 1].stop()
                case {"thaw": number}:
                    cluster.nodes[number - 1].go_on()
                case {"start": numbers}:
                    # All start before the first wait, because a node is ready only with a quorum.
                    for number in numbers:
                        cluster.nodes[number - 1].start()
                    for number in numbers:
                        cluster.nodes[number - 1].until_ready()
                case _:
                    raise ValueError(f"unknown request: {request}")
            respond()


def respond(**fields: object) -> None:
    print(json.dumps(fields), flush=True)


if __name__ == "__main__":
    serve(*map(Path, sys.argv[1:]))
