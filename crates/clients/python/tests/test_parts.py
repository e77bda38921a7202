"""Each module belongs to one part, and imports only from that part and from those below it."""

import ast
from importlib.util import resolve_name
from pathlib import Path

import lockstead

# From the top down, each with its modules outside its folder.
PARTS = {
    "_api": ["__init__", "aio", "apscheduler", "client", "_calls", "_route"],
    "_watch": ["_events"],
    "_guard": ["_awaiting", "_blocking"],
    "_acquire": [],
    "_jobs": [],
    "_cleanup": [],
    "_admission": [],
    "_registry": [],
    "_renewer": [],
    "_retry": ["_cluster"],
    "_transport": ["_access", "_address"],
    "_protocol": [],
    "_platform": ["errors"],
}
DEPTHS = {module: depth for depth, (part, others) in enumerate(PARTS.items()) for module in [part, *others]}


def test_imports_go_one_way():
    root = Path(lockstead.__file__).parent
    upwards = []
    for file in root.rglob("*.py"):
        path = file.relative_to(root).with_suffix("")
        package = ".".join(["lockstead", *path.parent.parts])
        depth = DEPTHS[path.parts[0]]
        for node in ast.walk(ast.parse(file.read_bytes())):
            if isinstance(node, ast.ImportFrom) and node.level:
                source = resolve_name("." * node.level + (node.module or ""), package)
                names = [f"{source}.{alias.name}" for alias in node.names]
                upwards += [f"{path} imports {name}" for name in names if DEPTHS[name.split(".")[1]] < depth]
    assert upwards == []
