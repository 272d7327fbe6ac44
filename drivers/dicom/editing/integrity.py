"""Checks that an edit leaves an object that an archive can file and a viewer can display."""

from __future__ import annotations

from math import prod
from typing import Final

from drivers.dicom.editing.dictionary import name_of
from drivers.dicom.editing.elements import PIXEL_DATA, Item, size_of
from drivers.dicom.editing.file import ascii_value
from drivers.dicom.editing.selection import Attribute

_UIDS: Final = (0x0008_0016, 0x0008_0018, 0x0020_000D, 0x0020_000E)  # class, instance, study, series
_FRAMES: Final = 0x0028_0008
_DIMENSIONS: Final = (0x0028_0002, _FRAMES, 0x0028_0010, 0x0028_0011, 0x0028_0100)
_PHOTOMETRIC_INTERPRETATION: Final = 0x0028_0004


class Integrity:
    """The state of a data set before an edit. Faults that it already has do not count against the edit."""

    def __init__(self, root: Item) -> None:
        self._root: Final = root
        self._uids: Final = [tag for tag in _UIDS if ascii_value(root, tag)]
        self._dimensions: Final = {tag: self._dimension(tag) for tag in _DIMENSIONS}

    def check(self) -> None:
        """Raise ValueError if a UID is gone, or if changed dimensions do not fit the pixel data."""
        root = self._root
        for tag in self._uids:
            if not ascii_value(root, tag):
                raise ValueError(f"found no {name_of(tag)} after the edit, expected one in every object")
        dimensions = {tag: self._dimension(tag) for tag in _DIMENSIONS}
        changed = ", ".join(name_of(tag) for tag in _DIMENSIONS if dimensions[tag] != self._dimensions[tag])
        pixels = root.find(PIXEL_DATA)
        if not changed or pixels is None or not (found := size_of(pixels.value)):
            return
        if pixels.end:
            raise ValueError(f"found a change of {changed}, expected none: the pixel data is compressed")
        bits = prod(dimensions.values())
        if ascii_value(root, _PHOTOMETRIC_INTERPRETATION).endswith("_422"):
            bits = bits * 2 // 3
        needed = (bits + 7) // 8
        if found not in {needed, needed + needed % 2}:
            raise ValueError(f"found that {changed} does not fit the pixel data, expected its dimensions")

    def _dimension(self, tag: int) -> int:
        """Return the number in an attribute, or 0 if it is invalid."""
        element = self._root.find(tag)
        if element is None:
            return int(tag == _FRAMES)
        try:
            attribute = Attribute(self._root, element)
            codec = attribute.codec()
            (value,) = codec.split(attribute.load())
            return int(codec.decode(value))
        except ValueError:
            return 0
