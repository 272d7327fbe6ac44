"""Changes of the store that the agent of this site has to make, for people who ask a gateway for them."""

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

STORE_NS: Final = 10_000_000_000  # for each answer of the store itself
_UNSURE: Final = "the sites have not answered yet"


class AgentWrite:
    """`begin` it, once: `answered` is called exactly once."""

    def __init__(
        self,
        member: Member,
        watchers: Watchers,
        operation: Put | Delete,
        answered: Answered,
        *,
        clock: Clock,
        wake: Callable[[], None],
    ) -> None:
        """`wake`: has the member go on with what is asked of it."""
        self._member: Final = member
        self._watchers: Final = watchers
        self._operation: Final = operation
        self._answered: Final = answered
        self._clock: Final = clock
        self._wake: Final = wake
        self._name: Final = secrets.token_hex(8).encode()
        self._until_ns: Final = clock.monotonic_ns() + int(ANSWER_S * 1e9)
        self._left_at = 0  # revision
        self._is_passed = False  # it may be on its way to another site, so it cannot be withdrawn
        self._course = Course(WRITTEN + self._name, b"", after=0)

    def begin(self) -> None:
        """Leave it for the agent."""
        self._ask(asking(self._name, self._operation), self._left)

    def _ask(self, operation: Operation, answered: Answered) -> None:
        now_ns = self._clock.monotonic_ns()
        self._member.ask(operation, answered, now_ns, until_ns=now_ns + STORE_NS)
        self._wake()

    def _left(self, answer: Answer) -> None:
        if not isinstance(answer, Outcome) or answer.error:
            self._answered(Unknown(_UNSURE) if self._is_passed else answer)
            return
        self._left_at = answer.revision
        self._course = Course(WRITTEN + self._name, b"", after=answer.revision)
        self._wait()

    def _wait(self) -> None:
        now_ns = self._clock.monotonic_ns()
        if now_ns < self._until_ns:
            self._watchers.add(0, self._course.question(), self._hear, self._member.store, now_ns)
        elif self._is_passed:
            self._answered(Unknown(_UNSURE))
        else:
            self._ask(taking_back(self._name, self._left_at), self._taken_back)

    def _taken_back(self, answer: Answer) -> None:
        if isinstance(answer, Outcome) and answer.is_done:
            text = "no member speaks for this site now, and only its agent writes this: nothing was written"
            self._answered(Outcome(answer.revision, is_done=False, error=text))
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
        answer = decode_answer(value)
        if answer.is_returned:
            self._is_passed = answer.passed is not None
            self._ask(resubmitting(self._name, self._operation, answer, revision), self._left)
            return
        self._ask(Delete(WRITTEN + self._name), _ignore)
        if answer.error and not answer.is_sure:
            self._answered(Unknown(answer.error))
        else:
            self._answered(Outcome(answer.revision or revision, answer.is_done, answer.count, answer.error))


def _ignore(_answer: Answer) -> None:
    """The agent takes the answer away some day."""
