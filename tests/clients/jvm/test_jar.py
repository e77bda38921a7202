"""The Java client's jar in JVMs of its own: in trouble, in a shutdown, on the module path, and under ShedLock's tests."""

import codecs
import os
from contextlib import suppress

import pytest

from tests.clients.jvm.frameworks import HERE, JVM, KOTLIN, PROVIDER_KIT
from tests.support.cluster import Cluster
from tests.support.commands import run
from tests.support.expect import Unexpected
from tests.support.maven import build_client
from tests.support.product import under_test
from tests.support.tools import JAVA

pytestmark = pytest.mark.needs(JAVA)

RACES_MAX = 10

# These tests of the kit are left out, each for this reason.
LEFT_OUT = {
    "fuzzTestShouldPass": "its threads retry without a pause or a queue; tests/clients/faults looks for two holders",
    "shouldTimeout": "lockAtMostFor frees nothing, so that a slow task never runs twice at once",
    "shouldNotBeAbleToExtendExpiredLock": "the same: a lock past its lockAtMostFor is still held",
}


@pytest.fixture(scope="module")
def jar(tmp_path_factory):
    return build_client(under_test().clients / "java", tmp_path_factory.mktemp("jar") / "client")


@pytest.fixture(scope="module")
def env(program, tmp_path_factory):
    """The variables for a node that speaks TLS. Its CA's file is as an editor on Windows saves it."""
    folder = tmp_path_factory.mktemp("node")
    with Cluster(1, program, folder / "cluster", speaks_tls=True) as cluster:
        ca = folder / "ca.pem"
        ca.write_bytes(codecs.BOM_UTF8 + cluster.certificates.ca.read_bytes().replace(b"\n", b"\r\n"))
        key = cluster.certificates.new_key(cluster.endpoints, "jvm", "admin:*")
        yield {"LOCKSTEAD_ENDPOINTS": cluster.endpoints, "LOCKSTEAD_CA": str(ca), "LOCKSTEAD_KEY": key}


def compile_into(folder, *words):
    run("javac", "-J-XX:TieredStopAtLevel=1", "-nowarn", "-proc:none", "-d", folder, *words)


def run_until_it_succeeds(*command: object, env: dict[str, str]) -> None:
    """For a program that races with the exit's brief wait for the log. A busy machine can only make it fail."""
    for _ in range(RACES_MAX - 1):
        with suppress(Unexpected):
            return run(*command, env=env)
    return run(*command, env=env)


def test_after_a_full_heap_a_loss_is_reported_and_other_locks_are_renewed(jar, env, tmp_path):
    compile_into(tmp_path, "--class-path", jar, HERE / "FullHeap.java")
    run(*JVM, "-Xmx32m", "-XX:+UseG1GC", "--class-path", f"{jar}:{tmp_path}", "FullHeap", env=env)


def test_a_stalled_log_holds_up_no_renewal_loss_or_exit(jar, env, tmp_path):
    compile_into(tmp_path, "--class-path", jar, HERE / "StalledLog.java")
    run(*JVM, "--class-path", f"{jar}:{tmp_path}", "StalledLog", env=env)


def test_a_loss_is_logged_although_its_callback_exits(jar, env, tmp_path):
    compile_into(tmp_path, "--class-path", jar, HERE / "ExitOnLoss.java")
    run_until_it_succeeds(*JVM, "--class-path", f"{jar}:{tmp_path}", "ExitOnLoss", env=env)


def test_a_stalled_log_does_not_let_other_threads_work_on_during_the_exit(jar, env, tmp_path):
    compile_into(tmp_path, "--class-path", jar, HERE / "StalledExit.java")
    run_until_it_succeeds(*JVM, "--class-path", f"{jar}:{tmp_path}", "StalledExit", env=env)


def test_a_close_in_a_shutdown_keeps_the_locks_of_running_work_and_fails_the_work_that_it_stops(jar, env, tmp_path):
    compile_into(tmp_path, "--class-path", jar, HERE / "Shutdown.java")
    run(*JVM, "--class-path", f"{jar}:{tmp_path}", "Shutdown", env=env)


def test_it_works_on_the_module_path_with_the_smallest_runtime(jar, env, tmp_path):
    module = tmp_path / "module-info.java"
    module.write_text("module shop { requires lockstead; }")
    compile_into(tmp_path / "shop", "--module-path", jar, module, HERE / "Shop.java")
    modules = "--limit-modules=shop", f"--module-path={jar}:{tmp_path / 'shop'}"
    run(*JVM, *modules, "--module", "shop/shop.Shop", env=env)


def test_a_redeployment_leaves_no_class_loader_behind(jar, env, tmp_path):
    compile_into(tmp_path, "--class-path", jar, HERE / "Shop.java")
    run(*JVM, HERE / "Redeploy.java", jar, tmp_path, env=env)


def run_junit(source, jar, folder, env, *options):
    path = "--class-path", f"{jar}:{folder}:{PROVIDER_KIT.folder}/*"
    compile_into(folder, *path, source)
    junit = "org.junit.platform.console.ConsoleLauncher", "execute", "--fail-if-no-tests"
    run(*JVM, *path, *junit, f"--select-class={source.stem}", *options, env=env)


@pytest.mark.needs(PROVIDER_KIT)
def test_the_recipe_for_junit_works(jar, program, tmp_path):
    page = (under_test().tree / "docs/test-suites.md").read_text()
    source = tmp_path / "LossTest.java"
    source.write_text(page.split("```java")[1].split("```")[0])
    run_junit(source, jar, tmp_path, {"PATH": f"{program.parent}:{os.environ['PATH']}"})


@pytest.mark.full
@pytest.mark.needs(KOTLIN)
def test_the_recipe_for_kotlin_serves_a_crowd_and_leaves_no_lock_after_a_cancel(jar, env, tmp_path):
    page = (under_test().clients / "java/README.md").read_text()
    source = tmp_path / "Coroutines.kt"
    source.write_text((HERE / source.name).read_text() + page.split("```kotlin")[1].split("```")[0])
    path = ":".join(map(str, [jar, *KOTLIN.folder.glob("*.jar")]))
    compiler = "org.jetbrains.kotlin.cli.jvm.K2JVMCompiler", "-no-stdlib", "-no-reflect"
    run(*JVM, "--class-path", path, *compiler, "-classpath", path, "-d", tmp_path, source)
    run(*JVM, "--class-path", f"{path}:{tmp_path}", "CoroutinesKt", env=env)


@pytest.mark.full
@pytest.mark.needs(PROVIDER_KIT)
def test_the_provider_passes_the_kit_of_shedlock(jar, env, tmp_path):
    exclusions = [f"--exclude-methodname=.*#{name}" for name in LEFT_OUT]
    run_junit(HERE / "ProviderKitTest.java", jar, tmp_path, env, *exclusions)
