"""The surroundings of one case: clusters, clients, links and files."""

import tempfile
import threading
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.clients.conformance.registry import LeftOut
from tests.support.cluster import Cluster, is_ready
from tests.support.command_line import CommandLine
from tests.support.driver import Driver
from tests.support.expect import Like, expect
from tests.support.link import Hole, Link, Tunnel, WebServer


@dataclass
class Shared:
    """What outlasts a case."""

    stranger: Cluster
    secured: Cluster
    crowd: list
    kills: bool
    folder: Path


class Setting:
    """What a case works with. All of it ends with the case, except the clusters and the locks of the `crowd`.

    With a `balancer`, clients go through it. A case that asks for any other way to a node is then left out.
    """

    def __init__(self, language, command, name, cluster, shared, balancer=None):
        self.language, self.command, self.name, self.balancer = language, command, name, balancer
        self.label = f"{language} through {balancer.name}" if balancer else language
        self.cluster, self.shared = cluster, shared
        self.stranger, self.crowd, self.kills = shared.stranger, shared.crowd, shared.kills
        self.kind_of_driver = CommandLine if language == "cli" else Driver
        self.drivers, self.ends = [], []

    @property
    def gone(self):
        """What a release or a break says of a lock that is gone.

        A client that has sent it twice, because the answer was lost or took a second, assumes that the first copy did it.
        """
        is_unsure = self.kills or any(driver.last_call_seconds >= 1 for driver in self.drivers)
        return Like("not_holder or nothing", {None, "not_holder"}.__contains__) if is_unsure else "not_holder"

    @property
    def secured(self):
        self.must_be_direct()
        return self.shared.secured

    def must_be_direct(self):
        if self.balancer:
            raise LeftOut("it does not go through the load balancer")

    def lock(self):
        """The name of a lock that no other case uses."""
        return f"{self.label}/{self.name}"

    def file(self, name, content):
        path = Path(tempfile.mkdtemp(dir=self.shared.folder), name)
        path.write_bytes(content)
        return path

    def client(self, endpoints=None, timeout=None, **environment):
        if endpoints:
            self.must_be_direct()
        endpoints = endpoints or (self.balancer.url if self.balancer else self.cluster.endpoints)
        self.drivers.append(self.kind_of_driver(self.command, endpoints, timeout, environment))
        return self.drivers[-1]

    def kill(self, driver):
        self.drivers.remove(driver)
        driver.kill()

    def last_words_without_client(self, endpoints, **environment):
        """What a program says that can't make its client."""
        return self.kind_of_driver(self.command, endpoints, environment=environment).last_words_without_client()

    def open(self, kind, *arguments, **options):
        self.must_be_direct()
        self.ends.append(kind(*arguments, **options))
        return self.ends[-1]

    def link(self, node=None, **options):
        # If leaders are killed, or on a busy machine, no node may be ready just now.
        return self.open(Link, node or next(filter(is_ready, self.cluster.nodes), self.cluster.nodes[0]), **options)

    def tunnel(self, node, **options):
        return self.open(Tunnel, node, **options)

    def must_have_lost_an_answer(self, link):
        """Else the case has tried nothing. If nodes are killed, another one may have got the request."""
        if not self.kills:
            expect({"lost": link.lost}, lost=1)

    @contextmanager
    def client_that_loses_an_answer(self, path):
        """Each node is behind a link, because on a busy machine the client may go on to any of them."""
        links, once = [self.link(node) for node in self.cluster.nodes], threading.Lock()
        for link in links:
            link.lose_answer_to(path, once)
        yield self.client(",".join(link.url for link in links))
        expect({"lost": once.locked()}, lost=True)

    def hole(self, connects):
        return self.open(Hole, connects)

    def web_server(self, status, body):
        return self.open(WebServer, status, body)

    def __enter__(self):
        return self

    def __exit__(self, failed, *_):
        try:
            for driver in [] if failed else self.drivers:
                driver.end()
        finally:
            for driver in self.drivers:
                driver.kill()
            for end in self.ends:
                end.close()
