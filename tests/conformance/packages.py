#!/usr/bin/env python3
"""Installs each client from its package, where there is nothing else, and runs the examples of its README there.

    tests/conformance/packages.py          all languages
    tests/conformance/packages.py go ruby  two of them

It needs `lockstead`, as `cargo build` leaves it, and the package managers of the languages. Each client that fails is a
line; the exit code is 1 if any does.
"""

import argparse
import json
import os
import re
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import Cluster
from driver import CLIENTS, PROGRAM
from expect import Unexpected

# What the examples call, and say by this that they did.
DID = "did report", "did deploy", "did save"
GO = """package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"lockstead"
)

var client, _ = lockstead.New("")

const account = 7

func did(what string) error {
	fmt.Println("did", what)
	return nil
}
func makeReport(context.Context) error        { return did("report") }
func deploy(context.Context) error            { return did("deploy") }
func save(context.Context, int, uint64) error { return did("save") }

func main() {
	for _, example := range examples {
		if err := example(context.Background()); err != nil {
			log.Fatal(err)
		}
	}
}

var examples = []func(context.Context) error{
"""
NODE = """
const did = (what) => () => console.log("did", what);
const [makeReport, writeReport, deploy] = [did("report"), did("other report"), did("deploy")];
const account = { id: 7, balance: 100 };
const db = { query: async () => ({ rowCount: 1, did: console.log("did save") }) };
"""
PHP = """<?php
require 'vendor/autoload.php';
function makeReport() { echo 'did report'; }
function deploy() { echo 'did deploy'; }
function save() { echo 'did save'; }
function bill() {}
[$account, $customers] = [7, [1, 2]];
"""
PYTHON = """
def make_report(): print("did report")
def deploy(): print("did deploy")
def save(account, fence): print("did save")
async def write_report(fence): pass
account = 7
"""
RUBY = """
def self.gem(*) = nil # That line is for the Gemfile.
def make_report = puts('did report')
def deploy = puts('did deploy')
def save(*) = puts('did save')
def account = 7
def lead = nil
"""
# The examples run without these files, but they belong to the packages.
ALSO_NEEDED = {
    "go": ["LICENSE"],
    "node": ["LICENSE", "index.d.ts", "examples/*"],
    "php": ["LICENSE", "autoload.php", "src/*"],
    "python": ["LICENSE", "lockstead/py.typed"],
    "ruby": ["LICENSE", "sig/*"],
}


def run(*command, cwd, **environment):
    """What a command prints."""
    options = {"cwd": cwd, "env": {**os.environ, **environment}, "stdin": subprocess.DEVNULL}
    ran = subprocess.run(command, check=False, capture_output=True, text=True, **options)
    if ran.returncode:
        raise Unexpected(f"`{' '.join(map(str, command))}` failed: {ran.stdout}{ran.stderr}")
    return ran.stdout


def examples(source, tag):
    return re.findall(rf"^```{tag}\n(.*?)^```", (source / "README.md").read_text(), re.MULTILINE | re.DOTALL)


def go(source, app, endpoints):
    """Only a module with a dot in its name can come from a proxy, so that one takes the place of ours."""
    proxy = app / "proxy/lockstead.test/@v"
    proxy.mkdir(parents=True)
    (proxy / "v0.2.0.info").write_text('{"Version": "v0.2.0"}')
    (proxy / "v0.2.0.mod").write_bytes((source / "go.mod").read_bytes())
    with zipfile.ZipFile(proxy / "v0.2.0.zip", "w") as package:
        for file in source.rglob("*"):
            package.write(file, Path("lockstead.test@v0.2.0") / file.relative_to(source))
    environment = {"GOPROXY": f"file://{app}/proxy", "GOSUMDB": "off", "GOMODCACHE": f"{app}/modules"}
    environment["GOFLAGS"] = f"{os.environ.get('GOFLAGS', '')} -mod=mod -modcacherw"
    functions = [f"func(ctx context.Context) error {{\n{body}return nil\n}},\n" for body in examples(source, "go")]
    (app / "main.go").write_text("".join([GO, *functions, "}\n"]))
    (app / "go.mod").write_text(
        "module app\ngo 1.24\nrequire lockstead v0.2.0\nreplace lockstead => lockstead.test v0.2.0\n"
    )
    return run("go", "run", ".", cwd=app, LOCKSTEAD_ENDPOINTS=endpoints, **environment)


