"""Stores, for each tag in a data block, the length of the block at which its address was accepted.

A tag is known by its name together with its variable. A known name with a new variable has been edited, and
has no length yet. A new name takes over the length of its variable, so that a rename confirms nothing. Former
tags stay stored, so undoing an edit, or removing a tag and adding it again, confirms nothing either.
"""

from __future__ import annotations

import hashlib
import itertools
import struct
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple, Self

from drivers.s7.variable import Variable
from gateway.core.contracts.resume import POSITION_BYTES_MAX, ResumePositions

_RECORD: Final = struct.Struct(">5s5sH")  # a `TagKey` and its length; a stored format
_PAGE_BYTES: Final = POSITION_BYTES_MAX // _RECORD.size * _RECORD.size


class TagKey(NamedTuple):
    """The digests of a tag's name and variable."""

    name: bytes
    variable: bytes

    @classmethod
    def of(cls, name: str, variable: Variable) -> Self:
        """Return the key of the tag `device/tag`."""
        extent = f"{variable.byte} {variable.bit} {variable.size} {variable.type}"
        return cls(*(hashlib.sha256(text.encode()).digest()[:5] for text in (name, extent)))


class TagLengths:
    """The accepted lengths of all tags that one data block has had."""

    def __init__(self, positions: ResumePositions, db: int, tags: Iterable[TagKey]) -> None:
        self._positions: Final = positions
        self._prefix: Final = f"DB{db} tags "
        pages = (positions.get(f"{self._prefix}{number}") or b"" for number in itertools.count())
        records = _RECORD.iter_unpack(b"".join(itertools.takewhile(bool, pages)))
        self._lengths: Final[dict[TagKey, int]] = {TagKey(*key): length for *key, length in records}
        self.get: Final = self._lengths.get
        names = {tag.name for tag in self._lengths}
        by_variable = {tag.variable: length for tag, length in self._lengths.items()}
        self.accept(
            {
                tag: by_variable[tag.variable]
                for tag in tags
                if tag.name not in names and tag.variable in by_variable
            }
        )

    def accept(self, lengths: Mapping[TagKey, int], along_with: Mapping[str, bytes] | None = None) -> None:
        """Store the lengths of some tags, in one commit with other positions."""
        changed = dict(along_with or {})
        if lengths:
            self._lengths.update(lengths)
            data = b"".join(_RECORD.pack(*tag, length) for tag, length in self._lengths.items())
            for number, start in enumerate(range(0, len(data), _PAGE_BYTES)):
                key, page = f"{self._prefix}{number}", data[start : start + _PAGE_BYTES]
                if self._positions.get(key) != page:
                    changed[key] = page
        if changed:
            self._positions.put_all((), changed)
