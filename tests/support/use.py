"""The tools for the scripts in .ci: this program installs one, and prints its variables for a shell.

python3 -m tests.support.use GO                       a tool that tools.py declares
python3 -m tests.support.use Conda cargo-deny=0.19.0  a kind of tool, and its packages
"""

import shlex
import sys

from tests.support import tools


def main(name: str, *packages: str) -> None:
    tool = getattr(tools, name)(*packages) if packages else getattr(tools, name)
    try:
        tools.install([tool])
    except tools.Missing as missing:
        sys.exit(str(missing))
    for variable, value in tools.variables_for([tool]).items():
        print(f"export {variable}={shlex.quote(value)}")


if __name__ == "__main__":
    main(*sys.argv[1:])
