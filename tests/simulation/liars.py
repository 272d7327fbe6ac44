"""Byzantine members, which run the real protocol but alter, withhold or forge outgoing messages.

They can only use what a member has: its own keys and the messages that it has sent or received.
"""

from __future__ import annotations

import hashlib
import random
from collections.abc import Iterator
from typing import Any

import msgspec

from gateway.cluster.consensus.pbft.keys import sign_message
from gateway.cluster.consensus.pbft.messages import (
    DECODER,
    ENCODER,
    NULL,
    Batch,
    Checkpoint,
    Claim,
    Commit,
    Done,
    GotBatch,
    MembershipVote,
    Message,
    NewView,
    Prepare,
    PrePrepare,
    Request,
    Sealed,
    Status,
    ViewChange,
    decode_batch,
    digest_of,
)
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.server.parts import GotPart, Outline
from gateway.cluster.wire.commands import Put, encode_request
from gateway.cluster.wire.commands import Request as Wanted

REMEMBERED = 200


class ToyKeys:
    """Fast, insecure implementation of `Keys`.

    `made` records each signed text by signer, so that invariant checks need not trust the members.
    """

    made: dict[int, set[bytes]]

    def __init__(self, owner: int, made: dict[int, set[bytes]]) -> None:
        self.owner, self.made = owner, made

    def code(self, to: NodeId, body: bytes) -> bytes:
        return self._hash(self._secret(self.owner, to), bytes((self.owner, to)), body)

    def is_code(self, sender: NodeId, body: bytes, code: bytes) -> bool:
        return code == self._hash(self._secret(sender, self.owner), bytes((sender, self.owner)), body)

    def sign(self, body: bytes) -> bytes:
        self.made.setdefault(self.owner, set()).add(body)
        return self._hash(b"own %d" % self.owner, body)

    def is_signature(self, signer: int, body: bytes, signature: bytes) -> bool:
        return signature == self._hash(b"own %d" % signer, body)

    def forge(self, sender: NodeId, to: NodeId, body: bytes) -> bytes:
        """Try to forge another member's authentication code with our own key."""
        return self._hash(self._secret(self.owner, to), bytes((sender, to)), body)

    @staticmethod
    def _secret(node: NodeId, other: NodeId) -> bytes:
        return b"between %d and %d" % (min(node, other), max(node, other))

    @staticmethod
    def _hash(*parts: bytes) -> bytes:
        return hashlib.sha256(b"|".join(parts)).digest()[:8]


