"""Cluster requests made through this gateway: keys, snapshots, membership changes and watches."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final, Protocol

from gateway.cluster.api import (
    Applied,
    ChangesView,
    ClusterRequest,
    KeysView,
    KeyView,
    WatchRequest,
    decode_text,
)
from gateway.cluster.clients import submit_write
from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import Members, Transfer
from gateway.cluster.embedded.changes import follow
from gateway.cluster.embedded.reads import RETRY_S, read
from gateway.cluster.embedded.settings import GROUP
from gateway.cluster.incomplete_copies import incomplete_copy_error, missing_copy_error
from gateway.cluster.keyvalue.paused_rules import RESTORED, PausedKeys
from gateway.cluster.keyvalue.queries import RESULT_KEYS_MAX, look_up
from gateway.cluster.keyvalue.write_requests import is_for_agent
from gateway.cluster.server.member import Member
from gateway.cluster.server.requests import Rejection, RequestResult, ResultCallback, UnknownOutcome
from gateway.cluster.service import ClusterMember
from gateway.cluster.wire.changes import end_of, prefix_start
from gateway.cluster.wire.commands import Close, Delete, Outcome, Put
from gateway.cluster.wire.frames import RangeRequest
from gateway.core.clock import Clock

if TYPE_CHECKING:
    from gateway.cluster.rule_guards import RuleGuards

REQUEST_TIMEOUT_NS: Final = 10_000_000_000  # request timeout


class EarlierWriter(Protocol):
    """A removed cache, whose last change must not overwrite this gateway's later writes."""

    def open_session(self) -> int | None:
        """Return the session through which a change may still arrive: 0 for none, None if unknown."""
        ...

    def mark_session_closed(self) -> None:
        """Record that the store has closed that session."""
        ...


