"""Selects the declared secrets that a default backup omits."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

PRIVATE_KEY: Final = b"PRIVATE KEY-----"  # RFC 7468 §10, §11 and the older key formats
# files with these suffixes are secrets regardless of their content
KEY_SUFFIXES: Final = (".key", ".p12", ".pfx")
PRIVATE_KEY_SCAN_BYTES: Final = 1 << 18
_CHUNK_BYTES: Final = 1 << 20
_YAML_NAME: Final = re.compile(r"(?i).*\.ya?ml(\W[^/]*)?")  # also gateway.yaml.by-hand and gateway.yaml~
_COPY_SUFFIXES: Final = ("~", ".bak", ".old", ".orig", ".save")
_SWAP_NAME: Final = re.compile(r"(.*/)?\..*\.sw[a-p]")


def undeclared_secret(name: str, descriptor: int) -> str:
    """Return why a file that no feature declares is nevertheless a secret, or an empty string."""
    if has_private_key(descriptor, PRIVATE_KEY_SCAN_BYTES):
        return "holds a private key"
    if _SWAP_NAME.fullmatch(name):
        return "is an editor's copy of a file, which may hold secrets"
    return "is a secret key" if name.lower().endswith(KEY_SUFFIXES) else ""


def copies_of(path: Path) -> list[Path]:
    """Return the backup copies that editors or users have left next to a file."""
    names = [*(path.name + suffix for suffix in _COPY_SUFFIXES), f"#{path.name}#"]
    # never raises
    return [copy for copy in map(path.with_name, names) if os.path.isfile(copy)]  # noqa: PTH113


def has_private_key(descriptor: int, size: int) -> bool:
    """Return whether a PEM private key begins in the first `size` bytes of a file."""
    return any(
        PRIVATE_KEY in os.pread(descriptor, min(_CHUNK_BYTES, size - offset) + len(PRIVATE_KEY), offset)
        for offset in range(0, size, _CHUNK_BYTES)
    )


def is_yaml_name(name: str) -> bool:
    """Return whether this is the name of a YAML file, or of a copy of one."""
    return _YAML_NAME.fullmatch(name) is not None
