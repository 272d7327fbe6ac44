"""Which points a rule is about: globs over `device/tag`, and over their attributes."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Final, TypeAlias

from gateway.core.errors import Problem
from gateway.core.pattern import ANY, EXCLUDE, Where, glob
from gateway.core.point import Layout, Point
from gateway.pipeline.translate.faults import RuleError

Parts: TypeAlias = tuple[re.Pattern[str], re.Pattern[str]]  # of device and tag: a name may have any character
Attributes: TypeAlias = tuple[tuple[str, tuple[str, ...]], ...]
"""(attribute, patterns), as `Where` takes them."""


class Match:
    """A compiled list of patterns: a name matches where any pattern does and no "!pattern" does.

    `*` stands for any run of characters within one part; the order of the patterns does not matter. `where`
    narrows it by attributes.
    """

    __slots__ = ("_exclude", "_include", "patterns", "where")

    def __init__(self, patterns: Iterable[str], where: Attributes = ()) -> None:
        """Raises `RuleError` for what `check_match` finds."""
        self.patterns: Final = tuple(patterns)
        if problems := check_match(self.patterns):
            raise RuleError(problems)
        self._include = tuple(_parts(text) for text in self.patterns if not text.startswith(EXCLUDE))
        self._exclude = tuple(_parts(text[1:]) for text in self.patterns if text.startswith(EXCLUDE))
        self.where: Final = Where(where)

    def of_device(self, device: str) -> Callable[[str], object]:
        """`covers` for the tags of one device: for many of them."""
        include, exclude = _any_of(self._include, device), _any_of(self._exclude, device)
        return lambda tag: include(tag) and not exclude(tag)

    def takes_all_of(self, device: str) -> bool:
        """Whether every tag of a device is meant, whatever its name and attributes."""
        if self.where or any(one.fullmatch(device) for one, _ in self._exclude):
            return False
        return any(tag.pattern == ANY and one.fullmatch(device) for one, tag in self._include)

    def covers(self, device: str, tag: str) -> bool:
        """Whether `device/tag` is meant, whatever its attributes."""
        if not _is_any(self._include, device, tag):
            return False
        return not _is_any(self._exclude, device, tag)


def _any_of(patterns: tuple[Parts, ...], device: str) -> Callable[[str], object]:
    """Whether one of the patterns means a tag of the device."""
    tags = [tag for one, tag in patterns if one.fullmatch(device)]
    if not tags:
        return lambda _tag: False
    if len(tags) == 1:
        return tags[0].fullmatch
    return lambda tag: any(one.fullmatch(tag) for one in tags)


def check_match(patterns: Iterable[str]) -> list[Problem]:
    """Every fault in a list of patterns, each at ("match", position)."""
    problems: list[Problem] = []
    includes = 0
    for position, pattern in enumerate(patterns):
        text = pattern.removeprefix(EXCLUDE)
        includes += text == pattern
        device, slash, tag = text.partition("/")
        if not slash or not device or not tag or "/" in tag:
            problems.append(
                Problem(
                    ("match", position),
                    repr(pattern),
                    "device/tag with one slash, for example 'pump-*/speed'",
                )
            )
    if not includes:
        problems.append(
            Problem(("match",), "no pattern that takes anything in", "at least one, for example '*/*'")
        )
    return problems


def select(layout: Layout, match: Match) -> tuple[int, ...] | None:
    """Columns of the layout that a match covers: None for all of them, () for none."""
    if layout.is_inner:
        return ()
    device = layout.device
    if match.takes_all_of(device) and all([point.device == device for point in layout.points]):  # noqa: C419 - a list is quicker
        return None if layout.points else ()
    covers = match.of_device(device)
    columns = tuple(
        column
        for column, point in enumerate(layout.points)
        if (covers(point.tag) if point.device == layout.device else match.covers(point.device, point.tag))
        and (not match.where or match.where.takes(attributes_of(layout, point)))
    )
    return None if columns and len(columns) == len(layout.points) else columns


def attributes_of(layout: Layout, point: Point) -> dict[str, str]:
    """What is said of a point besides its names: by the site, its link, its device and the tag itself."""
    return {**layout.attributes, "scan": layout.scan, **dict(point.attributes)}


def _parts(pattern: str) -> Parts:
    device, _, tag = pattern.partition("/")
    return glob(device), glob(tag)


def _is_any(patterns: tuple[Parts, ...], device: str, tag: str) -> bool:
    return any(one.fullmatch(device) and other.fullmatch(tag) for one, other in patterns)
