"""Publish requests of each session, and which of its subscriptions answers the next one (Part 4, 5.14.5)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, TypeAlias

from drivers.opcua.subscriptions.limits import Limits
from drivers.opcua.subscriptions.subscription import Due, Message, Subscription
from drivers.opcua.wire.status_codes import StatusCode


class BothClocks(NamedTuple):
    """One moment, by both clocks."""

    monotonic_ns: int
    wall_ns: int


class Published(NamedTuple):
    """What a Publish request is answered with."""

    subscription_id: int
    message: Message
    available: list[int]
    has_more: bool
    results: Sequence[StatusCode]  # of the acknowledgements that came with the request


Answer: TypeAlias = Callable[[Published | StatusCode], bool]
"""Answers a Publish request. False where nobody waits for it any more."""


class _Request(NamedTuple):
    answer: Answer
    results: Sequence[StatusCode]
    expires_ns: int  # 0: never
    size_max: int  # octets; 0: any number


class Client:
    """One session, as long as it has subscriptions or asks for them."""

    def __init__(self, limits: Limits) -> None:
        self.subscriptions: Final[dict[int, Subscription]] = {}
        self.notices: Final[deque[tuple[int, Message]]] = deque(  # farewells of subscriptions
            maxlen=limits.session_subscriptions_max
        )
        self._requests: Final[deque[_Request]] = deque()  # at most `requests_max`
        self._requests_max: Final = limits.publish_requests_max
        self._turns = 0

    @property
    def requests(self) -> int:
        """How many wait."""
        return len(self._requests)

    @property
    def is_attended(self) -> bool:
        """Whether a Publish request is there."""
        return bool(self._requests)

    def ask(
        self,
        answer: Answer,
        results: Sequence[StatusCode],
        *,
        expires_ns: int,
        size_max: int,
        now: BothClocks,
    ) -> None:
        """A Publish request came. Where there are too many, the oldest is refused."""
        if not self.subscriptions and not self.notices:
            answer(StatusCode.BadNoSubscription)
            return
        for subscription in self.subscriptions.values():
            subscription.touch()
        self._requests.append(_Request(answer, results, expires_ns, size_max))
        if len(self._requests) > self._requests_max:
            self._requests.popleft().answer(StatusCode.BadTooManyPublishRequests)
        self.serve(now)

    def serve(self, now: BothClocks) -> None:
        """Answer requests as long as there is something to say: first of the highest priority, in turns."""
        self._expire(now.monotonic_ns)
        requests = self._requests
        while requests and self.notices:
            request, (id_, message) = requests.popleft(), self.notices.popleft()
            if not request.answer(Published(id_, message, [], False, request.results)):
                self.notices.appendleft((id_, message))
        while requests:
            due = [one for one in self.subscriptions.values() if one.due is not Due.NOTHING]
            if not due:
                break
            self._publish(min(due, key=lambda one: (-one.settings.priority, one.turn)), now)
        if not self.subscriptions and not self.notices:
            self.refuse_all(StatusCode.BadNoSubscription)

    def refuse_all(self, status: StatusCode) -> None:
        """Nothing will come for them."""
        while self._requests:
            self._requests.popleft().answer(status)

    def _publish(self, subscription: Subscription, now: BothClocks) -> None:
        self._turns += 1
        subscription.turn = self._turns
        request = self._requests.popleft()
        subscription.sample(now.monotonic_ns)
        message, has_more = subscription.next_message(now.wall_ns, request.size_max)
        published = Published(subscription.id, message, subscription.available, has_more, request.results)
        if not request.answer(published):
            subscription.put_back(message)

    def _expire(self, now_ns: int) -> None:
        """Those whose client gave up waiting."""
        if any(one.expires_ns and one.expires_ns <= now_ns for one in self._requests):
            waiting = list(self._requests)
            self._requests.clear()
            for one in waiting:
                if one.expires_ns and one.expires_ns <= now_ns:
                    one.answer(StatusCode.BadTimeout)
                else:
                    self._requests.append(one)
