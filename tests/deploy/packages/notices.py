"""The licences in the packages of the program, for either CPU."""

import re
import zipfile

from tests.deploy.packages.support import check, run
from tests.support.packaging import Image
from tests.support.product import under_test

FILE = "THIRD-PARTY-NOTICES"
# How a heading begins, and words from one of its texts.
EXPECTED = [
    ("Lua 5.4", "Lua.org, PUC-Rio"),
    ("ring ", "Brian Smith"),
    ("ring ", "the fiat-crypto authors"),
    ("regex-syntax ", "UNICODE, INC."),
    ("The standard library of rustc", "The Rust Project Developers"),
    ("The GNU C Library, glibc=2.", "apt-get source glibc=2."),
    ("The GNU Lesser General Public License", "Version 2.1, February 1999"),
    ("The GCC runtime library", "GCC RUNTIME LIBRARY EXCEPTION"),
]


def packed_notices(files, arch, app):
    """The file that the tarball, the .deb, the wheel and the image all have."""
    run("tar", "-xzf", *files.glob(f"*-linux-{arch}.tar.gz"), "--strip-components=1", cwd=app)
    run("dpkg-deb", "--extract", *files.glob("*.deb"), app / "deb")
    zipfile.ZipFile(*files.glob("lockstead_bin-*.whl")).extractall(app / "wheel")
    Image(*files.glob("*-image-*.tar"), app / "image")
    text = (app / FILE).read_text()
    for folder in "deb/usr/share/doc/lockstead", "wheel/*.dist-info/licenses", "image":
        check([file.read_text() for file in app.glob(f"{folder}/{FILE}")] == [text], f"{folder} has the same {FILE}")
    return text


def check_complete(notices, target):
    sections = re.findall(r"^={80}\n(.*?)\n-{80}\n(.*?)(?=^={80}\n|\Z)", notices, re.MULTILINE | re.DOTALL)
    texts = [(name, text) for names, text in sections for name in names.splitlines()]
    for heading, words in EXPECTED:
        check(any(name.startswith(heading) and words in text for name, text in texts), f"'{words}' below '{heading}'")
    check("<copyright holders>" not in notices.partition("\nThe standard library")[0], "no blank copyright line")

    tree = run(
        "cargo", "tree", "--locked", "--edges=normal", "--prefix=none", f"--target={target}", cwd=under_test().tree
    )
    linked = {" ".join(crate) for crate in re.findall(r"^(?!lockstead)(\S+) v(\S+)", tree, re.MULTILINE)}
    check(len(linked) > 100, "cargo lists the linked crates", tree)
    missing = linked - {name for name, text in texts if re.search("permission|redistribution", text, re.IGNORECASE)}
    check(not missing, "a licence for each linked crate", f"none for {sorted(missing)}")
