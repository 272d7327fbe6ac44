"""What people do to tags at run time: substitute a value, take a point out of service, inhibit a control.

It is on disk before it holds, and holds until somebody lets go or its time is over, also over restarts.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.point import Value
from gateway.disk.filesystem import FileSystem
from gateway.disk.whole import WholeFile
from gateway.pipeline.flow.overrides import OUT_OF_SERVICE, Shown, substituted
from gateway.pipeline.translate.payload import rfc3339

INTERVENTIONS_MAX: Final = 1000  # at once: above it something else than a person is at work
FILE: Final = "interventions"


class Kind(enum.Enum):
    """What is done to a tag."""

    SUBSTITUTED = "substituted"  # shows a value of people; commands go on
    OUT_OF_SERVICE = "out-of-service"  # shows no value, takes no commands
    INHIBITED = "inhibited"  # takes no commands; its value goes on


class Intervention(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One thing that somebody did to one tag."""

    tag: str  # device/tag
    kind: Kind
    value: bool | int | float | str | None = None  # of SUBSTITUTED
    by: str
    why: str = ""
    since_ns: int
    until_ns: int | None = None  # by our clock; None: until somebody lets go

    @property
    def is_of_value(self) -> bool:
        """Whether it stands in the place of what the device says: a tag has one such."""
        return self.kind is not Kind.INHIBITED

    @property
    def refuses_commands(self) -> bool:
        """Whether nothing is written to the tag."""
        return self.kind is not Kind.SUBSTITUTED

    def shown(self) -> Shown:
        """Value and quality of the tag, where it `is_of_value`."""
        return OUT_OF_SERVICE if self.kind is Kind.OUT_OF_SERVICE else substituted(self.value)

    def said(self) -> str:
        """`inhibited by anna since 2026-05-01T07:00:00Z: valve is open`, for people."""
        until = "" if self.until_ns is None else f" until {moment(self.until_ns)}"
        why = f": {self.why}" if self.why else ""
        return f"{self.kind.value} by {self.by} since {moment(self.since_ns)}{until}{why}"


def moment(time_ns: int) -> str:
    """`2026-05-01T07:00:00Z`: to the second, for people."""
    return (rfc3339(time_ns // 1_000_000_000 * 1_000_000_000) or "").replace(".000", "")


class Interventions:
    """All that hold, by tag. Changed by replacing the whole: see `with_one` and `without`."""

    def __init__(self, found: Iterable[Intervention] = ()) -> None:
        self._found: Final = {(one.tag, one.is_of_value): one for one in found}

    def __len__(self) -> int:
        return len(self._found)

    def all(self) -> tuple[Intervention, ...]:
        """In the order in which they were made."""
        return tuple(self._found.values())

    def of(self, tag: str) -> tuple[Intervention, ...]:
        """Of one tag: of its value, of its control, or both."""
        return tuple(one for key in ((tag, True), (tag, False)) if (one := self._found.get(key)) is not None)

    def with_one(self, new: Intervention) -> Interventions:
        """With one more, in the place of one of the same kind."""
        return Interventions([*self.without([*self.of_kind_of(new)]).all(), new])

    def of_kind_of(self, new: Intervention) -> tuple[Intervention, ...]:
        """What a new one takes the place of."""
        return tuple(one for one in self.of(new.tag) if one.is_of_value is new.is_of_value)

    def without(self, gone: Iterable[Intervention]) -> Interventions:
        """Without some."""
        left_out = {(one.tag, one.is_of_value) for one in gone}
        return Interventions(one for key, one in self._found.items() if key not in left_out)

    def shown(self) -> dict[str, Shown]:
        """What tags show in the place of their devices' values."""
        return {one.tag: one.shown() for one in self._found.values() if one.is_of_value}

    def objection(self, tag: str) -> str:
        """Why nothing may be written to a tag; empty where it may."""
        found = [one for one in self.of(tag) if one.refuses_commands] if self._found else []
        return f"{tag} is {found[-1].said()}" if found else ""


class InterventionFile:
    """Where they are kept. Every method blocks."""

    def __init__(self, filesystem: FileSystem, directory: Path) -> None:
        self._file = WholeFile(filesystem, directory / FILE)

    def read(self) -> Interventions:
        """What holds. Raises `StorageError` where that cannot be told: then nothing may be assumed."""
        return Interventions(self._file.read_json(list[Intervention], default=[]))

    def write(self, interventions: Interventions) -> None:
        """Durable once it returns; a crash leaves the old ones or the new ones. Raises `StorageError`."""
        self._file.write(msgspec.json.encode(interventions.all()))


def is_value(value: Value) -> bool:
    """Whether people can substitute it: bytes have no text."""
    return isinstance(value, bool | int | float | str)
