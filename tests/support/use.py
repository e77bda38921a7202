"""The tools for the scripts in .ci: this program installs one, and prints its variables for a shell.

python3 -m tests.support.use GO                       a tool, or a tuple of tools, of tools.py or packaging.py
python3 -m tests.support.use Conda cargo-deny=0.19.0  a kind of tool, and its packages
"""

import shlex
import sys

from tests.support import packaging, tools


def main(name: str, *packages: str) -> None:
    declared = vars(tools) | vars(packaging)
    found = declared[name](*packages) if packages else declared[name]
    wanted = found if isinstance(found, tuple) else [found]
    try:
        tools.install(wanted)
    except tools.Missing as missing:
        sys.exit(str(missing))
    for variable, value in tools.variables_for(wanted).items():
        print(f"export {variable}={shlex.quote(value)}")


if __name__ == "__main__":
    main(*sys.argv[1:])
