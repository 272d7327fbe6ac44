"""The message log of section 4.2: what was proposed and who agreed, slot by slot between the watermarks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

import msgspec

from gateway.cluster.consensus.pbft.messages import NULL, Claim
from gateway.cluster.consensus.strategy import NodeId

SEEN_MAX: Final = 16  # digests remembered of one slot: each took a view whose primary failed


class Slot(msgspec.Struct):
    """One sequence number."""

    number: int
    view: int = -1  # of the newest pre-prepare …
    digest: bytes = b""  # … and what it proposed
    is_taken: bool = False  # we have the batch too, and said so
    batches: dict[bytes, bytes] = msgspec.field(default_factory=lambda: {NULL: b""})  # by digest
    seen: dict[bytes, int] = msgspec.field(default_factory=dict)  # digest → newest view that proposed it: Q
    prepared: Claim | None = None  # the newest: P
    prepares: dict[NodeId, bytes] = msgspec.field(default_factory=dict)  # digests, in the present view
    commits: dict[NodeId, Claim] = msgspec.field(default_factory=dict)  # each member's newest

    done: dict[NodeId, bytes] = msgspec.field(default_factory=dict)  # digests that members carried out

    def propose(self, view: int, digest: bytes) -> None:
        """It is what the primary of that view wants here."""
        self.view, self.digest, self.is_taken = view, digest, False

    def take(self) -> None:
        """We vouch for that."""
        self.is_taken = True
        self.seen[self.digest] = self.view
        while len(self.seen) > SEEN_MAX:
            oldest = min(self.seen, key=lambda digest: self.seen[digest])
            del self.seen[oldest]
            if oldest != NULL:
                self.batches.pop(oldest, None)

    def is_prepared(self, primary: NodeId, quorum: int) -> bool:
        """The pre-prepare and matching prepares of so many different backups that all are a quorum."""
        agreed = sum(digest == self.digest and member != primary for member, digest in self.prepares.items())
        return self.is_taken and agreed >= quorum - 1

    def decided(self, quorum: int, faults: int) -> bytes | None:
        """What a quorum committed in one view: f + 1 honest members have it prepared.

        Or what f + 1 members carried out.
        """
        if len(self.commits) >= quorum:
            (claim, count), *_ = Counter(self.commits.values()).most_common(1)
            if count >= quorum:
                return claim.digest
        if len(self.done) > faults:
            (digest, count), *_ = Counter(self.done.values()).most_common(1)
            if count > faults:
                return digest
        return None


class Slots:
    """Those above `stable`, the low watermark, up to `window` further: the high one (section 4.3)."""

    def __init__(self, window: int) -> None:
        self.stable = 0
        self.last = 0  # the highest with a proposal
        self._window: Final = window
        self._slots: dict[int, Slot] = {}

    def is_within(self, number: int) -> bool:
        """Whether messages about it are taken: a faulty primary must not use up all numbers."""
        return self.stable < number <= self.stable + self._window

    def get(self, number: int) -> Slot | None:
        """None where nothing was ever said about it."""
        return self._slots.get(number)

    def at(self, number: int) -> Slot:
        """For one that is within the watermarks."""
        slot = self._slots.get(number)
        if slot is None:
            slot = self._slots[number] = Slot(number)
        return slot

    def above(self, number: int) -> Iterator[Slot]:
        """In order."""
        return (self._slots[one] for one in sorted(self._slots) if one > number)

    def discard(self, stable: int) -> None:
        """A checkpoint is stable: what led to it is not needed (section 4.3)."""
        self.stable = stable
        self.last = max(self.last, stable)
        for number in [number for number in self._slots if number <= stable]:
            del self._slots[number]

    def void(self) -> None:
        """What an era had above its last slot counts nowhere."""
        self._slots.clear()
        self.last = self.stable

    def prepared(self) -> tuple[Claim, ...]:
        """P of a view-change."""
        return tuple(slot.prepared for slot in self.above(self.stable) if slot.prepared is not None)

    def seen(self) -> tuple[Claim, ...]:
        """Q of a view-change."""
        return tuple(
            Claim(slot.number, view, digest)
            for slot in self.above(self.stable)
            for digest, view in slot.seen.items()
        )

    @property
    def proposed_bytes(self) -> int:
        """Of the batches that the newest proposals are: others were given up with their view."""
        return sum(len(slot.batches.get(slot.digest, b"")) for slot in self._slots.values())

    @property
    def bytes(self) -> int:
        """Of all batches."""
        return sum(len(batch) for slot in self._slots.values() for batch in slot.batches.values())
