"""Requests for commands, which go out before any read, and how many of them and of reads may wait."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Final, TypeAlias

from drivers.modbus.wire.client import Event, Lost
from gateway.core.bounded import Bound, Level

URGENT_MAX: Final = 256  # requests for commands waiting at once; more are rejected

_READS: Final = frozenset({1, 2, 3, 4})  # function codes

Reply: TypeAlias = Event | None
"""What became of a request; None: its time ran out before it was sent."""


class Request:
    """One request for a command: goes out before any read that has not."""

    __slots__ = ("answer", "deadline_ns", "pdu", "sent_ns", "unit", "was_cut")

    def __init__(self, *, unit: int, pdu: bytes, deadline_ns: int, answer: asyncio.Future[Reply]) -> None:
        self.unit = unit
        self.pdu = pdu
        self.deadline_ns = deadline_ns
        self.answer = answer
        self.sent_ns = 0
        self.was_cut = False  # a connection was closed instead of an answer to it


class CommandRequests:
    """The requests for commands of one link: first come, first sent."""

    def __init__(self) -> None:
        self.waiting: deque[Request] = deque()
        self._asked: set[Request] = set()  # those without an answer, waiting and sent
        self._refused = 0

    def __bool__(self) -> bool:
        """Whether any waits."""
        return bool(self.waiting)

    def has_room(self) -> bool:
        """Whether one more may wait; counted where not."""
        is_full = len(self.waiting) >= URGENT_MAX
        self._refused += is_full
        return not is_full

    def add(self, unit: int, pdu: bytes, deadline_ns: int) -> asyncio.Future[Reply]:
        """One more waits; its answer."""
        answer: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()
        one = Request(unit=unit, pdu=pdu, deadline_ns=deadline_ns, answer=answer)
        self._asked.add(one)
        answer.add_done_callback(lambda _answer: self._asked.discard(one))
        self.waiting.append(one)
        return answer

    def again(self, request: Request, *, was_sent: bool) -> bool:
        """The connection was closed under it: ask again on the next one, where that can do no harm."""
        if was_sent and (request.was_cut or request.pdu[0] not in _READS):
            return False
        request.was_cut = request.was_cut or was_sent
        self.waiting.appendleft(request)
        return True

    def take(self, now_ns: int) -> Request | None:
        """The next to send; None where none is worth it any more."""
        while self.waiting:
            request = self.waiting.popleft()
            if request.answer.done():
                continue
            if now_ns < request.deadline_ns:
                return request
            request.answer.set_result(None)
        return None

    def fail(self) -> None:
        """The link is gone: what waits is not sent."""
        for request in self.waiting:
            if not request.answer.done():
                request.answer.set_result(Lost(request, was_sent=False))
        self.waiting.clear()

    def forget(self) -> None:
        """The driver ends: nobody will answer what was sent."""
        self.fail()
        for request in self._asked:
            if not request.answer.done():
                request.answer.set_result(Lost(request, was_sent=True))

    def level(self) -> Level:
        """How many wait."""
        return URGENT.at(len(self.waiting), URGENT_MAX, self._refused)


READS: Final = Bound(
    noun="link_waiting_reads",
    unit="requests",
    what="reads that wait for the link, at most one for each tag",
    beyond="cannot happen: a scan starts after the last one has ended",
    lost="",
    labels=("link",),
    holds=(
        "request_queue.RequestQueue._reads",
        "request_queue.RequestQueue._later",
        "request_queue.RequestQueue.inquiries",
    ),
)
URGENT: Final = Bound(
    noun="link_waiting_writes",
    unit="requests",
    what="writes and read-backs of commands that wait for the link",
    beyond="further commands are refused",
    lost="refused",
    labels=("link",),
    holds=("requests.CommandRequests.waiting",),
)
IN_FLIGHT: Final = Bound(
    noun="link_in_flight",
    unit="requests",
    what="requests that are sent and not answered (`max_in_flight`)",
    beyond="further ones wait",
    lost="",
    labels=("link",),
)
