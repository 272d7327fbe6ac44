"""What people ask of a cluster by way of this gateway: keys, snapshots, members, and changes to follow."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from gateway.cluster.api import (
    Applied,
    ChangesView,
    ClusterRequest,
    Interest,
    KeysView,
    KeyView,
    text_of,
)
from gateway.cluster.asked_writes import is_for_agent
from gateway.cluster.clients import admit
from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import Members, Transfer
from gateway.cluster.embedded.changes import follow
from gateway.cluster.embedded.reads import AGAIN_S, read, why_not_here
from gateway.cluster.embedded.settings import GROUP
from gateway.cluster.member import Member
from gateway.cluster.queries import FOUND_MAX, look_up
from gateway.cluster.requests import Answer, Answered, Refusal, Unknown
from gateway.cluster.service import ClusterMember
from gateway.cluster.wire.changes import end_of, first_of
from gateway.cluster.wire.commands import Delete, Operation, Outcome, Put
from gateway.cluster.wire.frames import Look
from gateway.core.clock import Clock

if TYPE_CHECKING:
    from gateway.cluster.rule_guards import RuleGuards

ANSWER_NS: Final = 10_000_000_000  # for what people ask


class ClusterRequests:
    """To a member that runs."""

    def __init__(
        self, service: ClusterMember, member: Member, clock: Clock, guards: RuleGuards | None = None
    ) -> None:
        """`guards`: of a site with others."""
        self._guards: Final = guards
        self._service: Final = service
        self._member: Final = member
        self._clock: Final = clock

    def execute(
        self,
        request: ClusterRequest,
        *,
        done: Callable[[KeyView | KeysView | Applied], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """As `ClusterSource.execute`."""
        member = self._member
        now_ns = self._clock.monotonic_ns()
        until_ns = now_ns + ANSWER_NS

        def answered(answer: Answer) -> None:
            if (
                isinstance(answer, Outcome)
                and request.action == "delete"
                and not answer.count
                and not answer.error
            ):
                refused(404, f"there is no key {request.key}")
            elif isinstance(answer, Outcome) and not answer.error:
                done(
                    Applied(
                        done=f"{request.action} is {'under way' if request.member else 'done'}",
                        revision=answer.revision,
                    )
                )
            else:
                refused(*_why_not(answer))

        if request.action in {"get", "list"}:
            self._read(request, done, refused)
        elif request.action in {"put", "delete"}:
            key = request.key.encode()
            change = Put(key, request.value.encode()) if request.action == "put" else Delete(key)
            if reason := why_not_here(member, key, now_ns=now_ns):
                refused(503, reason)
            else:
                self._write(change, answered, refused, until_ns=until_ns)
        elif request.action == "snapshot":
            if member.store.applied:
                member.take_snapshot(
                    lambda: done(Applied(done="snapshot is on disk", revision=member.store.revision))
                )
            else:
                refused(409, "nothing was decided yet")
        else:
            members = member.strategy.audit().members
            if request.action == "transfer":
                member.change(Transfer(request.member), answered, now_ns, until_ns=until_ns)
            elif request.member not in quorum.everybody(members):
                refused(404, f"found member {request.member}, which takes no part")
            else:
                member.change(_without(members, request.member), answered, now_ns, until_ns=until_ns)
        self._service.wake()

    def follow(
        self,
        interest: Interest,
        *,
        done: Callable[[ChangesView], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """As `ClusterSource.follow`."""
        service, member = self._service, self._member
        now_ns = self._clock.monotonic_ns()

        def begin(problem: Refusal | Unknown | None) -> None:
            if problem is not None:
                refused(*_why_unread(problem))
                return
            after = member.store.revision if interest.after is None else interest.after
            follow(member, service.watchers, interest, after=after, now_ns=now_ns, done=done, refused=refused)

        if interest.after is None:
            self._confirm(begin)
        else:
            begin(None)
        service.wake()

    def ask_agent(self, change: Put | Delete, answered: Answered) -> None:
        """Have the agent of this site make a change."""
        # Here, because only a gateway of several sites needs it.
        from gateway.cluster.embedded.agent_writes import AgentWrite

        service = self._service
        AgentWrite(
            service.member(GROUP),
            service.watchers,
            change,
            answered,
            clock=self._clock,
            wake=service.wake,
        ).begin()

    def _write(
        self, change: Put | Delete, answered: Answered, refused: Callable[[int, str], None], *, until_ns: int
    ) -> None:
        """Once the rule of its key holds."""
        member, now_ns = self._member, self._clock.monotonic_ns()
        why = "" if self._guards is None else self._guards.why_not_yet([change], member.store.get)

        def again(problem: Refusal | Unknown | None) -> None:
            if problem is not None:
                refused(503, _why_unread(problem)[1])  # nothing was written
                return
            write = partial(self._write, change, answered, refused, until_ns=until_ns)
            asyncio.get_running_loop().call_later(AGAIN_S, write)

        if not why:
            written = partial(self._written, change, answered)
            asked: tuple[Operation, Answered] | None = change, written
            if self._guards is not None and self._guards.writes:
                asked = admit(
                    self._guards.writes, member, change, written, self._clock.wall_ns() // 1_000_000
                )
            if asked is not None:
                member.ask(*asked, now_ns, until_ns=now_ns + ANSWER_NS)
        elif now_ns < until_ns:
            self._confirm(again)  # a store without a majority says so itself
        else:
            refused(503, why)
        self._service.wake()

    def _written(self, change: Put | Delete, answered: Answered, answer: Answer) -> None:
        """Where only the agent of this site may write it, that is asked."""
        if not (isinstance(answer, Outcome) and is_for_agent(answer.error)):
            answered(answer)
            return
        self.ask_agent(change, answered)

    def _read(
        self,
        request: ClusterRequest,
        done: Callable[[KeyView | KeysView], None],
        refused: Callable[[int, str], None],
    ) -> None:
        member = self._member

        def passed(problem: Refusal | Unknown | None) -> None:
            if problem is not None:
                refused(*_why_unread(problem))
                return
            key, is_one = request.key.encode(), request.action == "get"
            look = Look(key) if is_one else Look(first_of(key), end_of(key), FOUND_MAX)
            if reason := why_not_here(member, look.first, look.end, now_ns=self._clock.monotonic_ns()):
                refused(503, reason)
                self._service.wake()
                return
            found, is_all = look_up(member.store, look)
            keys = tuple(
                KeyView(
                    key=held.key.decode(errors="backslashreplace"),
                    value=text_of(held.value, is_exact=request.is_exact),
                    revision=held.revision,
                    member=member.node,
                )
                for held in found
            )
            if is_one:
                done(keys[0] if keys else KeyView(key=request.key, member=member.node))
            else:
                done(KeysView(revision=member.store.revision, keys=keys, is_all=is_all))

        self._confirm(passed)

    def _confirm(self, passed: Callable[[Refusal | Unknown | None], None]) -> None:
        """`passed(None)` once its store shows everything acknowledged until now."""
        until_ns = self._clock.monotonic_ns() + ANSWER_NS
        read(self._member, passed, clock=self._clock, until_ns=until_ns, wake=self._service.wake)


def _without(members: Members, number: int) -> Members:
    def others(numbers: tuple[int, ...]) -> tuple[int, ...]:
        return tuple(one for one in numbers if one != number)

    return Members(
        others(members.voters), (), others(members.learners), others(members.witnesses), members.places
    )


def _why_unread(problem: Refusal | Unknown) -> tuple[int, str]:
    return (504, problem.reason) if isinstance(problem, Unknown) else _why_not(problem)


def _why_not(answer: Answer) -> tuple[int, str]:
    if isinstance(answer, Outcome):
        return 409, answer.error
    if isinstance(answer, Unknown):
        return 504, f"{answer.reason}: it may have happened, or happen still"
    return 409, answer.reason + (f"; member {answer.leader} does" if answer.leader else "")
