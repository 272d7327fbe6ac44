"""Executes the requests that store clients send to a member."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from gateway.cluster.consensus.pbft.keys import Keys
from gateway.cluster.consensus.strategy import NOBODY
from gateway.cluster.incomplete_copies import incomplete_copy_error, was_incomplete
from gateway.cluster.keyvalue.evicted_copies import has_eviction
from gateway.cluster.keyvalue.queries import history_marks, look_up
from gateway.cluster.keyvalue.reserved_keys import is_authority_update, is_move_update
from gateway.cluster.keyvalue.shadow_keys import past_move_guard, unseen_write_error
from gateway.cluster.keyvalue.watchers import Watchers
from gateway.cluster.origin_markers import doubt_operations
from gateway.cluster.programs_store import programs_store
from gateway.cluster.remote.vouching import authenticate_reply
from gateway.cluster.server.byzantine_member import result_revision, signed_query
from gateway.cluster.server.member import Member
from gateway.cluster.server.requests import Rejection, RequestResult, ResultCallback, UnknownOutcome
from gateway.cluster.wire.caching import CacheRequest
from gateway.cluster.wire.changes import Follow
from gateway.cluster.wire.commands import Delete, Operation, Outcome, Put, Transaction
from gateway.cluster.wire.files import FileReference, FileRequest
from gateway.cluster.wire.frames import ClientRequest, RangeRequest, Reply, Signed, Vouch
from gateway.cluster.wire.history import with_marks
from gateway.core.errors import GatewayError

if TYPE_CHECKING:
    from gateway.cluster.write_rules import WriteRules

# request timeout, after which the client is told that the outcome is unknown
REQUEST_TIMEOUT_NS: Final = 5_000_000_000

_ReplyCallback = Callable[[Reply], None]


def execute(
    member: Member,
    watchers: Watchers,
    request: ClientRequest,
    reply: _ReplyCallback,
    now_ns: int,
    *,
    keys: Keys | None = None,
    rules: WriteRules | None = None,
    wall_ms: int = 0,
    is_local: bool = False,
) -> None:
    """Execute a client's request and call `reply` exactly once. `keys` is needed for PBFT.

    `rules` are the write rules of a site that has peer sites; they need the current time `wall_ms`.
    `is_local` is true for the gateway's own processes, which connect through the member's socket.
    """
    until_ns, body = now_ns + REQUEST_TIMEOUT_NS, request.what
    assert not isinstance(body, FileRequest)  # `MemberFiles` handles file requests
    assert not isinstance(body, CacheRequest)  # and `CacheRequests` those of caches
    if isinstance(body, Follow | RangeRequest) and not is_local:
        reply = partial(_reply_if_complete, member, body, reply, now_ns)
    if isinstance(body, Follow):
        watchers.add(request.id, body, partial(_reply_with_marks, member, body, reply), member.store, now_ns)
        return
    if isinstance(body, RangeRequest):
        member.read(partial(_reply_with_entries, member, request.id, body, reply), now_ns, until_ns=until_ns)
        return
    if isinstance(body, Signed | Vouch):
        if member.byzantine is None or keys is None:
            reply(
                Reply(
                    request.id, None, "this cluster does not use pbft: send the request without a signature"
                )
            )
        elif isinstance(body, Vouch):
            reply = partial(
                _reply_if_complete, member, body.follow, partial(_vouch, body, reply, keys), now_ns
            )
            reply = partial(_reply_with_marks, member, body.follow, reply)
            watchers.add(request.id, body.follow, reply, member.store, now_ns)
        elif (query := signed_query(body.request)) and (
            error := incomplete_copy_error(member, query.first, query.end, now_ns=now_ns)
        ):
            reply(Reply(request.id, None, error))  # not executed, because a retry would get the same result
        else:
            on_reply = partial(_reply_with_signed, member, request.id, reply, query)
            member.byzantine.submit(body.request, on_reply, now_ns)
        return
    if not is_local and (error := unseen_write_error(programs_store(member.store), _user_values(body))):
        reply(Reply(request.id, Outcome(member.store.revision, is_done=False, error=error)))
        return
    propose = partial(
        member.submit,
        now_ns=now_ns,
        until_ns=until_ns,
        session=request.session,
        serial=request.serial,
        settled=request.settled,
        may_change_reserved=is_local and (is_authority_update(body) or is_move_update(body)),
    )
    on_result = partial(_reply_with_result, request.id, reply)
    submit_write(rules, member, body, on_result, propose=propose, wall_ms=wall_ms, now_ns=now_ns)


def _user_values(operation: Operation) -> Iterator[bytes]:
    """Yield the values for users' keys, empty for a deletion. Files are left out: they may be shadows."""
    steps = (*operation.then, *operation.otherwise) if isinstance(operation, Transaction) else (operation,)
    for step in steps:
        if isinstance(step, Put | Delete) and not step.key.startswith(b"\0"):
            value = step.value if isinstance(step, Put) else b""
            if FileReference.of(value) is None:
                yield value


