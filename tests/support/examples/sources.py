"""The files of an example in the folder of an application, and the commands that build and start it."""

import re
from dataclasses import dataclass, field
from pathlib import Path

from tests.support.examples import placeholders
from tests.support.examples.blocks import EXTENSIONS, Example

# The user's programs that the shell examples start by their names alone.
PROGRAMS = ["terraform"]


@dataclass
class Program:
    folder: Path
    command: list[str]
    build: list[str] = field(default_factory=list)
    environment: dict[str, str] = field(default_factory=dict)


def write(example: Example, folder: Path) -> Program:
    """The client has to be installed in the folder, or found through the environment."""
    if example.language == "sh":
        return write_command(example, folder)
    is_commonjs = example.language == "js" and "require(" in example.bare_code and "import " not in example.bare_code
    extension = "cjs" if is_commonjs else EXTENSIONS[example.language]
    main, user = f"example.{extension}", f"user.{extension}"
    (folder / main).write_text(example.code)
    (folder / user).write_text(placeholders.source_for(example))
    match example.language:
        case "go":
            return Program(folder, ["./example"], ["go", "build", "-o", "example", main, user])
        case "js":
            return Program(folder, ["node", "--import", f"./{user}", main])
        case "php":
            settings = f"auto_prepend_file={user}", "error_reporting=-1", "display_errors=stderr", "log_errors=0"
            return Program(folder, ["php", *(f"-d{setting}" for setting in settings), main])
        case "python":
            start = f"from user import *; exec(compile(open('{main}').read(), '{main}', 'exec'))"
            return Program(folder, ["python3", "-B", "-u", "-c", start])
        case "ruby":
            return Program(folder, ["ruby", "-r", f"./{user}", main])
        case _:
            (folder / main).write_text(f'{example.code}include!("{user}");\n')
            return Program(folder, ["./example"], ["rustc", "--edition", "2024", "--deny", "warnings", main])


def write_command(example: Example, folder: Path) -> Program:
    command = example.code.replace("/usr/local/bin/", "./")
    for name in *PROGRAMS, *re.findall(r"\./([\w.-]+)", command):
        (folder / name).write_text(f'#!/bin/sh\necho "did {name}"\n')
        (folder / name).chmod(0o755)
    # A command that goes on for ever has to get the signal that ends it.
    replace_shell = "exec " if "--repeat" in command else ""
    words = ["sh", "-ec", f'PATH="$PWD:$PATH"; {replace_shell}{command}']
    build = ["git", "init", "--quiet"] if "$(git " in command else []
    return Program(folder, words, build, {"CI_PIPELINE_ID": "1042"})
