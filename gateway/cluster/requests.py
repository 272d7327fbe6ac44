"""Tracks a member's pending requests: local ones, and those that other members forwarded to it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.consensus.strategy import NOBODY, NodeId
from gateway.cluster.wire.commands import Outcome
from gateway.core.bounded import Bound, Level

# Limit (Cluster): Pending requests of one kind at a member.
# Beyond: The request is rejected.
ASKED_MAX: Final = 10_000  # applies to local and forwarded requests separately
HOSTED_NS: Final = 30_000_000_000  # how long a forwarded request is remembered

ASKED: Final = Bound(
    noun="cluster_asked",
    unit="requests",
    what="pending requests to the cluster's store",
    beyond="further requests are rejected",
    lost="refused",
    labels=("group",),
    holds=("Requests._asked", "Requests._hosted", "Requests._hosted_ids"),
)


class Refusal(msgspec.Struct, frozen=True):
    """The result of a request that was rejected and had no effect."""

    reason: str
    leader: NodeId = NOBODY


class Unknown(msgspec.Struct, frozen=True):
    """The result of a request that may have been applied, or may still be.

    Retry it with the same session and serial.
    """

    reason: str


Answer: TypeAlias = Outcome | Refusal | Unknown
Answered: TypeAlias = Callable[[Answer], None]


class _Asked(msgspec.Struct):
    answered: Answered
    until_ns: int


class _Hosted(msgspec.Struct):
    """A request forwarded by another member.

    It is kept after its response, so that a duplicate is ignored.
    """

    sender: NodeId
    id: int  # the request's ID at the sender
    until_ns: int


class Requests:
    """The pending requests. Each gets an ID and exactly one result."""

    def __init__(self, first_id: int, reply: Callable[[NodeId, int, Outcome | Refusal], None]) -> None:
        """IDs start at `first_id` and must not repeat across runs.

        `reply(to, id, answer)` responds to a forwarding member.
        """
        self._next_id = first_id
        self._reply: Final = reply
        self._asked: dict[int, _Asked] = {}
        self._hosted: dict[int, _Hosted] = {}
        self._hosted_ids: dict[tuple[NodeId, int], int] = {}
        self._refused = 0

    @property
    def are_waiting(self) -> bool:
        """Whether any local request is waiting for its result."""
        return bool(self._asked)

    def take(self, on_result: Answered, until_ns: int) -> int:
        """Register a local request and return its ID.

        If there are too many, reject it through the callback and return 0.
        """
        if len(self._asked) >= ASKED_MAX:
            self._refused += 1
            on_result(Refusal(f"too many pending requests: the limit is {ASKED_MAX}"))
            return 0
        number = self._next_id
        self._next_id += 1
        self._asked[number] = _Asked(on_result, until_ns)
        return number

    def host(self, sender: NodeId, number: int, now_ns: int) -> int:
        """Register a forwarded request and return its local ID, or 0 if it is a duplicate or there are too
        many.
        """
        key = (sender, number)
        if key in self._hosted_ids:
            return 0
        if len(self._hosted) >= ASKED_MAX:
            self._refused += 1
            self._reply(sender, number, Refusal(f"too many pending requests: the limit is {ASKED_MAX}"))
            return 0
        local_id = self._next_id
        self._next_id += 1
        self._hosted[local_id] = _Hosted(sender, number, now_ns + HOSTED_NS)
        self._hosted_ids[key] = local_id
        return local_id

    def finish(self, number: int, result: Answer) -> None:
        """Deliver a request's result. Does nothing if the request is no longer pending."""
        request = self._asked.pop(number, None)
        if request is not None:
            request.answered(result)
            return
        forwarded = self._hosted.get(number)
        if forwarded is not None and not isinstance(result, Unknown):
            self._reply(forwarded.sender, forwarded.id, result)

    def give_up(self, reason: str) -> None:
        """Complete all local requests with an unknown outcome, so that clients with a session
        retry at once.
        """
        pending, self._asked = self._asked, {}
        for request in pending.values():
            request.answered(Unknown(reason))

    def expire(self, now_ns: int) -> None:
        """Time out the local requests whose deadline has passed, and discard old forwarded ones."""
        for number in [number for number, request in self._asked.items() if now_ns >= request.until_ns]:
            self._asked.pop(number).answered(Unknown("request timed out"))
        while self._hosted and next(iter(self._hosted.values())).until_ns <= now_ns:
            forwarded = self._hosted.pop(next(iter(self._hosted)))
            del self._hosted_ids[forwarded.sender, forwarded.id]

    def level(self, group: int) -> Level:
        """Return the number of pending requests as a queue depth."""
        return ASKED.at(len(self._asked), ASKED_MAX, self._refused, str(group))