def submit_write(
    rules: WriteRules | None,
    member: Member,
    operation: Operation,
    on_result: ResultCallback,
    *,
    propose: Callable[[Operation, ResultCallback], None],
    wall_ms: int,
    now_ns: int,
) -> None:
    """Apply the rules to a write, store its origin, and pass it to `propose`. Errors go to `on_result`."""
    operation = past_move_guard(operation, member.store)
    if not rules:
        puts = doubt_operations(operation, member.store.get) if rules is None else []
        _after_origin(
            member, puts, partial(propose, operation, on_result), on_result, now_ns, may_free_space=True
        )
        return
    try:
        admitted = rules.admit(operation, wall_ms)
    except GatewayError as error:
        on_result(Outcome(member.store.revision, is_done=False, error=str(error)))
        return

    def without_locks(result: RequestResult) -> None:
        on_result(admitted.outcome(result) if isinstance(result, Outcome) else result)

    def origin_operations() -> list[Put]:
        store = member.store
        return rules.origin_operations(operation, store.get, partial(store.range, limit=sys.maxsize), wall_ms)

    write = partial(propose, admitted.operation, without_locks)
    if not (puts := origin_operations()):
        write()
        return

    def on_current(problem: Rejection | UnknownOutcome | None) -> None:
        if problem is not None:
            on_result(Rejection(problem.reason) if isinstance(problem, UnknownOutcome) else problem)
            return
        remaining = [put for put in origin_operations() if put not in puts]
        _after_origin(member, remaining, write, on_result, now_ns, may_free_space=admitted.is_deletion)

    # A member that has just started may not have applied the write that this one replaces.
    catch_up = partial(member.read, on_current, now_ns, until_ns=now_ns + REQUEST_TIMEOUT_NS)
    _after_origin(member, puts, catch_up, on_result, now_ns, may_free_space=admitted.is_deletion)


def _after_origin(
    member: Member,
    puts: Sequence[Put],
    write: Callable[[], None],
    on_failure: ResultCallback,
    now_ns: int,
    *,
    may_free_space: bool,
) -> None:
    """Call `write` once `puts` are stored. A write that may free space also proceeds in a full store."""
    results: list[RequestResult] = []

    def collect(result: RequestResult) -> None:
        results.append(result)
        if len(results) < len(puts):
            return
        for ended in results:
            if not isinstance(ended, Outcome) or (ended.error and not may_free_space):
                on_failure(Rejection(ended.reason) if isinstance(ended, UnknownOutcome) else ended)
                return
        write()

    if not puts:
        write()
    for put in puts:
        member.submit(put, collect, now_ns, until_ns=now_ns + REQUEST_TIMEOUT_NS)


def _reply_with_result(id_: int, reply: _ReplyCallback, result: RequestResult) -> None:
    if isinstance(result, Outcome):
        reply(Reply(id_, result))
    else:
        reply(Reply(id_, None, result.reason, is_unknown=isinstance(result, UnknownOutcome)))


def _reply_if_complete(
    member: Member, query: Follow | RangeRequest, reply: _ReplyCallback, now_ns: int, response: Reply
) -> None:
    """Withhold a response from an evicted or paused copy: it has no mark. The client retries."""
    store, keys = member.store, (query.first, query.end)
    has_deletions = any(change.item is None for change in response.changes)
    if (
        isinstance(query, Follow)
        and has_deletions
        and has_eviction(store.changes_after(query.after) or (), *keys)
    ):
        response = Reply(
            response.id, Outcome(store.revision + 1, is_done=False, error="the copy was evicted")
        )
    elif error := incomplete_copy_error(member, *keys, now_ns=now_ns):
        response = Reply(response.id, None, error)
    reply(response)


def _reply_with_marks(member: Member, follow: Follow, reply: _ReplyCallback, response: Reply) -> None:
    if response.outcome is not None:
        response = with_marks(response, history_marks(member.store, follow.after, response.outcome.revision))
    reply(response)


def _reply_with_signed(
    member: Member, id_: int, reply: _ReplyCallback, query: RangeRequest | None, result: bytes | str
) -> None:
    """Send a signed result. One from an incomplete copy is withheld: all releases must sign the same."""
    if isinstance(result, str):
        reply(Reply(id_, None, result, is_unknown=True))
    elif query is not None and was_incomplete(member.store, query.first, query.end, result_revision(result)):
        reply(Reply(id_, None, "this site's copy may have been paused or evicted at the time: read again"))
    else:
        reply(Reply(id_, Outcome(member.store.revision), signed=result))


def _vouch(request: Vouch, reply: _ReplyCallback, keys: Keys, response: Reply) -> None:
    reply(authenticate_reply(request, response, keys))


def _reply_with_entries(
    member: Member,
    id_: int,
    query: RangeRequest,
    reply: _ReplyCallback,
    problem: Rejection | UnknownOutcome | None,
) -> None:
    if problem is not None:  # a read has no effect, so its outcome is never unknown
        reply(Reply(id_, None, problem.reason))
        return
    entries, is_all = look_up(member.store, query)
    store = member.store
    outcome = Outcome(store.revision, is_done=is_all, count=len(entries))
    reply(Reply(id_, outcome, found=entries, changed=store.last_change_revision))


def staleness_reason(member: Member, *, is_full: bool) -> str:
    """Return why a member may miss committed changes, or an empty string.

    `is_full` is true if its disk is full.
    """
    audit = member.strategy.audit()
    if member.node in audit.members.witnesses:
        return "this member is a witness: it votes but stores no data"
    if is_full:
        return "the disk of this member is full"
    return "this member does not know the leader" if audit.leader == NOBODY else ""
