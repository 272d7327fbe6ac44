"""What a member is given to work with, and what members say to each other beside their algorithm."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol, TypeAlias

import msgspec

from gateway.cluster.consensus.strategy import NodeId, Record
from gateway.cluster.log import GroupId
from gateway.cluster.parts import PART_BYTES, GotPart, Outline, WantParts
from gateway.cluster.snapshots import NewSnapshot
from gateway.cluster.wire.commands import Outcome


class SnapshotPolicy(msgspec.Struct, frozen=True, kw_only=True):
    """When a snapshot is taken, and how much log stays behind it for members that are a little behind."""

    entries_max: int = 50_000  # applied since the last snapshot …
    log_bytes_max: int = 32 << 20  # … or this much log: time for the next one
    entries_kept: int = 5_000
    part_bytes: int = PART_BYTES
    large_bytes: int = 32 << 20  # of a store from which `is_worthwhile` spaces its snapshots

    def is_worthwhile(self, *, store_bytes: int, applied_bytes: int) -> bool:
        """Return whether enough was applied since the last snapshot to write a store of this size again.

        At fixed intervals, the cost of snapshots for each write would grow with the store.
        """
        return 4 * applied_bytes >= store_bytes - self.large_bytes


class Forward(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """A request for the member that leads, as `Request` travels."""

    data: bytes


class Forwarded(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Its answer."""

    id: int
    answer: Outcome | None
    refusal: str = ""


class Join(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """A new member wants to take part, and has applied so much: first it learns, then it votes."""

    applied: int


OurMessage: TypeAlias = Forward | Forwarded | Join | Outline | WantParts | GotPart
"""What members say to each other beside their algorithm."""


class MemberIO(Protocol):
    """What a member does things with."""

    def post(self, to: NodeId, group: GroupId, message: Any) -> None:
        """Send, or lose."""
        ...

    def post_snapshot(self, to: NodeId, group: GroupId, *, term: int, ended: Callable[[bool], None]) -> None:
        """Send the newest snapshot, aside; `ended(is_taken)`."""
        ...

    def read_snapshot(self, group: GroupId, done: Callable[[bytes | None], None]) -> None:
        """The newest one, aside."""
        ...

    def save_snapshot(
        self, group: GroupId, make: Callable[[], bytes | NewSnapshot], saved: Callable[[], None]
    ) -> None:
        """Make it durable, aside, where `make()` gives its bytes: to hash a large store takes its time."""
        ...

    def read_log(
        self, group: GroupId, first: int, upto: int, bytes_max: int, done: Callable[[list[Record]], None]
    ) -> None:
        """`MemberLog.read`, aside."""
        ...

    def wake(self) -> None:
        """Call `pump` soon."""
        ...
