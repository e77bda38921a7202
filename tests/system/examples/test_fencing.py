"""The recipes of docs/fencing.md, as printed, on real databases and with holders that freeze."""

import json
import os
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.examples.blocks import BLOCK, example_with
from tests.support.expect import PATIENCE, eventually, readable
from tests.support.product import under_test
from tests.support.real_mysql import MYSQL, real_mysql
from tests.support.real_postgres import POSTGRES, real_postgres
from tests.support.real_redis import REDIS_TOOLS, real_redis
from tests.support.tools import Pypi

PAGE = (under_test().tree / "docs/fencing.md").read_text()
# It is as large as real fencing tokens, which matters for BIGINT, and because Lua's numbers are floats.
TOKEN = 1_797_934_000_000_000
# Fencing tokens in the order of their writes, and whether each is accepted.
WRITES = (TOKEN + 7, True), (TOKEN + 7, True), (TOKEN + 9, True), (TOKEN + 8, False), (TOKEN + 9, True)
# In seconds. It saves the wait for a frozen holder's default TTL.
SHORT_TTL = 1
REFUSAL = "a_newer_holder_has_the_lock"

# The user's table has required columns, and none for the token.
INVOICE = "CREATE TABLE invoice (id INTEGER PRIMARY KEY, customer TEXT NOT NULL, state INTEGER NOT NULL)"
READ = "SELECT state FROM invoice WHERE id = 7"
WRITE = "UPDATE invoice SET state = :state WHERE id = 7"
# For each database: a statement that makes a blocked statement fail soon, and that error.
LOCK_TIMEOUTS = {
    "postgres": ("SET lock_timeout = 100", "lock timeout"),
    "mysql": ("SET innodb_lock_wait_timeout = 1", "Lock wait timeout"),
    "sqlite": ("PRAGMA busy_timeout = 100", "database is locked"),
}
# The user's function, which the example calls between its read and its write. There it waits for a line on stdin.
NEXT_STATE = """
def next_state(state):
    print(state, flush=True)
    return state + int(input())
"""

ON_POSTGRES = pytest.param("postgres", marks=pytest.mark.needs(POSTGRES, Pypi("psycopg[binary]==3.3.11")))
ON_MYSQL = pytest.param("mysql", marks=[pytest.mark.full, pytest.mark.needs(MYSQL, Pypi("pymysql==1.2.4"))])
on_sql = pytest.mark.parametrize("kind", [ON_POSTGRES, ON_MYSQL, "sqlite"])
on_postgres = pytest.mark.parametrize("kind", [ON_POSTGRES])
on_redis = pytest.mark.parametrize("kind", [pytest.param("redis", marks=pytest.mark.needs(REDIS_TOOLS))])


def blocks(tag: str) -> list[str]:
    return [block[3] for block in BLOCK.finditer(PAGE) if block[2] == tag]


def statement(start: str) -> str:
    statements = re.sub(r"--.*", "", "".join(blocks("sql"))).split(";")
    [found] = [each.strip() for each in statements if each.strip().startswith(start)]
    return found


def fence_statement(kind: str) -> str:
    printed = statement("INSERT INTO fence")
    if kind != "mysql":
        return printed
    [clause] = re.findall(r"-- MySQL: (.*)", PAGE)
    return printed[: printed.index("ON CONFLICT")] + clause


class DatabaseError(Exception):
    """The database has refused a statement."""


