"""The languages: their libraries, and how to build each one's worker with the client of a checkout."""

import shutil
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from tests.bench.common import output
from tests.bench.libraries.worker import Program
from tests.clients.redis.libraries import LARAVEL
from tests.support.cache import CACHE, cached, exclusively
from tests.support.maven import MavenProfile, build_client
from tests.support.tools import GO, JAVA, NODE, PHP, RUBY, Debian, Npm, Pypi, variables_for

WORKERS = Path(__file__).resolve().parent / "workers"


class Jars(MavenProfile):
    POM = WORKERS / "java/pom.xml"


JAVA_LIBRARIES = Jars("compared")
NODE_LIBRARIES = Npm("node-zookeeper-client@1.2.1", "redlock@5.0.0-beta.2", "ioredis@6.2.0")
PYTHON_LIBRARIES = Pypi("kazoo==2.11.0", "redis==8.2.1")
REDIS_RB = Debian("/usr/share/doc/ruby-redis=ruby-redis")


def rust(tree: Path, folder: Path) -> Program:
    target = CACHE / "bench-rust"
    shutil.copy(WORKERS / "rust/main.rs", folder)
    manifest = (WORKERS / "rust/Cargo.toml").read_text()
    (folder / "Cargo.toml").write_text(manifest.replace("../../../../../crates", f"{tree}/crates"))
    # The client gets the versions of its dependencies that its own workspace has.
    shutil.copy(tree / "Cargo.lock", folder)
    with exclusively(target.name):
        options = f"--manifest-path={folder}/Cargo.toml", f"--target-dir={target}"
        output("cargo", "build", "--quiet", "--release", *options)
        shutil.copy(target / "release/worker", folder)
    return Program([folder / "worker"], {})


def go(tree: Path, folder: Path) -> Program:
    variables = variables_for([GO])
    shutil.copytree(WORKERS / "go", folder, dirs_exist_ok=True)
    output("go", "-C", folder, "mod", "edit", f"-replace=lockstead={tree}/crates/clients/go", variables=variables)
    output("go", "-C", folder, "vet", ".", variables=variables)
    output("go", "-C", folder, "build", "-o", "worker", ".", variables=variables)
    return Program([folder / "worker"], {})


def java(tree: Path, folder: Path) -> Program:
    libraries = variables_for([JAVA, JAVA_LIBRARIES])["CLASSPATH"]
    client = tree / "crates/clients/java"
    source = [file.read_bytes() for file in sorted([client / "pom.xml", *client.glob("src/main/**/*.java")])]
    built = cached("bench-java", source, lambda empty: build_client(client, empty / "client"))
    [jar] = built.glob("client/target/lockstead-*.jar")
    path = f"{jar}:{libraries}:{folder}"
    output("javac", "-proc:none", "-cp", path, "-d", folder, WORKERS / "java/Worker.java")
    return Program(["java", "-cp", path, "Worker"], {})


def node(tree: Path, folder: Path) -> Program:
    variables = variables_for([NODE, NODE_LIBRARIES])
    (folder / "lockstead").symlink_to(tree / "crates/clients/node")
    return Program(["node", WORKERS / "worker.mjs"], {"NODE_PATH": f"{folder}:{variables['NODE_PATH']}"})


def php(tree: Path, folder: Path) -> Program:
    variables = variables_for([PHP, LARAVEL])
    return Program(["php", WORKERS / "worker.php"], variables | {"CLIENT": f"{tree}/crates/clients/php"})


def python(tree: Path, folder: Path, worker: str = "worker.py") -> Program:
    variables = {"PYTHONPATH": f"{tree}/crates/clients/python", "PYTHONDONTWRITEBYTECODE": "1"}
    return Program([PYTHON_LIBRARIES.folder / "bin/python", WORKERS / worker], variables)


def asyncio(tree: Path, folder: Path) -> Program:
    return python(tree, folder, "async_worker.py")


def ruby(tree: Path, folder: Path) -> Program:
    variables = variables_for([RUBY, REDIS_RB])
    return Program(["ruby", f"-I{tree}/crates/clients/ruby/lib", WORKERS / "worker.rb"], variables)


class Language(NamedTuple):
    title: str
    build: Callable[[Path, Path], Program]  # from a checkout, and an empty folder
    redis_library: str
    zookeeper_library: str | None = None
    renewing_systems: tuple[str, ...] = ("lockstead",)
    warm_up_cycles: int = 300
    # A multiple of the time between two renewals of a lock: 7.5 s with Lockstead, 10 s with Redisson, 15 s with redlock.
    holding_seconds: int = 15


BOTH = "lockstead", "redis"
LANGUAGES = {
    "rust": Language("Rust", rust, "rslock", "zookeeper-client"),
    "go": Language("Go", go, "redsync", "go-zookeeper"),
    "java": Language("Java", java, "Redisson", "Curator", BOTH, warm_up_cycles=12_000, holding_seconds=30),
    "node": Language("Node.js", node, "redlock", "node-zookeeper-client", BOTH, warm_up_cycles=4_000),
    "php": Language("PHP", php, "Laravel", renewing_systems=()),
    "python": Language("Python", python, "redis-py", "kazoo"),
    "asyncio": Language("asyncio", asyncio, "redis-py"),
    "ruby": Language("Ruby", ruby, "redis-rb"),
}
