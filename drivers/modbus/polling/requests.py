"""The queue of command requests, which are sent before any read, and the limits of the link's queues."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Final, TypeAlias

from drivers.modbus.polling.scratch import ScratchWrite
from drivers.modbus.wire.client import Event, Lost
from gateway.aio.transport.device_socket import Attempt
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.ordered_set import OrderedSet

URGENT_MAX: Final = 256  # maximum number of queued command requests; more are rejected

READ_FUNCTIONS: Final = frozenset({1, 2, 3, 4})

Reply: TypeAlias = Event | None
"""The result of a request; None if it expired or was withdrawn before it was sent."""


class Request:
    """One request of a command. It is sent before any queued read."""

    __slots__ = (
        "attempt",
        "deadline_ns",
        "is_withdrawn",
        "pdu",
        "reply",
        "scratch",
        "sent_ns",
        "unit",
        "was_cut",
    )

    def __init__(self, *, unit: int, pdu: bytes, deadline_ns: int, reply: asyncio.Future[Reply]) -> None:
        self.unit = unit
        self.pdu = pdu
        self.deadline_ns = deadline_ns
        self.reply = reply
        self.is_withdrawn: Callable[[], bool] | None = None
        self.attempt: Attempt | None = None  # of a write, which must not arrive after it was given up
        self.scratch: ScratchWrite | None = None  # set if a read may be sent as function 23
        self.sent_ns = 0
        self.was_cut = False  # the peer closed the connection instead of responding to this request


class CommandRequests:
    """The FIFO queue of command requests of one link."""

    def __init__(self) -> None:
        self.waiting: deque[Request] = deque()
        self._pending: OrderedSet[Request] = OrderedSet()  # all unanswered requests, queued or sent
        self._rejected = 0

    def __bool__(self) -> bool:
        """Return whether any request is queued."""
        return bool(self.waiting)

    def has_capacity(self) -> bool:
        """Return whether another request can be queued. If not, count a rejection."""
        is_full = len(self.waiting) >= URGENT_MAX
        self._rejected += is_full
        return not is_full

    def add(
        self,
        unit: int,
        pdu: bytes,
        deadline_ns: int,
        is_withdrawn: Callable[[], bool] | None = None,
        attempt: Attempt | None = None,
        scratch: ScratchWrite | None = None,
    ) -> asyncio.Future[Reply]:
        """Queue a request and return a future for its reply. `is_withdrawn` is called at its turn."""
        future: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()
        request = Request(unit=unit, pdu=pdu, deadline_ns=deadline_ns, reply=future)
        request.is_withdrawn, request.attempt, request.scratch = is_withdrawn, attempt, scratch
        self._pending.add(request)
        future.add_done_callback(lambda _future: self._pending.discard(request))
        self.waiting.append(request)
        return future

    def requeue(self, request: Request, *, was_sent: bool) -> bool:
        """Requeue a request lost with its connection if that is safe, and return whether it was requeued."""
        if was_sent and (request.was_cut or request.pdu[0] not in READ_FUNCTIONS):
            return False
        request.was_cut = request.was_cut or was_sent
        self.waiting.appendleft(request)
        return True

    def take(self, now_ns: int) -> Request | None:
        """Dequeue the next request that is not done, expired or withdrawn, or return None."""
        while self.waiting:
            request = self.waiting.popleft()
            if request.reply.done():
                continue
            if now_ns < request.deadline_ns and not (request.is_withdrawn and request.is_withdrawn()):
                return request
            request.reply.set_result(None)
        return None

    def fail(self) -> None:
        """Fail all queued requests as unsent because the link is lost."""
        for request in self.waiting:
            if not request.reply.done():
                request.reply.set_result(Lost(request, was_sent=False))
        self.waiting.clear()

    def fail_all(self) -> None:
        """Fail all queued and sent requests because the driver is stopping."""
        self.fail()
        for request in self._pending:
            if not request.reply.done():
                request.reply.set_result(Lost(request, was_sent=True))

    def level(self) -> QueueLevel:
        """Return the queue's depth, limit and rejection count."""
        return URGENT.at(len(self.waiting), URGENT_MAX, self._rejected)


READS: Final = QueueLimit(
    noun="link_waiting_reads",
    unit="requests",
    what="queued reads, at most two per tag",
    beyond="cannot happen: a scan starts only after the previous one has ended",
    lost="",
    labels=("link",),
    holds=(
        "request_queue.RequestQueue._reads",
        "request_queue.RequestQueue._delayed",
        "request_queue.RequestQueue.inquiries",
    ),
)
URGENT: Final = QueueLimit(
    noun="link_waiting_writes",
    unit="requests",
    what="queued writes and read-backs of commands",
    beyond="further commands are rejected",
    lost="refused",
    labels=("link",),
    holds=("requests.CommandRequests.waiting",),
)
IN_FLIGHT: Final = QueueLimit(
    noun="link_in_flight",
    unit="requests",
    what="requests awaiting a response (`max_in_flight`)",
    beyond="further requests are queued",
    lost="",
    labels=("link",),
)