class User:
    """A running database_user.py."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process

    def run(self, statement: str | list[str], **values: object) -> object:
        return self.ask({"statement": statement, "values": values})

    def commit(self, *statements: str, **values: object) -> object:
        """Runs a whole transaction, and returns the result of its last statement."""
        try:
            results = [self.run(each, **values) for each in statements]
        except DatabaseError:
            self.run("ROLLBACK")
            raise
        self.run("COMMIT")
        return results[-1]

    def ask(self, request: dict[str, object]) -> object:
        print(json.dumps(request), file=self.process.stdin, flush=True)
        response = json.loads(next_line(self.process))
        if "error" in response:
            raise DatabaseError(response["error"])
        return response["result"]

    def freeze(self) -> None:
        self.process.send_signal(signal.SIGSTOP)

    def wake(self) -> None:
        self.process.send_signal(signal.SIGCONT)


class Shop:
    """A database, and the programs that use it. Its `admin` has no lock."""

    def __init__(self, kind: str, address: str, variables: dict[str, str], stack: ExitStack) -> None:
        self.kind = kind
        self.address = address
        self.variables = variables
        self.stack = stack
        self.admin = self.user()

    def start(self, *arguments: str | Path, **variables: str) -> subprocess.Popen[str]:
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        process = subprocess.Popen(["python3", "-B", *arguments], env=self.variables | variables, text=True, **pipes)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process

    def user(self) -> User:
        return User(self.start(Path(__file__).with_name("database_user.py"), self.kind, self.address))

    def holder(self, ttl: int = PATIENCE) -> User:
        """Returns once the new program has the lock."""
        user = self.user()
        user.ask({"ttl": ttl})
        return user

    def example(self, ttl: int = PATIENCE, **variables: str) -> subprocess.Popen[str]:
        code = example_with("import psycopg").code
        assert "wait=60" in code
        return self.start("-c", NEXT_STATE + code.replace("wait=60", f"wait=60, ttl={ttl}"), **variables)


def next_line(process: subprocess.Popen[str]) -> str:
    assert readable(process.stdout, within=PATIENCE), "the program is blocked"
    line = process.stdout.readline()
    assert line, process.stderr.read()
    return line.strip()


@pytest.fixture(scope="module")
def postgres() -> Iterator[dict[str, str]]:
    with real_postgres() as variables:
        yield variables


@pytest.fixture(scope="module")
def mysql() -> Iterator[Path]:
    with real_mysql() as socket:
        yield socket


@pytest.fixture
def shop(kind: str, request: pytest.FixtureRequest, program: Path, tmp_path: Path) -> Iterator[Shop]:
    """Redis is empty. An SQL database has the page's tables, and invoice 7 in the state 100."""
    with Cluster(1, program, tmp_path / "cluster") as cluster, ExitStack() as stack:
        # The caller's settings must not lead the example to a real database.
        variables = {name: value for name, value in os.environ.items() if not name.startswith("PG")}
        variables |= {"LOCKSTEAD_ENDPOINTS": cluster.endpoints, "PYTHONPATH": str(under_test().clients / "python")}
        match kind:
            case "postgres":
                variables |= request.getfixturevalue("postgres")
                address = ""
            case "mysql":
                address = request.getfixturevalue("mysql")
            case "sqlite":
                address = tmp_path / "shop.db"
            case "redis":
                address = stack.enter_context(real_redis(tmp_path))
        shop = Shop(kind, str(address), variables, stack)
        if kind != "redis":
            shop.admin.commit(*(f"DROP TABLE IF EXISTS {table}" for table in ("invoice", "fence", "report")))
            shop.admin.commit(INVOICE, statement("CREATE TABLE fence"), statement("CREATE TABLE report"))
            shop.admin.commit("INSERT INTO invoice VALUES (7, 'Ada', 100)")
        yield shop


@on_sql
@pytest.mark.parametrize("wakes", ["before", "after"])
def test_a_holder_frozen_between_transactions_gets_an_error(shop: Shop, wakes: str) -> None:
    """It wakes before or after the next holder's write. Before it, that holder has committed only a read."""
    fence = fence_statement(shop.kind)
    old = shop.holder(SHORT_TTL)
    assert old.commit(fence, READ) == [[100]]
    old.freeze()
    new = shop.holder()
    assert new.commit(fence, READ) == [[100]]
    if wakes == "after":
        new.commit(fence, WRITE, state=120)

    old.wake()
    with pytest.raises(DatabaseError, match=REFUSAL):
        old.commit(fence, WRITE, state=110)
    if wakes == "before":
        assert shop.admin.commit(READ) == [[100]]
        new.commit(fence, WRITE, state=120)
    assert shop.admin.commit(READ) == [[120]]


