"""The PBFT message log (section 4.2): proposals and votes for each slot between the watermarks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

import msgspec

from gateway.cluster.consensus.pbft.messages import NULL, Claim
from gateway.cluster.consensus.strategy import NodeId

SEEN_MAX: Final = 16  # digests kept per slot; each additional one implies a view whose primary failed


class Slot(msgspec.Struct):
    """The proposals and votes for one sequence number."""

    number: int
    view: int = -1  # view of the newest pre-prepare
    digest: bytes = b""  # digest proposed by the newest pre-prepare
    is_taken: bool = False  # this member has the batch and has accepted the pre-prepare
    batches: dict[bytes, bytes] = msgspec.field(default_factory=lambda: {NULL: b""})  # by digest
    # the paper's Q: digest → newest view that proposed it
    seen: dict[bytes, int] = msgspec.field(default_factory=dict)
    prepared: Claim | None = None  # the paper's P: the newest prepared claim
    prepares: dict[NodeId, bytes] = msgspec.field(default_factory=dict)  # prepare votes in the current view
    commits: dict[NodeId, Claim] = msgspec.field(default_factory=dict)  # each member's newest commit vote

    done: dict[NodeId, bytes] = msgspec.field(default_factory=dict)  # digest that each member executed

    def propose(self, view: int, digest: bytes) -> None:
        """Record that the primary of `view` proposes `digest` for this slot."""
        self.view, self.digest, self.is_taken = view, digest, False

    def accept(self) -> None:
        """Accept the current proposal."""
        self.is_taken = True
        self.seen[self.digest] = self.view
        while len(self.seen) > SEEN_MAX:
            oldest = min(self.seen, key=lambda digest: self.seen[digest])
            del self.seen[oldest]
            if oldest != NULL:
                self.batches.pop(oldest, None)

    def is_prepared(self, primary: NodeId, quorum: int) -> bool:
        """Return whether the pre-prepare and the matching prepares of distinct backups form a quorum."""
        agreed = sum(digest == self.digest and member != primary for member, digest in self.prepares.items())
        return self.is_taken and agreed >= quorum - 1

    def decided_digest(self, quorum: int, max_faulty: int) -> bytes | None:
        """Return the decided digest, or None.

        A digest is decided if a quorum committed it in one view, so that f + 1 honest members have it
        prepared, or if f + 1 members executed it.
        """
        if len(self.commits) >= quorum:
            (claim, count), *_ = Counter(self.commits.values()).most_common(1)
            if count >= quorum:
                return claim.digest
        if len(self.done) > max_faulty:
            (digest, count), *_ = Counter(self.done.values()).most_common(1)
            if count > max_faulty:
                return digest
        return None


class Slots:
    """The slots between the low watermark `stable` and the high watermark `stable + window` (section 4.3)."""

    def __init__(self, window: int) -> None:
        self.stable = 0
        self.last = 0  # highest slot with a proposal
        self._window: Final = window
        self._slots: dict[int, Slot] = {}

    def is_within(self, number: int) -> bool:
        """Return whether `number` is between the watermarks.

        This stops a faulty primary from exhausting the numbers.
        """
        return self.stable < number <= self.stable + self._window

    def get(self, number: int) -> Slot | None:
        """Return the slot, or None if no message has referred to it."""
        return self._slots.get(number)

    def at(self, number: int) -> Slot:
        """Return the slot, creating it if necessary. `number` must be between the watermarks."""
        slot = self._slots.get(number)
        if slot is None:
            slot = self._slots[number] = Slot(number)
        return slot

    def above(self, number: int) -> Iterator[Slot]:
        """Iterate over the slots above `number` in order."""
        return (self._slots[key] for key in sorted(self._slots) if key > number)

    def discard(self, stable: int) -> None:
        """Discard the slots up to the new stable checkpoint (section 4.3)."""
        self.stable = stable
        self.last = max(self.last, stable)
        for number in [number for number in self._slots if number <= stable]:
            del self._slots[number]

    def clear(self) -> None:
        """Discard all slots. Proposals beyond the last slot of an era are void."""
        self._slots.clear()
        self.last = self.stable

    def prepared_set(self) -> tuple[Claim, ...]:
        """Return the set P for a view-change message."""
        return tuple(slot.prepared for slot in self.above(self.stable) if slot.prepared is not None)

    def seen(self) -> tuple[Claim, ...]:
        """Return the set Q for a view-change message."""
        return tuple(
            Claim(slot.number, view, digest)
            for slot in self.above(self.stable)
            for digest, view in slot.seen.items()
        )

    @property
    def proposed_bytes(self) -> int:
        """Total size of the currently proposed batches, excluding those of abandoned views."""
        return sum(len(slot.batches.get(slot.digest, b"")) for slot in self._slots.values())

    @property
    def bytes(self) -> int:
        """Total size of all stored batches."""
        return sum(len(batch) for slot in self._slots.values() for batch in slot.batches.values())
