"""PBFT checkpoints: signed state digests, and the quorums of them that prove a state (section 4.3)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from gateway.cluster.consensus.pbft import sizes
from gateway.cluster.consensus.pbft.keys import Keys, has_valid_signature
from gateway.cluster.consensus.pbft.messages import Checkpoint
from gateway.cluster.consensus.strategy import NodeId

CHECKPOINTS_KEPT: Final = 4  # checkpoints kept per member; a snapshot in transit may match any of them


class Checkpoints:
    """The most recent checkpoints of each member, and the proofs built from them."""

    def __init__(self, members: Iterable[NodeId], quorum: int, keys: Keys, *, origin: int) -> None:
        """Initialise the store. `origin` is the slot after which the group started; it needs no proof."""
        self._origin: Final = origin
        self._quorum: Final = quorum
        self._keys: Final = keys
        self._by_member: Final[dict[NodeId, dict[int, Checkpoint]]] = {member: {} for member in members}
        self._proofs: dict[int, tuple[Checkpoint, ...]] = {}  # the most recent proofs, by slot

    def add(self, checkpoint: Checkpoint) -> bool:
        """Store `checkpoint` and return True if it is new and correctly signed.

        Each member gets one per slot.
        """
        by_slot = self._by_member.get(checkpoint.member)
        if by_slot is None or checkpoint.slot in by_slot:
            return False
        if len(by_slot) >= CHECKPOINTS_KEPT and checkpoint.slot < min(by_slot):
            return False
        if not has_valid_signature(checkpoint, checkpoint.member, self._keys):
            return False
        by_slot[checkpoint.slot] = checkpoint
        while len(by_slot) > CHECKPOINTS_KEPT:
            del by_slot[min(by_slot)]
        return True

    def add_proof(self, proof: tuple[Checkpoint, ...]) -> bool:
        """Store a complete proof from another member, and return whether it was new and valid.

        This is needed because a faulty member may have sent different digests to different members.
        """
        if not proof or proof[0].slot in self._proofs or not self.is_proof(proof[0].slot, proof):
            return False
        self._keep(proof)
        return True

    def _keep(self, proof: tuple[Checkpoint, ...]) -> None:
        self._proofs[proof[0].slot] = proof
        while len(self._proofs) > CHECKPOINTS_KEPT:
            del self._proofs[min(self._proofs)]

    def proof(self, slot: int) -> tuple[Checkpoint, ...]:
        """Return a quorum of matching checkpoints for `slot`, or an empty tuple if there is none."""
        if slot in self._proofs:
            return self._proofs[slot]
        by_digest: dict[bytes, list[Checkpoint]] = {}
        for by_slot in self._by_member.values():
            if (checkpoint := by_slot.get(slot)) is not None:
                by_digest.setdefault(checkpoint.digest, []).append(checkpoint)
        agreed = next((tuple(same) for same in by_digest.values() if len(same) >= self._quorum), ())
        if agreed:
            self._keep(agreed)
        return agreed

    def attested_digest(self, slot: int) -> bytes | None:
        """Return the digest that f + 1 members report for `slot`, or None. At least one of them is honest.

        A full quorum is not required, because it might have to include the member that is missing the state.
        """
        if slot in self._proofs:
            return self._proofs[slot][0].digest
        digests = [by_slot[slot].digest for by_slot in self._by_member.values() if slot in by_slot]
        max_faulty = sizes.max_faulty_of(len(self._by_member))
        return next((digest for digest in digests if digests.count(digest) > max_faulty), None)

    def newest(self) -> int:
        """Return the highest slot that has a proof, or 0."""
        return max(self._proofs, default=0)

    def reachable(self) -> int:
        """Return the highest slot whose state f + 1 members have, so that an honest member can supply it."""
        slots = sorted({slot for by_slot in self._by_member.values() for slot in by_slot}, reverse=True)
        vouched = next((slot for slot in slots if self.attested_digest(slot) is not None), 0)
        return max(vouched, self.newest())

    def for_member(self, member: NodeId, after: int) -> tuple[Checkpoint, ...]:
        """Return the checkpoints of `member` for the slots after `after`."""
        return tuple(
            checkpoint for slot, checkpoint in self._by_member.get(member, {}).items() if slot > after
        )

    def is_proof(self, slot: int, proof: tuple[Checkpoint, ...]) -> bool:
        """Return whether an untrusted `proof` is valid for `slot`. The origin slot needs no proof."""
        if slot == self._origin:
            return not proof
        members = {checkpoint.member for checkpoint in proof}
        return (
            self._quorum <= len(members) == len(proof)
            and members <= self._by_member.keys()
            and len({(checkpoint.slot, checkpoint.digest) for checkpoint in proof}) == 1
            and proof[0].slot == slot
            and all(
                self._is_known(checkpoint) or has_valid_signature(checkpoint, checkpoint.member, self._keys)
                for checkpoint in proof
            )
        )

    def _is_known(self, checkpoint: Checkpoint) -> bool:
        return self._by_member[checkpoint.member].get(checkpoint.slot) == checkpoint