@on_sql
def test_without_the_statement_a_frozen_holder_overwrites_the_next(shop: Shop) -> None:
    """The control: nothing but the statement refuses the late write."""
    old = shop.holder(SHORT_TTL)
    assert old.commit(READ) == [[100]]
    old.freeze()
    shop.holder().commit(READ, WRITE, state=120)
    old.wake()
    old.commit(WRITE, state=110)
    assert shop.admin.commit(READ) == [[110]]


@on_sql
def test_a_holder_frozen_inside_a_transaction_blocks_the_next_until_it_commits(shop: Shop) -> None:
    fence = fence_statement(shop.kind)
    old = shop.holder(SHORT_TTL)
    old.run(fence)
    assert old.run(READ) == [[100]]
    old.freeze()
    new = shop.holder()
    set_timeout, timeout_error = LOCK_TIMEOUTS[shop.kind]
    with pytest.raises(DatabaseError, match=timeout_error):
        new.commit(set_timeout, fence, READ)

    old.wake()
    old.commit(WRITE, state=110)
    assert new.commit(fence, READ) == [[110]]


@on_sql
def test_only_a_lower_token_for_the_same_name_is_refused_with_its_whole_transaction(shop: Shop) -> None:
    fence = fence_statement(shop.kind)
    # The first write shows that the rollback also undoes what the database has already done.
    transaction = "INSERT INTO invoice VALUES (:id, 'Bob', 0)", fence, "UPDATE invoice SET state = state + 1"
    shop.admin.commit(fence, name="another", fence=2**53 - 1)
    for number, (token, is_accepted) in enumerate(WRITES):
        values = {"id": number, "name": "invoices/7", "fence": token}
        if is_accepted:
            shop.admin.commit(*transaction, **values)
        else:
            with pytest.raises(DatabaseError, match=REFUSAL):
                shop.admin.commit(*transaction, **values)
    assert shop.admin.commit("SELECT id, state FROM invoice ORDER BY id") == [[0, 4], [1, 3], [2, 2], [4, 1], [7, 104]]


@on_sql
def test_no_row_is_invented(shop: Shop) -> None:
    shop.admin.commit("DELETE FROM invoice")
    assert shop.holder().commit(fence_statement(shop.kind), WRITE, state=110) == 0
    assert shop.admin.commit("SELECT * FROM invoice") == []


@pytest.mark.parametrize("kind", [ON_POSTGRES, "sqlite"])
def test_the_one_statement_write_changes_no_row_with_a_lower_token(shop: Shop) -> None:
    for token, is_accepted in WRITES:
        rows = shop.admin.commit(statement("INSERT INTO report"), id=1, body="the same", fence=token)
        assert rows == is_accepted, token


def test_the_example_runs_the_printed_sql() -> None:
    printed = re.sub(r":(\w+)", r"%(\1)s", fence_statement("postgres"))
    assert " ".join(printed.split()) in " ".join(example_with("import psycopg").code.split())


def add(example: subprocess.Popen[str], amount: int) -> str:
    """Lets the example write, and returns its errors."""
    example.send_signal(signal.SIGCONT)
    return example.communicate(f"{amount}\n", timeout=PATIENCE)[1]


@on_postgres
def test_the_example_reads_only_after_a_frozen_holder_has_committed(shop: Shop) -> None:
    old = shop.example(SHORT_TTL)
    assert next_line(old) == "100"
    old.send_signal(signal.SIGSTOP)
    new = shop.example()
    eventually("the next holder waits", lambda: shop.admin.commit("SELECT 1 FROM pg_locks WHERE NOT granted"), PATIENCE)

    add(old, 10)
    assert next_line(new) == "110"
    assert add(new, 20) == ""
    assert new.returncode == 0
    assert shop.admin.commit(READ) == [[130]]


