"""What a new view begins with: computed by its primary, and again by every backup (section 4.4).

Pre-prepares and prepares bear codes that prove nothing to others, so which request a slot keeps follows from
what many members say: the conditions A1, A2 and B of the version of 2002 ("Practical Byzantine Fault
Tolerance and Proactive Recovery"), with a quorum where that says 2f + 1.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from gateway.cluster.consensus.pbft.messages import NULL, Checkpoint, Claim, ViewChange


class Beginning(msgspec.Struct, frozen=True):
    """The newest stable checkpoint, its proof, and a digest for each slot above it."""

    stable: int
    proof: tuple[Checkpoint, ...]
    chosen: tuple[bytes, ...]


def is_sound(change: ViewChange, window: int) -> bool:
    """Whether a correct member could say it, signatures and proof apart."""
    slots = [claim.slot for claim in change.prepared]
    return len(set(slots)) == len(slots) and all(
        change.stable < claim.slot <= change.stable + window and 0 <= claim.view < change.view
        for claim in (*change.prepared, *change.seen)
    )


def first_of(changes: Sequence[ViewChange]) -> int:
    """The slot that a new view chooses for first: the one behind the newest stable checkpoint."""
    return 1 + max(change.stable for change in changes)


def begin(changes: Sequence[ViewChange], *, quorum: int, faults: int) -> Beginning | None:
    """None where more members must be heard first: all honest ones are always enough."""
    newest = max(changes, key=lambda change: change.stable)
    claimed = [claim.slot for change in changes for claim in change.prepared]
    chosen: list[bytes] = []
    for slot in range(newest.stable + 1, max(claimed, default=0) + 1):
        digest = choose(slot, changes, quorum=quorum, faults=faults)
        if digest is None:
            return None
        chosen.append(digest)
    return Beginning(newest.stable, newest.proof, tuple(chosen))


def choose(slot: int, changes: Sequence[ViewChange], *, quorum: int, faults: int) -> bytes | None:
    """What may have been decided in the slot; the null request where nothing was."""
    prepared = [_claim(change, slot) for change in changes]
    for claim in sorted({claim for claim in prepared if claim is not None}, reverse=True):
        nobody_newer = sum(other is None or _allows(claim, other) for other in prepared) >= quorum  # A1
        vouching = sum(
            any(
                seen.slot == slot and seen.digest == claim.digest and seen.view >= claim.view
                for seen in change.seen
            )
            for change in changes
        )
        if nobody_newer and vouching > faults:  # A2: one of them is honest
            return claim.digest
    return NULL if prepared.count(None) >= quorum else None  # B


def _allows(claim: Claim, other: Claim) -> bool:
    """Whether what `other` says leaves room for `claim` having been decided last."""
    return other.view < claim.view or (other.view, other.digest) == (claim.view, claim.digest)


def _claim(change: ViewChange, slot: int) -> Claim | None:
    return next((claim for claim in change.prepared if claim.slot == slot), None)