class Liar:
    """A Byzantine member. Its behaviour changes only occasionally, so that each kind persists for a while."""

    def __init__(
        self, node: NodeId, others: tuple[NodeId, ...], keys: ToyKeys, chance: random.Random
    ) -> None:
        self.node, self.others, self.keys, self.chance = node, others, keys, chance
        self.lie_counts: dict[str, int] = {}  # lies of each kind
        self._twins: dict[
            tuple[int, int], tuple[bytes, frozenset[NodeId]]
        ] = {}  # (view, slot) → other digest
        self._heard: list[tuple[NodeId, Sealed]] = []
        self._asked: list[Request] = []
        self._batches: dict[bytes, bytes] = {}
        self._mood = 0

    def on_message(self, sender: NodeId, message: Any) -> None:
        """Record some received messages for later replay."""
        if isinstance(message, Sealed) and self.chance.random() < 0.2:
            self._heard = [*self._heard[-REMEMBERED:], (sender, message)]

    def speak(self, to: NodeId, message: Sealed) -> Iterator[tuple[NodeId, Sealed]]:
        """Yield the (claimed sender, message) pairs to send to `to` instead of `message`."""
        chance = self.chance
        if chance.random() < 0.01:
            self._mood = chance.randrange(4)
        if self._mood == 1 and chance.random() < 0.5:
            self._count_lie("withholds")
            return
        if self._heard and chance.random() < 0.05:
            self._count_lie("replays")
            yield chance.choice(self._heard)
        decoded = DECODER.decode(message.body)
        for lie in self._twist(to, decoded) if self._mood else (decoded,):
            yield self.node, self._seal(to, lie)
        if chance.random() < 0.05:
            self._count_lie("forges")
            other = chance.choice([node for node in self.others if node != to])
            body = ENCODER.encode(self._forge(decoded))
            yield other, Sealed(body, self.keys.forge(other, to, body))

    def _seal(self, to: NodeId, message: Message) -> Sealed:
        body = ENCODER.encode(message)
        return Sealed(body, self.keys.code(to, body))

    def _count_lie(self, kind: str) -> None:
        self.lie_counts[kind] = self.lie_counts.get(kind, 0) + 1

    def _forge(self, like: Message) -> Message:
        """Return a message that would help the liar if it were attributed to another member."""
        if isinstance(like, Prepare | Commit | PrePrepare) and (
            twin := self._twins.get((like.view, like.slot))
        ):
            kind = self.chance.choice((Prepare, Commit))
            return kind(like.view, like.slot, twin[0])
        return like

    def _twist(self, to: NodeId, message: Message) -> tuple[Message, ...]:
        if isinstance(message, Request) and message.client == self.node and self.chance.random() < 0.2:
            self._count_lie("would have others removed")
            opinions = tuple(MembershipVote(other, self.chance.random() < 0.2) for other in self.others)
            return (sign_message(msgspec.structs.replace(message, opinions=opinions), self.keys),)
        if isinstance(message, PrePrepare):
            proposal = self._equivocate(to, message)
            if self.chance.random() < 0.05:
                self._count_lie("jumps")
                return (msgspec.structs.replace(proposal, slot=proposal.slot + 1000), proposal)
            # as if it were one more backup
            return (proposal, Prepare(proposal.view, proposal.slot, proposal.digest))
        if isinstance(message, Prepare | Commit):
            return (self._vote(to, message),)
        if isinstance(message, ViewChange):
            return (self._misreport_prepared(message),)
        if isinstance(message, NewView):
            return (self._misbegin(message),)
        if isinstance(message, Checkpoint) and self.chance.random() < 0.5:
            self._count_lie("another state")
            return (sign_message(msgspec.structs.replace(message, digest=digest_of(b"lie")), self.keys),)
        if isinstance(message, Done) and self.chance.random() < 0.5:
            self._count_lie("did something else")
            return (Done(message.slot, self.chance.choice((NULL, *self._batches))),)
        if isinstance(message, GotBatch):
            return (GotBatch(message.slot, message.batch[:-1]),)
        if isinstance(message, Status) and self.chance.random() < 0.5:
            return (Status(message.view + 1, self.chance.random() < 0.5, message.stable, 0),)
        return (message,)

    def _equivocate(self, to: NodeId, message: PrePrepare) -> PrePrepare:
        """Send a different, well-formed batch to some of the members."""
        key = (message.view, message.slot)
        if key not in self._twins:
            batch = decode_batch(message.batch)
            requests = batch.requests[::-1] if len(batch.requests) > 1 else ()
            if self.chance.random() < 0.3:
                requests = (*requests, self._impersonate())
            if self._asked and self.chance.random() < 0.3:
                self._count_lie("asks again")
                requests = (*requests, self.chance.choice(self._asked))
            self._asked = [*self._asked[-REMEMBERED:], *batch.requests]
            twin = ENCODER.encode(Batch(batch.time_ms + 1, requests))
            size = self.chance.randrange(1, len(self.others) + 1)
            recipients = frozenset(self.chance.sample(self.others, size))
            self._twins[key] = (digest_of(twin), recipients)
            self._batches[digest_of(twin)] = twin
        digest, recipients = self._twins[key]
        if to not in recipients:
            return message
        self._count_lie("equivocates")
        return PrePrepare(message.view, message.slot, digest, self._batches[digest])

    def _impersonate(self) -> Request:
        """Forge a request from another member."""
        victim = self.chance.choice(self.others)
        command = encode_request(Wanted(0, Put(b"1/a", b"forged")))
        self._count_lie("impersonates")
        forged = sign_message(Request(victim, self.chance.randrange(1 << 40), (command,)), self.keys)
        self.keys.made[self.node].discard(ENCODER.encode(msgspec.structs.replace(forged, signature=b"")))
        return forged

    def _vote(self, to: NodeId, message: Prepare | Commit) -> Prepare | Commit:
        """Vote for the batch that the recipient was sent."""
        twin = self._twins.get((message.view, message.slot))
        if twin is not None and to in twin[1]:
            return msgspec.structs.replace(message, digest=twin[0])
        if self.chance.random() < 0.1:
            self._count_lie("votes for nothing")
            return msgspec.structs.replace(message, digest=self.chance.choice((NULL, digest_of(b"lie"))))
        return message

    def _misreport_prepared(self, message: ViewChange) -> ViewChange:
        """Claim that nothing was prepared, or that another batch was prepared later."""
        self._count_lie("lies in a view-change")
        if self.chance.random() < 0.5:
            return sign_message(msgspec.structs.replace(message, prepared=(), seen=()), self.keys)
        claims = []
        for claim in message.prepared:
            twin = self._twins.get((claim.view, claim.slot), (NULL, frozenset()))
            claims.append(Claim(claim.slot, message.view - 1, twin[0]))
        lie = msgspec.structs.replace(message, prepared=tuple(claims), seen=tuple(claims))
        return sign_message(lie, self.keys)

    def _misbegin(self, message: NewView) -> NewView:
        """Return a new-view message that omits the decided batches."""
        self._count_lie("lies in a new-view")
        chosen = tuple(NULL for _ in message.chosen)
        return sign_message(msgspec.structs.replace(message, chosen=chosen), self.keys)

    def falsify(self, message: Outline | GotPart) -> Outline | GotPart:
        """Falsify the outline or a part of a state transfer."""
        if self.chance.random() < 0.5:
            return message
        self._count_lie("lies about the state")
        if isinstance(message, Outline):
            return Outline(message.index, (*message.digests[:-1], digest_of(b"lie")))
        return GotPart(message.index, message.number, message.data[::-1])