@on_postgres
def test_a_timeout_ends_the_transaction_of_a_frozen_example(shop: Shop) -> None:
    old = shop.example(SHORT_TTL, PGOPTIONS="-c idle_in_transaction_session_timeout=3s")
    assert next_line(old) == "100"
    old.send_signal(signal.SIGSTOP)
    new = shop.example()
    assert next_line(new) == "100"
    assert add(new, 20) == ""

    assert "psycopg" in add(old, 10)
    assert old.returncode != 0
    assert shop.admin.commit(READ) == [[120]]


@on_postgres
def test_the_example_stops_before_its_read_if_its_token_is_old(shop: Shop) -> None:
    shop.admin.commit(fence_statement(shop.kind), name="invoices/7", fence=2**53 - 1)
    output, errors = shop.example().communicate("10\n", timeout=PATIENCE)
    assert output == ""
    assert REFUSAL in errors
    assert shop.admin.commit(READ) == [[100]]


def script_call(keys: list[str], arguments: list[str]) -> list[str]:
    [script] = blocks("lua")
    return ["EVAL", script, str(len(keys)), *keys, *arguments]


def fenced(names: list[str], *values: str) -> list[str]:
    """A right call of the script."""
    return script_call([key for name in names for key in (name, f"{name}:fence")], [*values, ":fence"])


@on_redis
def test_redis_refuses_a_lower_token(shop: Shop) -> None:
    assert shop.admin.run(fenced(["report"]), fence=TOKEN) == 1
    assert shop.admin.run(["EXISTS", "report"]) == 0
    for number, (token, is_accepted) in enumerate(WRITES):
        assert shop.admin.run(fenced(["report"], str(number)), fence=token) == is_accepted, token
        assert (shop.admin.run(["GET", "report"]) == str(number)) == is_accepted, token


@on_redis
@pytest.mark.parametrize("taken_over", ["a", "b"])
def test_a_frozen_holder_writes_neither_of_two_redis_keys_once_the_next_has_read_one(
    shop: Shop, taken_over: str
) -> None:
    old = shop.holder(SHORT_TTL)
    assert old.run(fenced(["a", "b"], "1", "2")) == 1
    old.freeze()
    new = shop.holder()
    assert new.run(fenced([taken_over])) == 1

    old.wake()
    assert old.run(fenced(["a", "b"])) == 0
    assert old.run(fenced(["a", "b"], "3", "4")) == 0
    assert shop.admin.run(["MGET", "a", "b"]) == ["1", "2"]
    assert new.run(fenced(["a", "b"], "5", "6")) == 1
    assert shop.admin.run(["MGET", "a", "b"]) == ["5", "6"]

    # The control: nothing but the script refuses the late write.
    old.run(["MSET", "a", "3", "b", "4"])
    assert shop.admin.run(["MGET", "a", "b"]) == ["3", "4"]


@on_redis
def test_a_wrong_call_of_the_redis_script_gets_an_error_and_writes_nothing(shop: Shop) -> None:
    pairs = ["a", "a:fence", "b", "b:fence"]
    wrong_calls = {
        "no keys": ([], [":fence"]),
        "a key without its token's key": (pairs[:3], ["1", ":fence"]),
        "an odd number of keys, to read": (pairs[:3], [":fence"]),
        "no arguments": (pairs, []),
        "too few values": (pairs, ["1", ":fence"]),
        "too many values": (pairs, ["1", "2", "3", ":fence"]),
        "no token": (pairs, ["1", "2"]),
        "an empty token": (pairs, ["1", "2", ""]),
        "a token that Lua can't compare": (pairs, ["1", "2", "NaN"]),
    }
    for mistake, (keys, arguments) in wrong_calls.items():
        with pytest.raises(DatabaseError):
            shop.admin.run(script_call(keys, arguments), fence=TOKEN)
        assert shop.admin.run(["KEYS", "*"]) == [], mistake
