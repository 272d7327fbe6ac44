"""Writes requested through a gateway that only this site's agent may make."""

from __future__ import annotations

import secrets
from collections.abc import Callable
from typing import Final

from gateway.cluster.asked_writes import ANSWER_S, WRITTEN, asking, decode_answer, resubmitting, taking_back
from gateway.cluster.member import Member
from gateway.cluster.requests import Answer, Answered, Unknown
from gateway.cluster.watchers import Watchers
from gateway.cluster.wire.commands import Delete, Operation, Outcome, Put
from gateway.cluster.wire.frames import Reply
from gateway.cluster.wire.watch import Compacted, Course
from gateway.core.clock import Clock

STORE_NS: Final = 10_000_000_000  # timeout for each request to the store
_UNSURE: Final = "the sites have not responded yet"


class AgentWrite:
    """One write forwarded to the site agent.

    Call `begin` once; the result callback is called exactly once.
    """

    def __init__(
        self,
        member: Member,
        watchers: Watchers,
        operation: Put | Delete,
        on_result: Answered,
        *,
        clock: Clock,
        wake: Callable[[], None],
    ) -> None:
        """Initialise the write. `wake` makes the member process its pending requests."""
        self._member: Final = member
        self._watchers: Final = watchers
        self._operation: Final = operation
        self._answered: Final = on_result
        self._clock: Final = clock
        self._wake: Final = wake
        self._name: Final = secrets.token_hex(8).encode()
        self._until_ns: Final = clock.monotonic_ns() + int(ANSWER_S * 1e9)
        self._left_at = 0  # revision at which the request was stored
        self._is_passed = False  # may have been forwarded to another site, so it cannot be withdrawn
        self._course = Course(WRITTEN + self._name, b"", after=0)

    def begin(self) -> None:
        """Store the request for the agent to pick up."""
        self._ask(asking(self._name, self._operation), self._left)

    def _ask(self, operation: Operation, on_result: Answered) -> None:
        now_ns = self._clock.monotonic_ns()
        self._member.ask(operation, on_result, now_ns, until_ns=now_ns + STORE_NS)
        self._wake()

    def _left(self, response: Answer) -> None:
        if not isinstance(response, Outcome) or response.error:
            self._answered(Unknown(_UNSURE) if self._is_passed else response)
            return
        self._left_at = response.revision
        self._course = Course(WRITTEN + self._name, b"", after=response.revision)
        self._wait()

    def _wait(self) -> None:
        now_ns = self._clock.monotonic_ns()
        if now_ns < self._until_ns:
            self._watchers.add(0, self._course.question(), self._hear, self._member.store, now_ns)
        elif self._is_passed:
            self._answered(Unknown(_UNSURE))
        else:
            self._ask(taking_back(self._name, self._left_at), self._taken_back)

    def _taken_back(self, response: Answer) -> None:
        if isinstance(response, Outcome) and response.is_done:
            text = (
                "no member is currently the agent for this site, and only the agent can write this key: "
                "nothing was written"
            )
            self._answered(Outcome(response.revision, is_done=False, error=text))
        else:
            self._answered(Unknown(_UNSURE))

    def _hear(self, reply: Reply) -> None:
        if reply.outcome is None:
            self._answered(Unknown(f"{_UNSURE}, and {reply.reason}"))
            return
        try:
            updates = self._course.take(reply)
        except Compacted:
            self._answered(Unknown(_UNSURE))
            return
        for update in updates:
            for change in update.changes:
                if change.item is not None:
                    self._tell(change.item.value, update.revision)
                    return
        self._wait()

    def _tell(self, value: bytes, revision: int) -> None:
        response = decode_answer(value)
        if response.is_returned:
            self._is_passed = response.passed is not None
            self._ask(resubmitting(self._name, self._operation, response, revision), self._left)
            return
        self._ask(Delete(WRITTEN + self._name), _ignore)
        if response.error and not response.is_sure:
            self._answered(Unknown(response.error))
        else:
            self._answered(
                Outcome(response.revision or revision, response.is_done, response.count, response.error)
            )


def _ignore(_response: Answer) -> None:
    """Ignore the result. The agent eventually deletes a leftover response."""
