"""Each client, installed by each of its lines in the docs, runs the examples of its README."""

import json
import os
import shutil
import sys
from functools import partial

from tests.deploy.packages import examples
from tests.deploy.packages.support import GO_REPOSITORY, check, run, shell

# Where the docs have the commands.
SOURCES = {
    "git": ("docs/clients.md", "Clients"),
    "release": ("docs/install.md", "From a release"),
    "folder": ("docs/install.md", "From a folder"),
}
# The examples run without these files, but they belong to the packages.
ALSO_NEEDED = {
    "go": ["LICENSE"],
    "node": ["LICENSE", "index.d.ts", "examples/*"],
    "php": ["LICENSE", "autoload.php", "src/*"],
    "python": ["LICENSE", "lockstead/py.typed"],
    "ruby": ["LICENSE", "sig/*"],
}


# Each of these installs a client, and returns the variables with which a program finds it.
def go(release, app, commands, environment):
    # `go mod tidy` only keeps what is imported.
    (app / "imports.go").write_text('package main\n\nimport _ "lockstead"\n')
    (app / "gitconfig").write_text(
        f'[url "{release.repository.as_uri()}"]\ninsteadOf = https://{GO_REPOSITORY}\n'
        f"insteadOf = https://{GO_REPOSITORY.removesuffix('.git')}\n"
    )
    environment |= {"GIT_CONFIG_GLOBAL": f"{app}/gitconfig", "GOPRIVATE": "git.test", "GOPROXY": "off"}
    environment |= {"GOMODCACHE": f"{app}/.modules", "GOFLAGS": "-modcacherw", "GIT_ALLOW_PROTOCOL": "file:https"}
    shell(["go mod init app", *commands], app, **environment)
    return environment


def node(release, app, commands, environment):
    (app / "package.json").write_text("{}")
    environment |= {f"npm_config_{option}": "false" for option in ("audit", "fund", "update_notifier")}
    shell(commands, app, npm_config_cache=f"{app}/.cache", **environment)
    return {}


def php(release, app, commands, environment):
    (app / "composer.json").write_text(json.dumps({"repositories": {"packagist.org": False}}))
    environment |= {"COMPOSER_HOME": f"{app}/.composer", "COMPOSER_ALLOW_SUPERUSER": "1", "COMPOSER_NO_AUDIT": "1"}
    shell(commands, app, **environment)
    return {}


def virtual_environment(app):
    """The variables with which pip installs into a new environment in `env`."""
    run(sys.executable, "-m", "venv", "--without-pip", "env", cwd=app)
    return {"PIP_PYTHON": f"{app}/env/bin/python", "PIP_DISABLE_PIP_VERSION_CHECK": "1", "PYTHONPATH": ""}


def python(release, app, commands, environment):
    shell(commands, app, **environment, **virtual_environment(app))
    return {"PATH": f"{app}/env/bin:{os.environ['PATH']}", "PYTHONPATH": ""}


def ruby(release, app, commands, environment):
    if not commands[0].startswith("gem '"):
        shell(commands, app, GEM_HOME=f"{app}/gems", **environment)
        return {"GEM_HOME": f"{app}/gems"}
    (app / "Gemfile").write_text(commands[0].replace("$REPOSITORY", environment["REPOSITORY"]))
    environment |= {"BUNDLE_PATH": f"{app}/gems", "BUNDLE_USER_HOME": f"{app}/.bundle"}
    shell(["bundle install"], app, **environment)
    return environment | {"RUBYOPT": "-rbundler/setup"}


# The installer, the row in the tables of the docs, and the tag of the examples.
LANGUAGES = {
    "go": (go, "Go", "go"),
    "node": (node, "Node.js", "js"),
    "php": (php, "PHP", "php"),
    "python": (python, "Python", "python"),
    "ruby": (ruby, "Ruby", "ruby"),
}


def examples_run(language, source, release, app, commands=None):
    install, row, tag = LANGUAGES[language]
    client = release.copy / "crates/clients" / language
    environment = install(release, app, commands or release.commands(*SOURCES[source], row), release.variables)
    examples.run(examples.of(client / "README.md", tag), release, app, environment=environment)
    for pattern in ALSO_NEEDED[language] if source == "release" else []:
        for file in list(client.glob(pattern)) or [client / pattern]:
            check(any(app.rglob(str(file.relative_to(client)))), f"the package has {file.relative_to(client)}")


def python_sdist(release, app):
    examples_run("python", "release", release, app, [f"pip install $FILES/lockstead-{release.version}.tar.gz"])


def rust(release, app, commands):
    shell(["cargo init --quiet --vcs none --name app"], app)
    # For the versions that are tested, and compiled already.
    shutil.copy(release.copy / "Cargo.lock", app)
    environment = release.variables | release.cheap_cargo
    shell(commands, app, **environment)
    manifest = app / "Cargo.toml"
    manifest.write_text(f'{manifest.read_text()}\n[[bin]]\nname = "example"\npath = "example.rs"\n')
    build = ["cargo", "build", "--quiet", "--bin", "example"]
    command = [f"{environment['CARGO_TARGET_DIR']}/debug/example"]
    # Rust has no README of its own.
    printed = examples.of(release.copy / "docs/clients.md", "rust")
    examples.run(printed, release, app, build=build, command=command, environment=environment)


def rust_by_docs(source, release, app):
    rust(release, app, release.commands(*SOURCES[source], "Rust"))


def rust_from_crate(release, app):
    release.unpack_crates(app)
    rust(release, app, [f"echo 'lockstead-client = \"{release.version}\"' >>Cargo.toml"])


CHECKS = {f"{name}-{source}": partial(examples_run, name, source) for name in LANGUAGES for source in SOURCES}
CHECKS["python-sdist"] = python_sdist
CHECKS |= {f"rust-{source}": partial(rust_by_docs, source) for source in ("git", "folder")}
CHECKS["rust-crate"] = rust_from_crate
