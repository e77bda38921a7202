"""A program with one connection to a database, which test_fencing.py steers and freezes.

Its arguments are the kind of database and its address. It answers each line of JSON on stdin with one on stdout.
Once it has taken the lock, `:name` and `:fence` are those of the lock. It never checks whether it still has the lock.
"""

import importlib
import json
import re
import sqlite3
import subprocess
import sys

import lockstead


def with_percent_signs(sql: str) -> str:
    """Rewrites the parameters for psycopg and PyMySQL."""
    return re.sub(r":(\w+)", r"%(\1)s", sql)


class Sql:
    """A connection without autocommit."""

    def __init__(self, kind: str, address: str) -> None:
        self.kind = kind
        match kind:
            case "postgres":
                self.connection = importlib.import_module("psycopg").connect(address, autocommit=False)
            case "mysql":
                options = {"unix_socket": address, "user": "root", "database": "test", "autocommit": False}
                self.connection = importlib.import_module("pymysql").connect(**options)
            case "sqlite":
                self.connection = sqlite3.connect(address, autocommit=False)
        self.error = self.connection.Error

    def run(self, statement: str, values: dict[str, object]) -> object:
        """Returns the statement's rows, or else their number."""
        if statement == "COMMIT":
            return self.connection.commit()
        if statement == "ROLLBACK":
            return self.connection.rollback()
        cursor = self.connection.cursor()
        cursor.execute(statement if self.kind == "sqlite" else with_percent_signs(statement), values)
        return cursor.fetchall() if cursor.description else cursor.rowcount


class Redis:
    """A call of redis-cli for each command."""

    error = RuntimeError

    def __init__(self, port: str) -> None:
        self.port = port

    def run(self, words: list[str], values: dict[str, object]) -> object:
        words = [str(values["fence"]) if word == ":fence" else word for word in words]
        reply = subprocess.check_output(["redis-cli", "-p", self.port, "--json", *words], text=True)
        if reply.startswith("error:"):
            raise RuntimeError(reply)
        return json.loads(reply)


def main(kind: str, address: str) -> None:
    database = Redis(address) if kind == "redis" else Sql(kind, address)
    of_lock = {}
    for line in sys.stdin:
        request = json.loads(line)
        if "ttl" in request:
            lock = lockstead.Client().lock("invoices/7", wait=60, ttl=request["ttl"])
            of_lock = {"name": lock.name, "fence": lock.fence}
            response = {"result": None}
        else:
            try:
                response = {"result": database.run(request["statement"], of_lock | request["values"])}
            except database.error as error:
                response = {"error": str(error)}
        print(json.dumps(response), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
