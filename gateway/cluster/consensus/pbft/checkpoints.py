"""Who has which state: signed digests, and the quorum of them that proves one (section 4.3)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from gateway.cluster.consensus.pbft import sizes
from gateway.cluster.consensus.pbft.keys import Keys, is_true
from gateway.cluster.consensus.pbft.messages import Checkpoint
from gateway.cluster.consensus.strategy import NodeId

KEPT: Final = 4  # of each member: a snapshot on its way may be of any of them


class Checkpoints:
    """The newest few of each member."""

    def __init__(self, members: Iterable[NodeId], quorum: int, keys: Keys, *, origin: int) -> None:
        """`origin`: the slot that the group began behind, which all know without a proof."""
        self._origin: Final = origin
        self._quorum: Final = quorum
        self._keys: Final = keys
        self._known: Final[dict[NodeId, dict[int, Checkpoint]]] = {member: {} for member in members}
        self._proofs: dict[int, tuple[Checkpoint, ...]] = {}  # the newest few, by slot

    def add(self, checkpoint: Checkpoint) -> bool:
        """Whether it is new and true. One of each member for each slot."""
        known = self._known.get(checkpoint.member)
        if known is None or checkpoint.slot in known:
            return False
        if len(known) >= KEPT and checkpoint.slot < min(known):
            return False
        if not is_true(checkpoint, checkpoint.member, self._keys):
            return False
        known[checkpoint.slot] = checkpoint
        while len(known) > KEPT:
            del known[min(known)]
        return True

    def learn(self, proof: tuple[Checkpoint, ...]) -> bool:
        """A whole proof of others: a faulty member may have told us another digest than them."""
        if not proof or proof[0].slot in self._proofs or not self.is_proof(proof[0].slot, proof):
            return False
        self._keep(proof)
        return True

    def _keep(self, proof: tuple[Checkpoint, ...]) -> None:
        self._proofs[proof[0].slot] = proof
        while len(self._proofs) > KEPT:
            del self._proofs[min(self._proofs)]

    def proof(self, slot: int) -> tuple[Checkpoint, ...]:
        """Of a quorum that has the same state there; empty where none is known."""
        if slot in self._proofs:
            return self._proofs[slot]
        found: dict[bytes, list[Checkpoint]] = {}
        for known in self._known.values():
            if (one := known.get(slot)) is not None:
                found.setdefault(one.digest, []).append(one)
        agreed = next((tuple(same) for same in found.values() if len(same) >= self._quorum), ())
        if agreed:
            self._keep(agreed)
        return agreed

    def vouched(self, slot: int) -> bytes | None:
        """The digest that f + 1 members have there: one of them is honest, so that it is true.

        A quorum is not asked for: it may need whoever wants that state.
        """
        if slot in self._proofs:
            return self._proofs[slot][0].digest
        digests = [known[slot].digest for known in self._known.values() if slot in known]
        faults = sizes.faults_of(len(self._known))
        return next((digest for digest in digests if digests.count(digest) > faults), None)

    def newest(self) -> int:
        """The last slot for which there is a proof; 0 for none."""
        return max(self._proofs, default=0)

    def reachable(self) -> int:
        """The last slot whose state f + 1 members have, so that an honest one can give it to us."""
        slots = sorted({slot for known in self._known.values() for slot in known}, reverse=True)
        vouched = next((slot for slot in slots if self.vouched(slot) is not None), 0)
        return max(vouched, self.newest())

    def of(self, member: NodeId, after: int) -> tuple[Checkpoint, ...]:
        """What he said of later slots."""
        return tuple(one for slot, one in self._known.get(member, {}).items() if slot > after)

    def is_proof(self, slot: int, proof: tuple[Checkpoint, ...]) -> bool:
        """Whether a stranger's proof holds; before the first checkpoint none is needed."""
        if slot == self._origin:
            return not proof
        members = {one.member for one in proof}
        return (
            self._quorum <= len(members) == len(proof)
            and members <= self._known.keys()
            and len({(one.slot, one.digest) for one in proof}) == 1
            and proof[0].slot == slot
            and all(self._is_known(one) or is_true(one, one.member, self._keys) for one in proof)
        )

    def _is_known(self, checkpoint: Checkpoint) -> bool:
        return self._known[checkpoint.member].get(checkpoint.slot) == checkpoint
