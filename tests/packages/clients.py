"""Each client, installed by each of its lines in the docs, runs the examples of its README."""

import json
import shutil
import sys
from functools import partial

import examples
from cluster import Cluster
from support import GO_REPOSITORY, check, run, shell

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


def go(release, app, commands, readme, environment):
    (app / "main.go").write_text(examples.program(readme, "go"))
    (app / "gitconfig").write_text(
        f'[url "{release.repository.as_uri()}"]\ninsteadOf = https://{GO_REPOSITORY}\n'
        f"insteadOf = https://{GO_REPOSITORY.removesuffix('.git')}\n"
    )
    environment |= {"GIT_CONFIG_GLOBAL": f"{app}/gitconfig", "GOPRIVATE": "git.test", "GOPROXY": "off"}
    environment |= {"GOMODCACHE": f"{app}/.modules", "GOFLAGS": "-modcacherw", "GIT_ALLOW_PROTOCOL": "file:https"}
    return shell(["go mod init app", *commands, "go run ."], app, **environment)


def node(release, app, commands, readme, environment):
    (app / "package.json").write_text("{}")
    (app / "app.mjs").write_text(examples.program(readme, "js"))
    environment |= {f"npm_config_{option}": "false" for option in ("audit", "fund", "update_notifier")}
    return shell([*commands, "node app.mjs"], app, npm_config_cache=f"{app}/.cache", **environment)


def php(release, app, commands, readme, environment):
    (app / "composer.json").write_text(json.dumps({"repositories": {"packagist.org": False}}))
    (app / "app.php").write_text(examples.program(readme, "php"))
    environment |= {"COMPOSER_HOME": f"{app}/.composer", "COMPOSER_ALLOW_SUPERUSER": "1", "COMPOSER_NO_AUDIT": "1"}
    return shell([*commands, "php app.php"], app, **environment)


def virtual_environment(app):
    """The variables with which pip installs into a new environment in `env`."""
    run(sys.executable, "-m", "venv", "--without-pip", "env", cwd=app)
    return {"PIP_PYTHON": f"{app}/env/bin/python", "PIP_DISABLE_PIP_VERSION_CHECK": "1", "PYTHONPATH": ""}


def python(release, app, commands, readme, environment):
    (app / "app.py").write_text(examples.program(readme, "python"))
    return shell([*commands, "env/bin/python app.py"], app, **environment, **virtual_environment(app))


def ruby(release, app, commands, readme, environment):
    (app / "app.rb").write_text(examples.program(readme, "ruby"))
    if not commands[0].startswith("gem '"):
        return shell([*commands, "ruby app.rb"], app, GEM_HOME=f"{app}/gems", **environment)
    (app / "Gemfile").write_text(commands[0].replace("$REPOSITORY", environment["REPOSITORY"]))
    environment |= {"BUNDLE_PATH": f"{app}/gems", "BUNDLE_USER_HOME": f"{app}/.bundle"}
    return shell(["bundle install", "bundle exec ruby app.rb"], app, **environment)


LANGUAGES = {"go": (go, "Go"), "node": (node, "Node.js"), "php": (php, "PHP"), "python": (python, "Python")}
LANGUAGES["ruby"] = ruby, "Ruby"


def examples_run(language, source, release, app, commands=None):
    """On a node of its own, because the examples keep their locks for hours."""
    install_and_run, row = LANGUAGES[language]
    client = release.copy / "crates/clients" / language
    cluster = Cluster(1, release.program, app.with_name(f"{app.name}-cluster"))
    try:
        environment = release.variables | {"LOCKSTEAD_ENDPOINTS": cluster.endpoints}
        commands = commands or release.commands(*SOURCES[source], row)
        said = install_and_run(release, app, commands, client / "README.md", environment)
    finally:
        cluster.end()
    check(all(what in said for what in examples.DID), f"the examples print {examples.DID}", said)
    for pattern in ALSO_NEEDED[language] if source == "release" else []:
        for file in list(client.glob(pattern)) or [client / pattern]:
            check(any(app.rglob(str(file.relative_to(client)))), f"the package has {file.relative_to(client)}")


def python_sdist(release, app):
    examples_run("python", "release", release, app, [f"pip install $FILES/lockstead-{release.version}.tar.gz"])


def rust(release, app, commands):
    shell(["cargo init --quiet --vcs none --name app"], app)
    (app / "src/main.rs").write_text(examples.RUST)
    # For the versions that are tested, and compiled already.
    shutil.copy(release.copy / "Cargo.lock", app)
    said = shell([*commands, "cargo run --quiet"], app, **release.variables, **release.cheap_cargo)
    check("holds the lock" in said, "the program takes a lock", said)


def rust_by_docs(source, release, app):
    rust(release, app, release.commands(*SOURCES[source], "Rust"))


def rust_from_crate(release, app):
    release.unpack_crates(app)
    rust(release, app, [f"echo 'lockstead-client = \"{release.version}\"' >>Cargo.toml"])


CHECKS = {f"{name}-{source}": partial(examples_run, name, source) for name in LANGUAGES for source in SOURCES}
CHECKS["python-sdist"] = python_sdist
CHECKS |= {f"rust-{source}": partial(rust_by_docs, source) for source in ("git", "folder")}
CHECKS["rust-crate"] = rust_from_crate
