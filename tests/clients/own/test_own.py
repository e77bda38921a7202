"""The clients' own tests, each with its language's runner and against a real node. Rust's are part of `cargo test`."""

import os
import shlex
import shutil

import pytest

from tests.support.cluster import Cluster
from tests.support.commands import run
from tests.support.product import under_test
from tests.support.tools import GO, JAVA, NODE, NODE_PACKAGES, PHP, PYTHON_PACKAGES, RUBY, Debian

pytestmark = pytest.mark.needs(Debian("openssl"))
PHP_PACKAGES = Debian("composer", "phpunit", "/usr/share/php/Symfony/Component/Lock=php-symfony-lock")


@pytest.fixture
def run_in(program, tmp_path):
    """Runs a command in a copy of a client, because the tools leave files behind.

    The words of LOCKSTEAD_TEST_ARGS are added to it, so that a developer can select one test.
    """

    def run_command(client, *command):
        shutil.copytree(under_test().clients, tmp_path / "clients", ignore=shutil.ignore_patterns("target"))
        selection = shlex.split(os.environ.get("LOCKSTEAD_TEST_ARGS", ""))
        with Cluster(1, program, tmp_path / "cluster") as cluster:
            variables = {"LOCKSTEAD_ENDPOINTS": cluster.endpoints, "PATH": f"{program.parent}:{os.environ['PATH']}"}
            run(*command, *selection, cwd=tmp_path / "clients" / client, env=variables)

    return run_command


@pytest.mark.needs(GO, Debian("cc=gcc"))
def test_go(run_in):
    run_in("go", "go", "test", "-race", "-count=1", "./...")


@pytest.mark.needs(JAVA)
def test_java(run_in):
    run_in("java", "mvn", "--batch-mode", "--quiet", "test")


@pytest.mark.needs(NODE, NODE_PACKAGES)
def test_node(run_in, tmp_path):
    (tmp_path / "node_modules").symlink_to(NODE_PACKAGES.modules)
    run_in("node", "node", "--test")


@pytest.mark.needs(PHP, PHP_PACKAGES)
def test_php(run_in):
    run_in("php", "phpunit", "--bootstrap", "autoload.php", "tests")


@pytest.mark.needs(PYTHON_PACKAGES)
def test_python(run_in):
    run_in("python", "pytest", "--quiet")


@pytest.mark.needs(RUBY, Debian("/usr/share/doc/ruby-webmock=ruby-webmock"))
def test_ruby(run_in):
    run_in("ruby", "ruby", "test/lockstead_test.rb")
