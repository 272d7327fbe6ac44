"""Drive single Raft and Zab members by hand, and sizes of random schedules."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from gateway.cluster.consensus.strategy import Audit, Kind, Members, Record
from gateway.cluster.consensus.zab.settings import Settings
from gateway.cluster.consensus.zab.zab import Zab
from tests.cluster.consensus.stage import Actor, Stage


def staged(*voters: int, **settings: Any) -> Stage:
    stage = Stage("paper")
    do(stage.begin(*voters, **settings))
    return stage


def led(*voters: int, **settings: Any) -> Stage:
    """By member 1, in term 1, whose first entry is decided."""
    stage = staged(*voters, **settings)
    do(stage.elect(1, *voters[1:]))
    do(stage.settle())
    return stage


def do(told: Iterable[str]) -> list[str]:
    return list(told)


def told(stage: Stage, number: int) -> Audit:
    audit: Audit = stage.actors[number].strategy.audit()
    return audit


def send(stage: Stage, sender: int, to: int, message: object) -> None:
    stage.actors[to].strategy.step(sender, message, stage.now_ns)
    do(stage.actors[to].pump())


def begin_with(stage: Stage, number: int, terms: Sequence[int]) -> None:
    """A member whose log has entries of these terms."""
    actor = stage.actors.setdefault(number, Actor(stage, number))
    actor.log = [Record(Kind.COMMAND, index, term, b"%d" % term) for index, term in enumerate(terms, 1)]
    do(stage.start(number))


MEMBERS = Members((1, 2, 3))
SETTINGS = Settings()


def say(member: Zab, now_ns: int = 0) -> list[Any]:
    """Everything it wants to send, its disk being quick."""
    said = []
    while (ready := member.ready(now_ns)) is not None:
        member.persisted(ready.id)
        said += [(one.to, one.message) for one in (*ready.send, *ready.send_durable)]
    return said


SEEDS = 90  # of each algorithm
STEPS = 1200
REMEMBERED = 6  # requests of a client: few, so that older ones are asked for again
