"""Helpers that drive Raft and Zab members step by step, and the sizes of random schedules."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from gateway.cluster.consensus.strategy import Audit, Kind, Members, Record
from gateway.cluster.consensus.zab.settings import Settings
from gateway.cluster.consensus.zab.zab import Zab
from tests.cluster.consensus.stage import Actor, Stage


def make_stage(*voters: int, **settings: Any) -> Stage:
    stage = Stage("paper")
    do(stage.start_members(*voters, **settings))
    return stage


def with_leader(*voters: int, **settings: Any) -> Stage:
    """Return a stage on which member 1 leads term 1 and its first entry is committed."""
    stage = make_stage(*voters, **settings)
    do(stage.elect(1, *voters[1:]))
    do(stage.deliver_all())
    return stage


def do(lines: Iterable[str]) -> list[str]:
    return list(lines)


def audit_of(stage: Stage, number: int) -> Audit:
    audit: Audit = stage.actors[number].strategy.audit()
    return audit


def send(stage: Stage, sender: int, to: int, message: object) -> None:
    stage.actors[to].strategy.step(sender, message, stage.now_ns)
    do(stage.actors[to].pump())


def start_with_log(stage: Stage, number: int, terms: Sequence[int]) -> None:
    """Start a member whose log has entries with the given terms."""
    actor = stage.actors.setdefault(number, Actor(stage, number))
    actor.log = [Record(Kind.COMMAND, index, term, b"%d" % term) for index, term in enumerate(terms, 1)]
    do(stage.start(number))


MEMBERS = Members((1, 2, 3))
SETTINGS = Settings()


def drain_messages(member: Zab, now_ns: int = 0) -> list[Any]:
    """Return all messages that the member sends, persisting its writes immediately."""
    messages = []
    while (ready := member.ready(now_ns)) is not None:
        member.on_persisted(ready.id)
        messages += [(envelope.to, envelope.message) for envelope in (*ready.send, *ready.send_durable)]
    return messages


SEEDS = 90  # per algorithm
STEPS = 1200
REMEMBERED = 6  # requests cached per client; few, so that evicted ones are retried
