"""Writes requested through a gateway that only this site's agent may make."""

from __future__ import annotations

import secrets
from collections.abc import Callable
from typing import Final

from gateway.cluster.keyvalue.watchers import Watchers
from gateway.cluster.keyvalue.write_requests import (
    RESPONSE_TIMEOUT_S,
    WRITE_RESPONSES,
    cancel_transaction,
    decode_response,
    resubmit_transaction,
    submit_transaction,
)
from gateway.cluster.server.member import Member
from gateway.cluster.server.requests import RequestResult, ResultCallback, UnknownOutcome
from gateway.cluster.wire.commands import Delete, Operation, Outcome, Put
from gateway.cluster.wire.frames import Reply
from gateway.cluster.wire.watch import Compacted, WatchCursor
from gateway.core.clock import Clock

STORE_TIMEOUT_NS: Final = 10_000_000_000  # timeout for each request to the store
_NO_RESPONSE: Final = "the sites have not responded yet"


class AgentWrite:
    """One write forwarded to the site agent.

    Call `start` once; the result callback is called exactly once.
    """

    def __init__(
        self,
        member: Member,
        watchers: Watchers,
        operation: Put | Delete,
        on_result: ResultCallback,
        *,
        clock: Clock,
        wake: Callable[[], None],
    ) -> None:
        """Initialise the write. `wake` makes the member process its pending requests."""
        self._member: Final = member
        self._watchers: Final = watchers
        self._operation: Final = operation
        self._on_result: Final = on_result
        self._clock: Final = clock
        self._wake: Final = wake
        self._name: Final = secrets.token_hex(8).encode()
        self._until_ns: Final = clock.monotonic_ns() + int(RESPONSE_TIMEOUT_S * 1e9)
        self._stored_revision = 0  # revision at which the request was stored
        self._is_forwarded = False  # may have been forwarded to another site, so it cannot be withdrawn
        self._cursor = WatchCursor(WRITE_RESPONSES + self._name, b"", after=0)

    def start(self) -> None:
        """Store the request for the agent to pick up."""
        self._submit(submit_transaction(self._name, self._operation), self._on_stored)

    def _submit(self, operation: Operation, on_result: ResultCallback) -> None:
        now_ns = self._clock.monotonic_ns()
        self._member.submit(operation, on_result, now_ns, until_ns=now_ns + STORE_TIMEOUT_NS)
        self._wake()

    def _on_stored(self, response: RequestResult) -> None:
        if not isinstance(response, Outcome) or response.error:
            self._on_result(UnknownOutcome(_NO_RESPONSE) if self._is_forwarded else response)
            return
        self._stored_revision = response.revision
        self._cursor = WatchCursor(WRITE_RESPONSES + self._name, b"", after=response.revision)
        self._wait()

    def _wait(self) -> None:
        now_ns = self._clock.monotonic_ns()
        if now_ns < self._until_ns:
            self._watchers.add(
                0, self._cursor.next_request(), self._on_watch_reply, self._member.store, now_ns
            )
        elif self._is_forwarded:
            self._on_result(UnknownOutcome(_NO_RESPONSE))
        else:
            self._submit(cancel_transaction(self._name, self._stored_revision), self._on_withdrawn)

    def _on_withdrawn(self, response: RequestResult) -> None:
        if isinstance(response, Outcome) and response.is_done:
            text = (
                "no member is currently the agent for this site, and only the agent can write this key: "
                "nothing was written"
            )
            self._on_result(Outcome(response.revision, is_done=False, error=text))
        else:
            self._on_result(UnknownOutcome(_NO_RESPONSE))

    def _on_watch_reply(self, reply: Reply) -> None:
        if reply.outcome is None:
            self._on_result(UnknownOutcome(f"{_NO_RESPONSE}, and {reply.reason}"))
            return
        try:
            updates = self._cursor.advance(reply)
        except Compacted:
            self._on_result(UnknownOutcome(_NO_RESPONSE))
            return
        for update in updates:
            for change in update.changes:
                if change.item is not None:
                    self._on_agent_response(change.item.value, update.revision)
                    return
        self._wait()

    def _on_agent_response(self, value: bytes, revision: int) -> None:
        response = decode_response(value)
        if response.is_returned:
            self._is_forwarded = response.passed is not None
            self._submit(
                resubmit_transaction(self._name, self._operation, response, revision), self._on_stored
            )
            return
        self._submit(Delete(WRITE_RESPONSES + self._name), _ignore)
        if response.error and not response.is_sure:
            self._on_result(UnknownOutcome(response.error))
        else:
            self._on_result(
                Outcome(response.revision or revision, response.is_done, response.count, response.error)
            )


def _ignore(_response: RequestResult) -> None:
    """Ignore the result. The agent eventually deletes a leftover response."""
