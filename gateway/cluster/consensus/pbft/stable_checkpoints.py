"""Stable checkpoints and garbage collection of the log (section 4.3)."""

from __future__ import annotations

from typing import Any, Final

from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.pbft.authenticator import Authenticator
from gateway.cluster.consensus.pbft.checkpoints import Checkpoints
from gateway.cluster.consensus.pbft.keys import Keys, sign_message
from gateway.cluster.consensus.pbft.messages import Checkpoint, Proof, Status
from gateway.cluster.consensus.pbft.slots import Slots
from gateway.cluster.consensus.strategy import Compactable, NodeId, WantsSnapshot


class StableCheckpoints:
    """Tracks the last stable checkpoint and this member's snapshots."""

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
        """Initialise the tracker.

        `proof` is for the stable checkpoint that precedes `slots`. `ended` is the proof of the previous era's
        final state.
        """
        self.proof = proof
        self.ended: Final = ended
        self.snapshot_index = 0  # index of this member's newest durable snapshot
        self._member: Final = member
        self._slots: Final = slots
        self._checkpoints: Final = checkpoints
        self._authenticator: Final = authenticator
        self._agenda: Final = agenda
        self._keys: Final = keys
        self._disposed = 0
        self._sending: set[NodeId] = set()  # members to which a snapshot is being sent

    def add_local_checkpoint(self, index: int, digest: bytes) -> None:
        """Record that the state after slot `index` is durable, and broadcast a signed checkpoint."""
        self.snapshot_index = max(self.snapshot_index, index)
        checkpoint = sign_message(Checkpoint(index, digest, self._member), self._keys)
        self._checkpoints.add(checkpoint)
        self._authenticator.send(checkpoint)

    def try_stabilise(self, slot: int, executed: int) -> bool:
        """Make the checkpoint at `slot` stable if it has a proof, and return whether it became stable.

        A checkpoint ahead of `executed` is deferred to give this member time to catch up.
        """
        proof = self._checkpoints.proof(slot)
        is_new = bool(proof) and self._slots.stable < slot <= executed
        if is_new:
            self.discard(slot, proof)
        self.dispose()
        return is_new

    def discard(self, stable: int, proof: tuple[Checkpoint, ...]) -> None:
        """Advance the stable checkpoint and discard the slots up to it."""
        self._slots.discard(stable)
        self.proof = proof
        self._checkpoints.add_proof(proof)

    def dispose(self) -> None:
        """Release the log up to the stable checkpoint, as far as a local snapshot covers it."""
        upto = min(self._slots.stable, self.snapshot_index)
        if upto > self._disposed:
            self._disposed = upto
            self._agenda.events.append(Compactable(upto))

    def send_snapshot(self, member: NodeId, after: int) -> None:
        """Send a snapshot to a member that has fallen behind the logs.

        `send_missing_proofs` has already sent it the proof.
        """
        if self.snapshot_index > after and member not in self._sending:
            self._sending.add(member)
            self._agenda.events.append(WantsSnapshot(member, after))

    def snapshot_sent(self, member: NodeId) -> None:
        """Record that the snapshot transfer to `member` has ended."""
        self._sending.discard(member)

    def send_missing_proofs(self, member: NodeId, status: Status) -> None:
        """Send `member` the proofs and the newer local checkpoints that its `status` shows it lacks."""
        stable = self._slots.stable
        if status.stable < stable:
            self._authenticator.send(Proof(self.proof), member)
        if self.ended and status.stable < self.ended[0].slot:
            self._authenticator.send(Proof(self.ended), member)
        if newer := self._checkpoints.for_member(self._member, max(status.stable, stable)):
            self._authenticator.send(Proof(newer), member)
