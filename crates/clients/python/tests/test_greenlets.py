"""The client under gevent and eventlet, each in a process of its own."""

import os
import socket
import ssl
import subprocess
import textwrap

import pytest
from support import NODE, TIMEOUT, output

QUIET = "import warnings; warnings.simplefilter('ignore')\n"
PATCHES = {
    "gevent": "import gevent as green, gevent.monkey; gevent.monkey.patch_all()\n",
    "eventlet": "import eventlet as green; green.monkey_patch()\n",
}
TOOLS = """
import ctypes, logging, threading
def spawn(call):
    results = []
    greenlet = green.spawn(lambda: results.append(call()))
    return lambda: (until(lambda: results), results[0])[1]
def until(condition):
    while not condition(): time.sleep(0.01)
"""


@pytest.fixture(params=[(library, when) for library in PATCHES for when in ("before", "after")], ids="-".join)
def run(request, name):
    """Runs code in a program that patches before it imports the client, or after it has used it."""
    library, when = request.param

    def run(code):
        code = TOOLS + textwrap.dedent(code)
        if when == "before":
            return output(code, name, QUIET + PATCHES[library])
        # eventlet complains of the mutexes that it can't replace.
        patch = f"import logging; logging.disable(); {PATCHES[library]}logging.disable(logging.NOTSET)\n"
        return output(f"client.get(name)\n{patch}{code}", name, QUIET)

    return run


def test_a_lock_outlives_a_c_call_that_blocks_all_greenlets(run):
    code = """
        with client.lock(name, ttl=5) as lock:
            ctypes.CDLL(None).sleep(6)
            print(lock.held)
    """
    assert run(code) == "True"


def test_a_call_goes_on_after_an_address_that_is_down_and_one_that_is_silent(run, proxy):
    proxy.answer = lambda _: proxy.hang()
    with socket.socket() as down:
        down.bind(("127.0.0.1", 0))
        code = f"""
            client = lockstead.Client(["127.0.0.1:{down.getsockname()[1]}", {proxy.url!r}, {NODE!r}], timeout=60)
            ticked = spawn(lambda: True)
            with client.lock(name): print(ticked())
        """
        assert run(code) == "True"


def test_waits_block_only_their_greenlet_and_only_the_holder_is_warned(run, name):
    code = """
        lock = client.lock(name, ttl=600)
        is_lost, taken = spawn(lock.wait_until_lost), spawn(lambda: client.lock(name, wait=600))
        until(lambda: client.get(name)["waiters"])
        lock.release()
        print(is_lost())
        def wait_for_itself():
            with client.lock(name):
                try: client.lock(name, wait=0.01)
                except lockstead.Held: return "held"
        taken().release()
        print(spawn(wait_for_itself)())
    """
    first, warning, last = run(code).splitlines()
    assert (first, last) == ("False", "held")
    assert f'"{name}" is already held by this greenlet, which now waits for itself' in warning


def test_a_queued_greenlet_is_woken_when_it_gets_a_place(run):
    code = """
        lockstead._platform.steps.WAKEUP_NAP_MAX = 3600
        client.get(name)
        takers = [spawn(lambda n=n: client.acquire(f"{name}/{n}", wait=3600)) for n in range(100)]
        with green.Timeout(60): print(len({token() for token in takers}))
    """
    assert run(code) == "100"


def test_a_loss_wakes_a_greenlet_and_is_logged_outside_the_renewer(run):
    code = """
        class Handler(logging.Handler):
            def emit(self, record):
                if "was lost" in record.getMessage(): threads.append(threading.get_native_id())
        threads = []
        logging.getLogger("lockstead").addHandler(Handler())
        lock = client.lock(name, ttl=8)
        is_lost = spawn(lock.wait_until_lost)
        client.break_lock(name, lock.fence, "test")
        print(is_lost(), lock.lost_reason)
        until(lambda: threads)
        print(threads == [threading.get_native_id()])
    """
    assert run(code) == "True not_holder\nTrue"


def test_another_greenlet_can_close_a_watch(run):
    code = """
        with client.watch(name) as events: print(next(events).type)
        events, seen = client.watch(name), []
        ended = spawn(lambda: [seen.append(event.type) for event in events])
        until(lambda: seen)
        client.acquire(name)
        until(lambda: "held" in seen)
        events.close()
        print(len(ended()))
    """
    assert run(code) == "state\n2"


def test_a_timeout_of_the_library_ends_a_wait(run):
    code = """
        client.acquire(name, ttl=600)
        with green.Timeout(0.2, False): client.lock(name, wait=600)
        until(lambda: not client.get(name)["waiters"])
        print("left the queue")
    """
    assert run(code) == "left the queue"


def test_locks_are_renewed_over_tls_at_a_host_name(run, new_proxy, tmp_path):
    certificate, key = str(tmp_path / "certificate.pem"), str(tmp_path / "key.pem")
    command = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=localhost"
    options = ["-addext", "subjectAltName=DNS:localhost", "-out", certificate, "-keyout", key]
    subprocess.run([*command.split(), *options], check=True, capture_output=True, timeout=TIMEOUT)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    url = new_proxy(context).url
    code = f"""
        with lockstead.Client({url!r}, ca={certificate!r}, timeout=60).lock(name, ttl=8) as lock:
            end = time.monotonic() + lock.valid_for
            until(lambda: not lock.held or time.monotonic() + lock.valid_for > end + 1)
        try: lockstead.Client({url!r}).get(name)
        except lockstead.Unavailable as error: print("not trusted" in str(error))
    """
    assert run(code) == "True"


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
def test_a_forked_worker_renews_its_own_locks(run):
    code = """
        with client.lock(name, ttl=600) as parents:
            if (pid := os.fork()) == 0:
                with client.lock(name + "/child", ttl=8) as lock:
                    end = time.monotonic() + lock.valid_for
                    while lock.held and time.monotonic() + lock.valid_for < end + 1: ctypes.CDLL(None).usleep(10000)
                print(parents.held, lock.lost_reason)
                os._exit(0)
            os.waitpid(pid, 0)
        print(client.get(name))
    """
    assert run(code) == "False None\nNone"


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
def test_the_calls_of_greenlets_end_in_a_forked_child_and_leave_its_files_alone(run):
    code = """
        def outcome(call):
            try: return call() and "returned"
            except lockstead.Unavailable as error: return "forked" in str(error) and "forked"
        token = client.acquire(name, ttl=600)
        events = client.watch(name + "/watched")
        next(events)
        calls = [lambda: client.acquire(name, ttl=600, wait=30), lambda: next(events)]
        outcomes = [spawn(functools.partial(outcome, call)) for call in calls]
        until(lambda: client.get(name)["waiters"])
        if (pid := os.fork()) == 0:
            pairs = [socket.socketpair() for _ in range(10)]
            client.release(name, token)
            client.acquire(name + "/watched")
            print(*(result() for result in outcomes))
            print(all(one.send(b"x") and other.recv(1) == b"x" for one, other in pairs))
            os._exit(0)
        ctypes.CDLL(None).waitpid(pid, None, 0)  # The hubs of eventlet in parent and child share one epoll.
        print(*(result() for result in outcomes))
    """
    assert run("import socket\n" + textwrap.dedent(code)) == "forked forked\nTrue\nreturned returned"


def test_a_guard_lets_its_own_greenlet_in_again_but_no_other(run):
    code = """
        def enter():
            try:
                with lock: return "entered"
            except lockstead.NotHolder: return "refused"
        with client.lock(name) as lock:
            print(enter(), spawn(enter)(), lock.held)
    """
    assert run(code) == "entered refused True"
