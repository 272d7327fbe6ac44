"""The model definitions of the package pysunspec2, and the positions of their points in a device."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from importlib.resources import files
from itertools import takewhile
from typing import Final, NamedTuple

import msgspec

from drivers.kinds import DRIVER_LIBRARIES
from gateway.config.plugins.installing import missing_library_message
from gateway.core.errors import ConfigError

_PACKAGE: Final = "sunspec2"


class Symbol(msgspec.Struct, frozen=True):
    """The name of a value or a bit."""

    name: str
    value: int


class PointDefinition(msgspec.Struct, frozen=True):
    """A point of a model."""

    name: str
    type: str
    size: int
    label: str = ""
    desc: str = ""
    units: str = ""
    sf: str | int | None = None  # the name of the point with the power of ten, or the power itself
    access: str = "R"
    symbols: tuple[Symbol, ...] = ()


class Group(msgspec.Struct, frozen=True):
    """The points of a model, or of a part of it that may repeat."""

    name: str
    type: str = "group"  # "sync" if its points must be written together
    label: str = ""
    count: str | int = 1  # a number, the name of the point that has it, or 0 to fill the model
    points: tuple[PointDefinition, ...] = ()
    groups: tuple[Group, ...] = ()

    @property
    def size(self) -> int:
        """The number of registers without the inner groups. That of a model includes its header."""
        return sum(point.size for point in self.points)

    def can_have(self, size: int) -> bool:
        """Return whether the model can have this many registers, for some number of repetitions."""
        rest = size - self.size
        if len(self.groups) > 1 or any(group.groups for group in self.groups):
            return rest >= 0
        last = self.groups[0] if self.groups else self
        pads = takewhile(lambda point: point.type == "pad", reversed(last.points))  # these are optional
        missing = -rest % last.size if self.groups and rest > 0 else -rest
        return 0 <= missing <= sum(pad.size for pad in pads)


class _ModelFile(msgspec.Struct):
    group: Group


class LocatedPoint(NamedTuple):
    """An instance of a point. Offsets count from the model's identifier."""

    definition: PointDefinition
    offset: int
    factor_offset: int | None
    path: tuple[str | int, ...]  # the names of its groups, each followed by a number if the group repeats
    is_synchronous: bool


def missing_extra() -> str:
    """Return the instructions for installing the definitions, or "" if they are installed."""
    return missing_library_message(_PACKAGE, DRIVER_LIBRARIES) or ""


def load_definitions() -> dict[int, Group]:
    """Read the definitions, by model identifier. Raises `ConfigError` if they are not installed."""
    if message := missing_extra():
        raise ConfigError(message)
    definitions = {}
    for file in (files(_PACKAGE) / "models" / "json").iterdir():
        if (number := file.name.removeprefix("model_").removesuffix(".json")).isdecimal():
            try:
                definitions[int(number)] = msgspec.json.decode(file.read_bytes(), type=_ModelFile).group
            except (OSError, msgspec.DecodeError) as error:
                raise ConfigError(f"cannot read the SunSpec definition {file}: {error}") from error
    return definitions


class ModelLayout:
    """The points of one model of a device. Raises ValueError if its length contradicts the definition."""

    def __init__(self, model: Group, words: Sequence[int]) -> None:
        self.points: Final[list[LocatedPoint]] = []
        self.inner_counts: Final[set[int]] = set()  # offsets of the counts that determine other offsets
        self._words: Final = words
        self._offset = 0
        self._add(model, (), {})
        # A device may reserve space for more instances of the last group than it has.
        last = model.groups[-1] if model.groups else None
        spare = last.size if last and not last.groups else 0
        rest = len(words) - self._offset
        if rest > 0 and (not spare or rest % spare):
            raise ValueError(f"found length {len(words) - 2}, expected {self._offset - 2}")

    def _add(self, group: Group, path: tuple[str | int, ...], outer: Mapping[str, int]) -> None:
        offsets = dict(outer)
        for point in group.points:
            offsets[point.name] = self._offset
            self._offset += point.size
            if self._offset > len(self._words) and point.type != "pad":  # a final pad is optional
                raise ValueError(f"found length {len(self._words) - 2}, expected space for {point.name}")
        for point in group.points:
            factor = offsets.get(point.sf) if isinstance(point.sf, str) else None
            self.points.append(LocatedPoint(point, offsets[point.name], factor, path, group.type == "sync"))
        for child in group.groups:
            if isinstance(child.count, str):
                count = self._words[offsets[child.count]]
                if path:
                    self.inner_counts.add(offsets[child.count])
            else:
                count = child.count or len(self._words)
            for number in range(1, count + 1):
                if child.count == 0 and self._offset >= len(self._words):
                    break
                self._add(
                    child, (*path, child.name) if child.count == 1 else (*path, child.name, number), offsets
                )
