"""Manual overrides of tags: substitute a value, take a point out of service, or inhibit a control.

An override is stored before it takes effect. It lasts, across restarts, until it is released or expires.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.resolve.field_points import FieldPoint, KnownTags
from gateway.core.point import Value
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.pipeline.translate.payload import rfc3339

INTERVENTIONS_MAX: Final = 1000  # active at once; more than this suggests a runaway program
FILE: Final = "interventions"


class Kind(enum.Enum):
    """The kind of manual override on a tag."""

    SUBSTITUTED = "substituted"  # shows an operator's value; commands are still allowed
    OUT_OF_SERVICE = "out-of-service"  # shows no value and rejects commands
    INHIBITED = "inhibited"  # rejects commands; the value still updates


class KnownValue(msgspec.Struct, frozen=True):
    """The value of inhibited outputs, for a driver that must repeat it. This is a stored format."""

    outputs: tuple[str, ...]  # as in `FieldPoint.resolved`
    value: str  # from `NeighbourWritingDriver.known_value`


class Intervention(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A manual override of one tag."""

    tag: str  # the identity of the tag
    kind: Kind
    value: bool | int | float | str | None = None  # the substituted value, for SUBSTITUTED
    by: str
    why: str = ""
    since_ns: int
    until_ns: int | None = None  # expiry by the gateway's wall clock; None means until released
    is_time_uncertain: bool = False  # `until_ns` is from a clock that was not synchronised
    unit: str = ""  # of `value`
    places: tuple[FieldPoint, ...] = ()  # where the tag has been since a block or inhibit began, oldest first
    successors: tuple[str, ...] = ()  # while the tag is gone, the identities that took over its outputs
    has_no_output: bool = False  # otherwise, empty `places` mean that the output is unknown
    known_tags: KnownTags | None = None  # for a tag without an address: the other outputs of its link
    id: str = ""  # identifies it among the gateways that share it
    known: tuple[KnownValue, ...] = ()

    @property
    def overrides_value(self) -> bool:
        """Whether the override replaces the device's value. A tag has at most one such override."""
        return self.kind is not Kind.INHIBITED

    @property
    def blocks_commands(self) -> bool:
        """Whether the override blocks commands to the tag."""
        return self.kind is not Kind.SUBSTITUTED

    def describe(self) -> str:
        """Return a description such as `inhibited by anna since 2026-05-01T07:00:00Z: valve is open`.

        `public_reason` relies on this format to keep the comment out of the log.
        """
        until = "" if self.until_ns is None else f" until {format_time(self.until_ns)}"
        reason = f": {self.why}" if self.why else ""
        return f"{self.kind.value} by {self.by} since {format_time(self.since_ns)}{until}{reason}"


def format_time(time_ns: int) -> str:
    """Format a time to the second, such as `2026-05-01T07:00:00Z`."""
    return (rfc3339(time_ns // 1_000_000_000 * 1_000_000_000) or "").replace(".000", "")


class Interventions:
    """An immutable collection of the active overrides, by identity.

    `with_added` and `without` return modified copies.
    """

    def __init__(self, interventions: Iterable[Intervention] = ()) -> None:
        self._by_key: Final = {
            (intervention.tag, intervention.overrides_value): intervention for intervention in interventions
        }

    def __len__(self) -> int:
        return len(self._by_key)

    def all(self) -> tuple[Intervention, ...]:
        """Return all overrides in order of creation."""
        return tuple(self._by_key.values())

    def for_tag(self, tag: str) -> tuple[Intervention, ...]:
        """Return a tag's overrides: that of its value, that of its control, or both."""
        return tuple(
            intervention
            for key in ((tag, True), (tag, False))
            if (intervention := self._by_key.get(key)) is not None
        )

    def with_added(self, new: Intervention) -> Interventions:
        """Return a copy with `new` added, replacing the tag's override of the same category."""
        return Interventions([*self.without([*self.replaced_by(new)]).all(), new])

    def replaced_by(self, new: Intervention) -> tuple[Intervention, ...]:
        """Return the overrides that `new` would replace."""
        return tuple(
            intervention
            for intervention in self.for_tag(new.tag)
            if intervention.overrides_value is new.overrides_value
        )

    def without(self, removed: Iterable[Intervention]) -> Interventions:
        """Return a copy without the given overrides."""
        left_out = {(intervention.tag, intervention.overrides_value) for intervention in removed}
        return Interventions(
            intervention for key, intervention in self._by_key.items() if key not in left_out
        )


class InterventionFile:
    """The file that stores the active overrides. Every method blocks."""

    def __init__(self, filesystem: FileSystem, directory: Path) -> None:
        self._file = AtomicFile(filesystem, directory / FILE)

    def read(self) -> Interventions:
        """Return the stored overrides.

        Raises `StorageError` if they cannot be read and are therefore unknown.
        """
        return Interventions(self._file.read_json(list[Intervention], default=[]))

    def write(self, interventions: Interventions) -> None:
        """Store the overrides atomically and durably. Raises `StorageError`."""
        self._file.write(msgspec.json.encode(interventions.all()))


def is_substitutable(value: Value) -> bool:
    """Return whether a value can be substituted. Bytes cannot, because they have no text form."""
    return isinstance(value, bool | int | float | str)
