"""The API key and the trusted certificates, for nodes at https addresses.

Job stores pickle `Access` with a client, so its module, its name and its fields must stay. It belongs to `_transport`.
"""

import os
import re
import ssl
from collections.abc import Container

from ._platform import log
from ._protocol.values import path, string

Path = str | os.PathLike[str]

# A JWT has up to 8,192 bytes. The rest is for a BOM, quotes and a line end.
KEY_FILE_BYTES_MAX = 8192 + 64


class Access:
    """What it takes to be served. No dump shows the key that is in here.

    The options come first, then LOCKSTEAD_KEY, then LOCKSTEAD_KEY_FILE.
    """

    def __init__(self, scheme: str, key: str | None, key_file: Path | None, ca: Path | None) -> None:
        self._file = "" if key_file is None else path("key_file", key_file)
        self.key = "" if key is None else string("key", key)
        if key is None and not self._file:
            self.key = os.environ.get("LOCKSTEAD_KEY", "")
            self._file = "" if self.key.strip() else os.environ.get("LOCKSTEAD_KEY_FILE", "")
        ca = os.environ.get("LOCKSTEAD_CA", "") if ca is None else path("ca", ca)
        self.has_own_ca = bool(ca)
        self.tls: ssl.SSLContext | None = None

        if scheme == "http":
            if self.key or key_file:
                raise ValueError("a key is only sent over https: use https endpoints, or no key (see LOCKSTEAD_KEY)")
            if self._file:
                log.warning("LOCKSTEAD_KEY_FILE is ignored: a key is only sent over https")
                self._file = ""
            return

        self.key = _read(self._file) if self._file else _checked(self.key, "the key")
        _refuse_key_as_path("the CA file", ca)
        try:
            self.tls = ssl.create_default_context(cafile=ca or None)
        except ssl.SSLError as error:  # Its text doesn't show a `filename`.
            error.strerror = f"the certificates in {ca} must be PEM in UTF-8, with LF or CRLF: {error.strerror}"
            raise
        except OSError as error:
            error.filename = ca  # Else nobody knows which file is missing.
            raise

    def replace_key(self, refused: Container[str]) -> bool:
        """Changes to a key that was not refused, if there is one. The file is read again: the key may be rotated."""
        try:
            # A pipe can be read only once.
            from_file = _read(self._file) if os.path.isfile(self._file) else ""
        except OSError, ValueError:
            from_file = ""
        for key in self.key, from_file:
            if key and key not in refused:
                self.key = key
                return True
        return False


def _refuse_key_as_path(what: str, file: str) -> None:
    if re.search(r"^[^\w./]*lsk_|\beyJ", file) and not os.path.exists(file):
        raise ValueError(f"{what} must be the path of a file, not the key itself")


def _read(file: str) -> str:
    _refuse_key_as_path("the key file", file)
    try:
        with open(file, "rb") as opened:
            content = opened.read(KEY_FILE_BYTES_MAX + 1)
    except OSError as error:
        raise OSError(error.errno, f"can't read the key file: {error.strerror}", file) from None
    if len(content) > KEY_FILE_BYTES_MAX:
        raise ValueError(f"the key file {file} is too large: it must be UTF-8, with only the key")
    key = _checked(content.decode("utf-8-sig", errors="replace"), f"the key file {file} must be UTF-8, and its key")
    if not key:
        raise ValueError(f"the key file {file} is empty")
    return key


def _checked(key: str, source: str) -> str:
    key = key.strip().strip("\"'")
    if not (key.isascii() and key.isprintable()):
        raise ValueError(f"{source} must be one line of ASCII, as in lsk_...")
    return key
