"""The semantic policy: related keys, such as a recipe with its pictures and parameters, appear atomically."""

from __future__ import annotations

import re
from typing import Final

_NAME: Final = re.compile(r"\{[^{}/]*\}")


class KeySet:
    """A pattern that groups related keys.

    With `recipes/{name}/*`, all keys under `recipes/a/` form one set.
    """

    def __init__(self, pattern: str) -> None:
        parts = _NAME.split(pattern.removesuffix("*"))
        self._pattern: Final = re.compile(b"[^/]+".join(re.escape(part.encode()) for part in parts))

    def find(self, key: bytes) -> bytes:
        """Return the common prefix of the set that contains `key`, or empty bytes if it is in no set."""
        match = self._pattern.match(key)
        return b"" if match is None else match[0]
