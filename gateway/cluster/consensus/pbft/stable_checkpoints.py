"""Which state a quorum has, and what is not needed for that any more (section 4.3)."""

from __future__ import annotations

from typing import Any, Final

from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.pbft.authenticator import Authenticator
from gateway.cluster.consensus.pbft.checkpoints import Checkpoints
from gateway.cluster.consensus.pbft.keys import Keys, signed
from gateway.cluster.consensus.pbft.messages import Checkpoint, Proof, Status
from gateway.cluster.consensus.pbft.slots import Slots
from gateway.cluster.consensus.strategy import Disposable, NodeId, WantsSnapshot


class StableCheckpoints:
    """The last stable checkpoint, and our own snapshots."""

    def __init__(
        self,
        member: NodeId,
        slots: Slots,
        checkpoints: Checkpoints,
        proof: tuple[Checkpoint, ...],
        ended: tuple[Checkpoint, ...],
        authenticator: Authenticator,
        agenda: Agenda[Any],
        keys: Keys,
    ) -> None:
        """`proof`: of the stable checkpoint that `slots` begin behind; `ended`: of the era before."""
        self.proof = proof
        self.ended: Final = ended
        self.kept = 0  # our newest durable snapshot
        self._member: Final = member
        self._slots: Final = slots
        self._checkpoints: Final = checkpoints
        self._authenticator: Final = authenticator
        self._agenda: Final = agenda
        self._keys: Final = keys
        self._disposed = 0
        self._sending: set[NodeId] = set()  # members that a snapshot is on its way to

    def keep(self, index: int, digest: bytes) -> None:
        """Our state after this slot is durable: others hear what it is."""
        self.kept = max(self.kept, index)
        own = signed(Checkpoint(index, digest, self._member), self._keys)
        self._checkpoints.add(own)
        self._authenticator.say(own)

    def settle(self, slot: int, executed: int) -> bool:
        """Whether a quorum has the same state there, and it is stable from now on.

        One that is ahead of what we `executed` waits for us a little.
        """
        proof = self._checkpoints.proof(slot)
        is_new = bool(proof) and self._slots.stable < slot <= executed
        if is_new:
            self.discard(slot, proof)
        self.dispose()
        return is_new

    def discard(self, stable: int, proof: tuple[Checkpoint, ...]) -> None:
        """What led to a stable checkpoint is not needed."""
        self._slots.discard(stable)
        self.proof = proof
        self._checkpoints.learn(proof)

    def dispose(self) -> None:
        """Nor is the log before it, once we have that state too."""
        upto = min(self._slots.stable, self.kept)
        if upto > self._disposed:
            self._disposed = upto
            self._agenda.events.append(Disposable(upto))

    def help_out(self, member: NodeId, after: int) -> None:
        """He is further behind than anybody's log reaches. `tell` has proven to him what is true."""
        if self.kept > after and member not in self._sending:
            self._sending.add(member)
            self._agenda.events.append(WantsSnapshot(member, after))

    def sent(self, member: NodeId) -> None:
        """That has ended."""
        self._sending.discard(member)

    def tell(self, member: NodeId, status: Status) -> None:
        """What he has not heard of: a proof, and our own newer checkpoints."""
        stable = self._slots.stable
        if status.stable < stable:
            self._authenticator.say(Proof(self.proof), member)
        if self.ended and status.stable < self.ended[0].slot:
            self._authenticator.say(Proof(self.ended), member)
        if own := self._checkpoints.of(self._member, max(status.stable, stable)):
            self._authenticator.say(Proof(own), member)