class ClusterRequests:
    """Executes management requests on a running member."""

    def __init__(
        self, service: ClusterMember, member: Member, clock: Clock, guards: RuleGuards | None = None
    ) -> None:
        """Initialise the handler. `guards` is given if other sites share the store."""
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
        until_ns = now_ns + REQUEST_TIMEOUT_NS

        def on_result(response: RequestResult) -> None:
            if (
                isinstance(response, Outcome)
                and request.action == "delete"
                and not response.count
                and not response.error
            ):
                refused(404, f"key {request.key} not found")
            elif isinstance(response, Outcome) and not response.error:
                done(
                    Applied(
                        done=f"{request.action} is {'in progress' if request.member else 'done'}",
                        revision=response.revision,
                    )
                )
            else:
                refused(*_error_status(response))

        if request.action in {"get", "list"}:
            self._read(request, done, refused)
        elif request.action in {"put", "delete"}:
            key = request.key.encode()
            change = Put(key, request.value.encode()) if request.action == "put" else Delete(key)
            copy_error = missing_copy_error if request.action == "put" else incomplete_copy_error
            if reason := copy_error(member, key, b"", now_ns=now_ns):
                refused(503, reason)
            else:
                self._write(change, on_result, refused, until_ns=until_ns)
        elif request.action == "snapshot":
            if not member.store.applied_index:
                refused(409, "nothing has been committed yet")
            elif not member.take_snapshot(
                lambda: done(Applied(done="snapshot written to disk", revision=member.store.revision))
            ):
                refused(503, "another snapshot is being written: try again")
        else:
            members = member.strategy.audit().members
            if request.action == "transfer":
                member.change(Transfer(request.member), on_result, now_ns, until_ns=until_ns)
            elif request.member not in quorum.all_members(members):
                refused(404, f"member {request.member} is not in the cluster")
            else:
                member.change(_without(members, request.member), on_result, now_ns, until_ns=until_ns)
        self._service.wake()

    def follow(
        self,
        interest: WatchRequest,
        *,
        done: Callable[[ChangesView], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """As `ClusterSource.follow`."""
        service, member = self._service, self._member
        now_ns = self._clock.monotonic_ns()

        def start_watch(problem: Rejection | UnknownOutcome | None) -> None:
            if problem is not None:
                refused(*_read_error_status(problem))
                return
            after = member.store.revision if interest.after is None else interest.after
            follow(member, service.watchers, interest, after=after, now_ns=now_ns, done=done, refused=refused)

        if interest.after is None:
            self._read_barrier(start_watch)
        else:
            start_watch(None)
        service.wake()

    def close_session(
        self, session: int, on_closed: Callable[[], None], on_rejected: Callable[[int, str], None]
    ) -> None:
        """Close a client's session, so that the store rejects its delayed writes."""

        def on_result(response: RequestResult) -> None:
            if isinstance(response, Outcome):
                on_closed()
            else:
                on_rejected(503, _read_error_status(response)[1])  # the caller has written nothing

        now_ns = self._clock.monotonic_ns()
        self._member.submit(Close(session), on_result, now_ns, until_ns=now_ns + REQUEST_TIMEOUT_NS)
        self._service.wake()

    def forward_to_agent(self, change: Put | Delete, on_result: ResultCallback) -> None:
        """Forward a write to this site's agent."""
        # Imported here because only multi-site gateways need it.
        from gateway.cluster.embedded.agent_writes import AgentWrite

        service = self._service
        AgentWrite(
            service.member(GROUP),
            service.watchers,
            change,
            on_result,
            clock=self._clock,
            wake=service.wake,
        ).start()

    def _write(
        self,
        change: Put | Delete,
        on_result: ResultCallback,
        on_rejected: Callable[[int, str], None],
        *,
        until_ns: int,
    ) -> None:
        """Write `change` once the rule for its key is in effect."""
        member, now_ns = self._member, self._clock.monotonic_ns()
        reason = "" if self._guards is None else self._guards.missing_guard_error([change], member.store.get)

        def retry(problem: Rejection | UnknownOutcome | None) -> None:
            if problem is not None:
                on_rejected(503, _read_error_status(problem)[1])  # nothing was written
                return
            write = partial(self._write, change, on_result, on_rejected, until_ns=until_ns)
            asyncio.get_running_loop().call_later(RETRY_S, write)

        if not reason:
            submit_write(
                None if self._guards is None else self._guards.writes,
                member,
                change,
                partial(self._on_written, change, on_result),
                propose=partial(member.submit, now_ns=now_ns, until_ns=now_ns + REQUEST_TIMEOUT_NS),
                wall_ms=self._clock.wall_ns() // 1_000_000,
                now_ns=now_ns,
            )
        elif now_ns < until_ns:
            self._read_barrier(retry)  # this reports the error if the store has no majority
        else:
            on_rejected(503, reason)
        self._service.wake()

    def _on_written(self, change: Put | Delete, on_result: ResultCallback, response: RequestResult) -> None:
        """Report the result of a write, or forward the write if only the site agent may make it."""
        if not (isinstance(response, Outcome) and is_for_agent(response.error)):
            on_result(response)
            return
        self.forward_to_agent(change, on_result)

    def _read(
        self,
        request: ClusterRequest,
        done: Callable[[KeyView | KeysView], None],
        on_rejected: Callable[[int, str], None],
    ) -> None:
        member = self._member

        def passed(problem: Rejection | UnknownOutcome | None) -> None:
            if problem is not None:
                on_rejected(*_read_error_status(problem))
                return
            key, is_single_key = request.key.encode(), request.action == "get"
            lookup = (
                RangeRequest(key)
                if is_single_key
                else RangeRequest(prefix_start(key), end_of(key), RESULT_KEYS_MAX)
            )
            if reason := missing_copy_error(
                member, lookup.first, lookup.end, now_ns=self._clock.monotonic_ns()
            ):
                on_rejected(503, reason)
                self._service.wake()
                return
            items, is_all = look_up(member.store, lookup)
            paused = PausedKeys(member.store.get).rules()
            if self._guards is not None and member.store.get(RESTORED) is not None:
                paused = self._guards.when_restored
            keys = tuple(
                KeyView(
                    key=item.key.decode(errors="backslashreplace"),
                    value=decode_text(item.value, is_exact=request.is_exact),
                    revision=item.revision,
                    member=member.node,
                    may_be_stale=bool(paused.covering(item.key)),
                )
                for item in items
            )
            is_paused = bool(paused.covering(lookup.first, lookup.end))
            if is_single_key:
                done(
                    keys[0] if keys else KeyView(key=request.key, member=member.node, may_be_stale=is_paused)
                )
            else:
                done(
                    KeysView(revision=member.store.revision, keys=keys, is_all=is_all, may_be_stale=is_paused)
                )

        self._read_barrier(passed)

    def _read_barrier(self, passed: Callable[[Rejection | UnknownOutcome | None], None]) -> None:
        """Call `passed(None)` once the local store reflects all writes acknowledged so far."""
        until_ns = self._clock.monotonic_ns() + REQUEST_TIMEOUT_NS
        read(self._member, passed, clock=self._clock, until_ns=until_ns, wake=self._service.wake)


def _without(members: Members, number: int) -> Members:
    def others(numbers: tuple[int, ...]) -> tuple[int, ...]:
        return tuple(member for member in numbers if member != number)

    return Members(
        others(members.voters), (), others(members.learners), others(members.witnesses), members.places
    )


def _read_error_status(problem: Rejection | UnknownOutcome) -> tuple[int, str]:
    return (504, problem.reason) if isinstance(problem, UnknownOutcome) else _error_status(problem)


def _error_status(response: RequestResult) -> tuple[int, str]:
    if isinstance(response, Outcome):
        return 409, response.error
    if isinstance(response, UnknownOutcome):
        return 504, f"{response.reason}: the request may have taken effect, or may still do so"
    return 409, response.reason + (f"; member {response.leader} is the leader" if response.leader else "")