def node(source, app, endpoints):
    run("npm", "pack", "--pack-destination", app, cwd=source)
    run("npm", "install", "--prefix", app, "--offline", "--no-audit", "--no-fund", *app.glob("*.tgz"), cwd=app)
    (app / "app.mjs").write_text("\n".join([NODE, *examples(source, "js")]))
    return run("node", "app.mjs", cwd=app, LOCKSTEAD_ENDPOINTS=endpoints)


def php(source, app, endpoints):
    run("composer", "archive", "--format=tar", f"--dir={app}", "--file=package", cwd=source)
    with tarfile.open(app / "package.tar") as package:
        package.extractall(app / "package")
    packages = {"type": "path", "url": "package", "options": {"symlink": False}}
    project = {"repositories": [packages, {"packagist.org": False}], "require": {"lockstead/lockstead": "0.2.0"}}
    (app / "composer.json").write_text(json.dumps(project))
    run("composer", "install", cwd=app)
    (app / "app.php").write_text("\n".join([PHP, *examples(source, "php")]))
    return run("php", "app.php", cwd=app, LOCKSTEAD_ENDPOINTS=endpoints)


def python(source, app, endpoints):
    """The wheel is made from the source distribution, so that this must be whole, too."""
    run("hatchling", "build", "--target", "sdist", "--directory", app, cwd=source)
    offline = "--no-index", "--no-deps"
    run("pip", "wheel", *offline, "--no-build-isolation", *app.glob("*.tar.gz"), cwd=app)
    run(sys.executable, "-m", "venv", "--without-pip", "env", cwd=app)
    run("pip", "--python", "env/bin/python", "install", *offline, *app.glob("*.whl"), cwd=app)
    (app / "app.py").write_text("\n".join([PYTHON, *examples(source, "python")]))
    return run("env/bin/python", "app.py", cwd=app, LOCKSTEAD_ENDPOINTS=endpoints)


def ruby(source, app, endpoints):
    run("gem", "build", "lockstead.gemspec", "--output", app / "lockstead.gem", cwd=source)
    run("gem", "install", "--local", "--no-document", "lockstead.gem", cwd=app, GEM_HOME=str(app))
    (app / "app.rb").write_text("\n".join([RUBY, *examples(source, "ruby")]))
    return run("ruby", "app.rb", cwd=app, GEM_HOME=str(app), LOCKSTEAD_ENDPOINTS=endpoints)


LANGUAGES = {"go": go, "node": node, "php": php, "python": python, "ruby": ruby}


def check(language, binary, folder):
    """Whether the package does what its README says. If not, this says why."""
    source, app = CLIENTS / language, folder / "app"
    app.mkdir(parents=True)
    try:
        cluster = Cluster(1, binary, folder / "cluster")
        said = LANGUAGES[language](source, app, cluster.endpoints)
        cluster.end()
        if missing := [what for what in DID if what not in said]:
            raise Unexpected(f"expected the examples to print {missing}; came {said}")
        for pattern in ALSO_NEEDED[language]:
            for file in list(source.glob(pattern)) or [source / pattern]:
                if not any(app.rglob(str(file.relative_to(source)))):
                    raise Unexpected(f"the package lacks {file.relative_to(source)}")
    except Unexpected as error:
        print(f"package of {language}: {error}", flush=True)
        return False
    return True


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("languages", nargs="*", metavar="LANGUAGE", help=f"of {', '.join(LANGUAGES)} [default: all]")
    parser.add_argument("--bin", type=Path, default=PROGRAM, help="the program [default: %(default)s]")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="lockstead-packages-") as folder, ThreadPoolExecutor() as pool:
        languages = args.languages or LANGUAGES
        done = pool.map(lambda language: check(language, args.bin.absolute(), Path(folder, language)), languages)
        return not all(list(done))


if __name__ == "__main__":
    sys.exit(main())
