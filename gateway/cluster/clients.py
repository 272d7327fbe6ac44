"""Carries out what clients of the store ask of a member."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from gateway.cluster.consensus.pbft.keys import Keys
from gateway.cluster.consensus.strategy import NOBODY
from gateway.cluster.member import Member
from gateway.cluster.queries import look_up
from gateway.cluster.requests import Answer, Answered, Refusal, Unknown
from gateway.cluster.vouching import vouched
from gateway.cluster.watchers import Watchers
from gateway.cluster.wire.changes import Follow
from gateway.cluster.wire.commands import Operation, Outcome
from gateway.cluster.wire.files import FileAsk
from gateway.cluster.wire.frames import Ask, Look, Reply, Signed, Vouch
from gateway.core.errors import GatewayError

if TYPE_CHECKING:
    from gateway.cluster.write_rules import WriteRules

ANSWER_NS: Final = 5_000_000_000  # then the client hears that the outcome is not known

_Told = Callable[[Reply], None]


def execute(
    member: Member,
    watchers: Watchers,
    ask: Ask,
    reply: _Told,
    now_ns: int,
    *,
    keys: Keys | None = None,
    rules: WriteRules | None = None,
    wall_ms: int = 0,
) -> None:
    """`reply` is called exactly once. `keys`: where members do not trust each other.

    `rules` are those of a site with others; they need the time `wall_ms`.
    """
    until_ns, what = now_ns + ANSWER_NS, ask.what
    assert not isinstance(what, FileAsk)  # `MemberFiles` answers these
    if isinstance(what, Follow):
        watchers.add(ask.id, what, reply, member.store, now_ns)
        return
    if isinstance(what, Look):
        member.read(partial(_looked, member, ask.id, what, reply), now_ns, until_ns=until_ns)
        return
    if isinstance(what, Signed | Vouch):
        if member.doubts is None or keys is None:
            reply(Reply(ask.id, None, "members of this cluster trust each other: ask without a signature"))
        elif isinstance(what, Vouch):
            vouch = partial(_vouch, what, reply, keys)
            watchers.add(ask.id, what.follow, vouch, member.store, now_ns)
        else:
            member.doubts.submit(what.request, partial(_submitted, member, ask.id, reply), now_ns)
        return
    answered: Answered = partial(_answered, ask.id, reply)
    if rules is not None:
        admitted = admit(rules, member, what, answered, wall_ms)
        if admitted is None:
            return
        what, answered = admitted
    member.ask(
        what,
        answered,
        now_ns,
        until_ns=until_ns,
        session=ask.session,
        serial=ask.serial,
        settled=ask.settled,
    )


def admit(
    rules: WriteRules, member: Member, operation: Operation, answered: Answered, wall_ms: int
) -> tuple[Operation, Answered] | None:
    """Return the operation to propose and its callback. If a rule forbids it, answer and return None."""
    try:
        admitted = rules.admit(operation, wall_ms)
    except GatewayError as error:
        answered(Outcome(member.store.revision, is_done=False, error=str(error)))
        return None

    def without_locks(answer: Answer) -> None:
        answered(admitted.outcome(answer) if isinstance(answer, Outcome) else answer)

    return admitted.operation, without_locks


def _answered(id_: int, reply: _Told, answer: Answer) -> None:
    if isinstance(answer, Outcome):
        reply(Reply(id_, answer))
    else:
        reply(Reply(id_, None, answer.reason, is_unknown=isinstance(answer, Unknown)))


def _submitted(member: Member, id_: int, reply: _Told, answer: bytes | str) -> None:
    if isinstance(answer, str):
        reply(Reply(id_, None, answer, is_unknown=True))
    else:
        reply(Reply(id_, Outcome(member.store.revision), signed=answer))


def _vouch(what: Vouch, reply: _Told, keys: Keys, answer: Reply) -> None:
    reply(vouched(what, answer, keys))


def _looked(member: Member, id_: int, look: Look, reply: _Told, problem: Refusal | Unknown | None) -> None:
    if problem is not None:  # a look changes nothing, so it did not happen
        reply(Reply(id_, None, problem.reason))
        return
    found, is_all = look_up(member.store, look)
    store = member.store
    outcome = Outcome(store.revision, is_done=is_all, count=len(found))
    reply(Reply(id_, outcome, found=found, changed=store.changed))


def deafness(member: Member, *, is_full: bool) -> str:
    """Why a member may not hear what is decided, for people; empty where it does. `is_full`: its disk."""
    told = member.strategy.audit()
    if member.node in told.members.witnesses:
        return "this member is a witness: it votes, and keeps no data"
    if is_full:
        return "the disk of this member is full"
    return "this member does not know who leads" if told.leader == NOBODY else ""
