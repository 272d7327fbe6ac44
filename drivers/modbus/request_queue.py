"""What waits to be asked on one link: commands first, then who a device is, then the reads of scans."""

from __future__ import annotations

import enum
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from drivers.modbus.connection import ConnectionHistory
from drivers.modbus.device_scan import Device, ReadJob
from drivers.modbus.identify import IdentityInquiry
from drivers.modbus.requests import IN_FLIGHT, READS, CommandRequests
from drivers.modbus.transport import AnySession
from gateway.core.bounded import Level
from gateway.core.ports import Sink

HURRIED_WAIT_NS: Final = 2_000_000  # how long a continuous scan lets a command go first, before asking again


class Link(enum.Enum):
    """What may be sent on it now."""

    LOST = "lost"  # there is no connection, nor can one be made: all values are bad
    UP = "up"
    BETWEEN = "between"  # one connection is gone, as peers close them, and the next one is not there yet
    STOPPING = "stopping"  # we close it, which says nothing about the devices

    def __init__(self, word: str) -> None:
        self.is_kept: Final = word in {"up", "between"}
        """Whether what waits will be sent."""


class RequestQueue:
    """Of one link. What `fill` hands to the session is sent by the pump right after."""

    def __init__(
        self,
        session: AnySession,
        *,
        sink: Sink,
        connections: ConnectionHistory | None,
        timeout_ns: int,
        reads_max: int,
        changed: Callable[[], None],
        dropped: Callable[[ReadJob], None],
        renew: Callable[[str], None],
    ) -> None:
        """`changed()`: something else is due first. `dropped(job)`: of a scan that was given up meanwhile.

        `renew(reason)`: replace the connection before anything else is sent.
        """
        self.link = Link.LOST
        self.urgent: Final = CommandRequests()
        self.inquiries: Final[deque[IdentityInquiry]] = deque()  # at most one for each device
        self.witness: Device | None = None  # asked next, to learn whether anything is answered
        self.not_before_ns = 0  # the gap behind the last answer, or the pause behind connecting
        self._reads: deque[ReadJob] = deque()
        self._later: deque[tuple[int, ReadJob]] = deque()  # all wait equally long, so it is sorted
        self.are_reads_held = False  # scans wait while something is tried; commands do not
        self._is_gap_awaited = False
        self._resume_ns = 0  # when to go on with continuous reads that let a command go first; 0: none waits
        self._session: Final = session
        self._sink: Final = sink
        self._connections: Final = connections
        self._timeout_ns: Final = timeout_ns
        self._reads_max: Final = reads_max
        self._changed: Final = changed
        self._dropped: Final = dropped
        self._renew: Final = renew

    def __bool__(self) -> bool:
        """Whether anything waits for a connection."""
        return bool(self._reads or self.urgent or self.inquiries or self.witness)

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        reads = len(self._reads) + len(self._later) + len(self.inquiries)
        return (
            READS.at(reads, self._reads_max),
            self.urgent.level(),
            IN_FLIGHT.at(self._session.in_flight, self._session.in_flight_max),
        )

    def put(self, jobs: Iterable[ReadJob]) -> None:
        """Behind the others."""
        self._reads.extend(jobs)

    def put_first(self, jobs: Sequence[ReadJob]) -> None:
        """Before the others, in their order."""
        self._reads.extendleft(reversed(jobs))

    def put_later(self, jobs: Iterable[ReadJob], at_ns: int) -> None:
        """Once a busy device had some time."""
        self._later.extend([(at_ns, job) for job in jobs])

    def take_reads(self) -> list[ReadJob]:
        """All of them: nobody is there who could answer."""
        self.inquiries.clear()
        waiting = [*self._reads, *(job for _due, job in self._later)]
        self._reads.clear()
        self._later.clear()
        return waiting

    def on_deadline(self, now_ns: int) -> None:
        """What waited for its time joins the others."""
        self._resume_ns = 0
        while self._later and self._later[0][0] <= now_ns:
            self._reads.append(self._later.popleft()[1])

    def deadline_ns(self) -> int | None:
        """When `on_deadline` and `fill` want to be called."""
        deadline_ns = self._later[0][0] if self._later else None
        if self._is_gap_awaited:
            gap_ns = self.not_before_ns
            deadline_ns = gap_ns if deadline_ns is None else min(deadline_ns, gap_ns)
        if self._resume_ns:
            deadline_ns = self._resume_ns if deadline_ns is None else min(deadline_ns, self._resume_ns)
        return deadline_ns

    def fill(self, now_ns: int) -> None:
        """Hand out as many requests as the link takes."""
        session, urgent, reads = self._session, self.urgent, self._reads
        is_early = now_ns < self.not_before_ns
        self._is_gap_awaited = is_early and bool(reads or urgent or self.inquiries)
        if is_early:
            self._changed()
            return
        # What a connection ended under goes first on the next one: it may end behind one answer, too.
        is_read_first = bool(reads) and reads[0].was_cut
        is_hurried = self._sink.is_hurried()
        room = session.capacity()
        while room > 0 and self.link is Link.UP:
            if urgent.waiting and not is_read_first:
                if self._is_near_end():
                    return
                if (request := urgent.take(now_ns)) is not None:
                    request.sent_ns = now_ns
                    room -= 1
                    session.request(
                        request.unit, request.pdu, token=request, timeout_ns=self._timeout_ns, now_ns=now_ns
                    )
            elif self.witness is not None:
                device, self.witness = self.witness, None
                self._ask(device, device.question(), device, now_ns)
                room -= 1
            elif self.inquiries:
                inquiry = self.inquiries.popleft()
                self._ask(inquiry.device, inquiry.request(), inquiry, now_ns)
                room -= 1
            elif reads and not self.are_reads_held:
                if is_hurried and reads[0].scan.is_continuous:
                    self._resume_ns = now_ns + HURRIED_WAIT_NS
                    self._changed()
                    return
                job = reads.popleft()
                is_read_first = False
                if job.scan.aborted:
                    self._dropped(job)
                    continue
                device, job.sent_ns = job.scan.device, now_ns
                room -= 1
                session.request(
                    device.unit, job.block.pdu, token=job, timeout_ns=device.timeout_ns, now_ns=now_ns
                )
            else:
                return

    def _ask(self, device: Device, pdu: bytes, token: object, now_ns: int) -> None:
        self._session.request(device.unit, pdu, token=token, timeout_ns=device.timeout_ns, now_ns=now_ns)

    def _is_near_end(self) -> bool:
        """Where a write meets the end of a connection nobody knows whether it was carried out: renew it."""
        if self._connections is None or not self._connections.is_near_end:
            return False
        if not self._session.in_flight:
            self._renew("the device closes it behind so many answers")
        return True
