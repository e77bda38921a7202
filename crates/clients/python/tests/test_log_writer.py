"""The thread that logs queued messages. test_background_failures.py has the cases of a handler that hangs."""

import textwrap

from support import output

# The writer stays for an hour, so that no test depends on the machine's speed.
TOOLS = """
import contextvars, logging, queue, threading
from lockstead._platform import log
log.WRITER_IDLE_MAX = 3600
request = contextvars.ContextVar("request", default=None)
logged = queue.SimpleQueue()
logger = logging.getLogger("lockstead")
logger.addFilter(lambda record: logged.put((threading.current_thread(), request.get())))
def lose():
    lock = client.lock(f"{name}/{os.urandom(8).hex()}", ttl=80)
    lock._hold.lose("expired")
def until_idle():
    while log._unsent or log._writing[os.getpid()].locked(): time.sleep(0.01)
def next_logged():
    found = logged.get(timeout=60)
    until_idle()
    return found
"""


def run(code, name):
    return output(TOOLS + textwrap.dedent(code), name)


def test_one_thread_logs_a_series_of_losses(name):
    code = """
        print(len({lose() or next_logged()[0] for _ in range(20)}))
    """
    assert run(code, name) == "1"


def test_each_loss_is_logged_with_the_context_variables_of_its_finder(name):
    code = """
        for order in "first", "second":
            request.set(order)
            lose()
            print(next_logged()[1])
    """
    assert run(code, name) == "first\nsecond"


def test_an_idle_writer_leaves(name):
    code = """
        log.WRITER_IDLE_MAX = 0.01
        lose()
        writer, _ = next_logged()
        writer.join(60)
        print(writer.is_alive())
    """
    assert run(code, name) == "False"


def test_a_message_is_logged_wherever_it_meets_a_writer_that_is_leaving(name):
    code = """
        log.WRITER_IDLE_MAX = 0
        def strike(frame, event, _):
            global steps_left
            if event == "c_return" and frame.f_globals is vars(log):
                steps_left -= 1
                if steps_left == 0:
                    with log.deferred(): log.warning("second")
        threading.setprofile(strike)
        for steps in range(1, 1000):
            steps_left = steps
            with log.deferred(): log.warning("first")
            next_logged()
            while any(thread.name == "lockstead-log" for thread in threading.enumerate()):
                time.sleep(0.001)
            if steps_left > 0: break
            next_logged()
        print(1 < steps < 999)
    """
    assert run(code, name) == "True"


def test_the_exit_does_not_wait_for_an_idle_writer(name):
    code = """
        log.EXIT_WAIT_MAX = 3600
        lose()
        print(next_logged()[0].is_alive())
    """
    assert run(code, name) == "True"


def test_a_forked_child_does_not_count_on_the_writer_of_its_parent(name):
    code = """
        import warnings; warnings.simplefilter("ignore", DeprecationWarning)
        lose()
        writer, _ = next_logged()
        if os.fork() == 0:
            lose()
            print(next_logged()[0] is not writer)
            os._exit(0)
        os.wait()
    """
    assert run(code, name) == "True"
