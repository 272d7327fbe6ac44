"""Honest PBFT members in any order of events, and one that lies with all he has.

He proposes what was carried out long ago, tells each something else, and puts proofs together from what
others truly signed and what he made up. He can sign for himself only.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable
from typing import Any, Final

import msgspec

from gateway.cluster.consensus.pbft import changes, sizes
from gateway.cluster.consensus.pbft.keys import signed
from gateway.cluster.consensus.pbft.messages import (
    DECODER,
    NULL,
    Checkpoint,
    Claim,
    Commit,
    Done,
    Message,
    NewView,
    Prepare,
    PrePrepare,
    Proof,
    Request,
    Sealed,
    ViewChange,
    decode_batch,
    digest_of,
)
from gateway.cluster.consensus.strategy import NodeId
from tests.cluster.consensus.council import Council

LIE: Final = digest_of(b"a state that never was")
CALM_ROUNDS: Final = 300


class LiarSchedule(Council):
    """`run` it; whatever must never be raises `Broken`."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.liar: NodeId = self.chance.randrange(1, 5)
        super().__init__(puppets=(self.liar,))
        self.laws.name = f"schedule with a liar {seed}"
        self.past: deque[tuple[NodeId, NodeId, Sealed]] = deque(maxlen=400)
        self.votes: deque[Claim] = deque(maxlen=12)  # places that were spoken of lately
        self.requests: list[Request] = []  # that the liar has seen
        self.signed: dict[int, dict[NodeId, Checkpoint]] = {}  # checkpoints of the honest, by slot
        self.left: dict[int, dict[NodeId, ViewChange]] = {}  # their view-changes, by view
        self.count = 0
        self.deaf: NodeId = 0  # hears nothing for a while: the others need the liar, who helps them

    def _tell(self, sender: str, to: NodeId, message: Sealed, how: str) -> None:
        """No story is written."""

    # The network

    def bring(self) -> None:
        """Mostly in order."""
        places = [place for place, (_, to, _) in enumerate(self.waiting) if to != self.deaf]
        if places:
            late = self.chance.random() < 0.2
            sender, to, message = self.waiting.pop(self.chance.choice(places) if late else places[0])
            self.past.append((sender, to, message))
            self.arrive(sender, to, message)

    def arrive(self, sender: NodeId, to: NodeId, message: Sealed) -> None:
        if to == self.liar:
            self.hear(sender, DECODER.decode(message.body))
        else:
            self.cores[to].step(sender, message, self.now_ns)
            self.pump()
            self.look(to)

    def look(self, node: NodeId) -> None:
        """No honest member has that state, and none may be told that one has."""
        for slot in self.signed:
            later = slot + self.settings.interval
            if self.cores[node].is_vouched(slot, LIE) or self.cores[node].is_vouched(
                later, b"state %d" % slot
            ):
                raise self.laws.broken(f"member {node} would take a state after slot {slot} that nobody has")

    def repeat(self) -> None:
        if self.past:
            self.arrive(*self.chance.choice(self.past))

    def lose_one(self) -> None:
        if self.waiting:
            del self.waiting[self.chance.randrange(len(self.waiting))]

    # The honest

    def honest(self) -> NodeId:
        return self.chance.choice(sorted(self.cores))

    def want(self) -> None:
        self.count += 1
        self.ask(self.honest(), b"%d" % self.count)

    def deafen(self) -> None:
        """Somebody, or nobody any more."""
        self.deaf = 0 if self.deaf else self.honest()
        self.waiting = [one for one in self.waiting if one[1] != self.deaf]

    def restart(self) -> None:
        self.start(self.honest())

    def lose_power(self) -> None:
        """In the middle of something."""
        node = self.honest()
        self.is_writing = False
        self.count += 1
        self.ask(node, b"%d" % self.count)
        for _ in range(self.chance.randrange(4)):
            mine = [one for one in self.waiting if one[1] == node]
            if mine:
                self.waiting.remove(mine[0])
                self.arrive(*mine[0])
        mine = [one for one in self.past if one[1] == node][-12:]
        for one in mine:  # somebody asks again
            self.arrive(*one)
        self.is_writing = True
        self.start(node)

    def wait(self) -> None:
        self.pass_time(self.chance.choice((50, 100, 100, 1500)))

    # The liar

    def hear(self, sender: NodeId, message: Message) -> None:
        """Anything may be of use."""
        if isinstance(message, PrePrepare):
            self.requests += decode_batch(message.batch).requests
        if isinstance(message, PrePrepare | Prepare | Commit):
            self.votes.append(Claim(message.slot, message.view, message.digest))
            if self.deaf and self.chance.random() < 0.9:
                kind = Prepare if isinstance(message, PrePrepare) else Commit
                self.lie(kind(message.view, message.slot, message.digest), *(set(self.cores) - {self.deaf}))
        elif isinstance(message, Request):
            self.requests.append(message)
        elif isinstance(message, Checkpoint):
            self.signed.setdefault(message.slot, {})[sender] = message
            if self.deaf:
                self.lie(Proof(self.proof_of(message.slot)), self.deaf)
        elif isinstance(message, Proof):
            for one in message.checkpoints:
                self.signed.setdefault(one.slot, {})[one.member] = one
        elif isinstance(message, ViewChange):
            self.left.setdefault(message.view, {})[sender] = message

    def lie(self, message: Message, *to: NodeId) -> None:
        for node in to or tuple(self.cores):
            self.say(self.liar, node, message)
            self.look(node)

    def propose(self) -> None:
        """What is asked for now, and what was done long ago; to some something else."""
        told = self.cores[self.honest()].audit()
        if told.leader != self.liar:
            return
        self.count += 1
        fresh = self.request(b"%d" % self.count, timestamp=self.count)
        old = self.chance.sample(self.requests, min(len(self.requests), self.chance.randrange(3)))
        for wanted in ([fresh, *old], old) if self.chance.random() < 0.3 else ([fresh, *old],):
            batch = self.batch(*wanted)
            some = self.chance.sample(sorted(self.cores), self.chance.randrange(1, 4))
            slot = told.last + self.chance.choice((1, 1, 1, 0, 2))
            self.lie(PrePrepare(told.term, max(1, slot), digest_of(batch), batch), *some)
        self.requests.append(fresh)

    def vote(self) -> None:
        """For what he likes, with some."""
        if self.votes:
            slot, view, digest = msgspec.structs.astuple(self.chance.choice(self.votes))
            digest = self.chance.choice((digest, digest, digest, NULL, LIE))
            kind = self.chance.choice((Prepare, Commit, Commit))
            told: Any = Done(slot, digest) if self.chance.random() < 0.2 else kind(view, slot, digest)
            self.lie(told, *self.chance.sample(sorted(self.cores), self.chance.randrange(1, 4)))

    def proof_of(self, slot: int) -> tuple[Checkpoint, ...]:
        """True parts, and a false one."""
        own = signed(Checkpoint(slot, LIE, self.liar), self.keys[self.liar])
        others = [one for known in self.signed.values() for one in known.values()]
        same = list(self.signed.get(slot, {}).values())
        moved = Checkpoint(slot + self.settings.interval, b"state %d" % slot, self.liar)
        later = signed(moved, self.keys[self.liar])
        parts = self.chance.choice(
            ([own, *same], [later, *same], [*same, own], [own, own, *same], [own, *others], [own] * 3)
        )
        return tuple(parts[: self.chance.choice((3, 3, 4))])

    def prove(self) -> None:
        if self.signed:
            self.lie(Proof(self.proof_of(self.chance.choice(sorted(self.signed)[-3:]))))

    def leave(self) -> ViewChange:
        """A view-change with claims of his own."""
        told = self.cores[self.honest()].audit()
        view = told.term + self.chance.choice((0, 1, 1))
        stable = self.chance.choice([0, *sorted(self.signed)[-2:]])
        proof = self.proof_of(stable) if stable else ()
        claims = tuple(
            {
                slot: Claim(slot, max(0, view - 1), self.chance.choice((digest, LIE, NULL)))
                for slot, _, digest in map(msgspec.structs.astuple, self.votes)
                if slot > stable
            }.values()
        )
        prepared = claims if self.chance.random() < 0.6 else ()
        change = ViewChange(view, self.liar, stable, proof, prepared, prepared)
        return signed(change, self.keys[self.liar])

    def leave_view(self) -> None:
        self.lie(self.leave())

    def begin_view(self) -> None:
        """As its primary, from what some said, one of them twice, or with a part of his own."""
        if not self.left:
            return
        view = max(self.left)
        heard = [*self.left[view].values()]
        own = msgspec.structs.replace(self.leave(), view=view, signature=b"")
        parts = self.chance.choice(([*heard, signed(own, self.keys[self.liar])], heard, [*heard, heard[0]]))
        told = tuple(parts[-self.chance.choice((2, 3, 3, 4)) :])
        found = changes.begin(told, quorum=sizes.quorum_of(4), faults=1)
        chosen = () if found is None else found.chosen
        if self.chance.random() < 0.3:
            chosen = tuple(NULL for _ in chosen)
        self.lie(signed(NewView(view, told, chosen), self.keys[self.liar]))

    # All of it

    def run(self, steps: int) -> None:
        for event in self.chance.choices(list(EVENTS), list(EVENTS.values()), k=steps):
            event(self)
        self.calm()

    def calm(self) -> None:
        """He is silent: the others need each other's votes, and get on."""
        self.deaf = 0
        for node in self.cores:
            self.ask(node, b"the last of %d" % node)
        for _ in range(CALM_ROUNDS):
            self.deliver()
            self.pass_time(100)
            told = [core.audit() for core in self.cores.values()]
            lasts = {b"the last of %d" % node for node in self.cores}
            done = [{one for slot in known.values() for one in slot} for known in self.done.values()]
            heard = set().union(*done)
            if lasts <= heard and len({(one.committed, one.term) for one in told}) == 1:
                return
        raise self.laws.broken(f"after all lies they do not get on: {told}")


EVENTS: Final[dict[Callable[[LiarSchedule], None], int]] = {
    LiarSchedule.bring: 110,
    LiarSchedule.want: 5,
    LiarSchedule.wait: 6,
    LiarSchedule.repeat: 5,
    LiarSchedule.lose_one: 1,
    LiarSchedule.restart: 1,
    LiarSchedule.lose_power: 2,
    LiarSchedule.deafen: 1,
    LiarSchedule.propose: 8,
    LiarSchedule.vote: 12,
    LiarSchedule.prove: 4,
    LiarSchedule.leave_view: 1,
    LiarSchedule.begin_view: 1,
}
