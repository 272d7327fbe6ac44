"""The request queue of one link: commands first, then device identification, then scan reads."""

from __future__ import annotations

import bisect
import enum
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from drivers.modbus.polling.connection import ConnectionHistory
from drivers.modbus.polling.device_scan import Device, ReadJob
from drivers.modbus.polling.identify import IdentityInquiry
from drivers.modbus.polling.requests import IN_FLIGHT, READS, CommandRequests
from drivers.modbus.polling.scratch import ScratchWrite
from drivers.modbus.transport import AnySession
from gateway.aio.transport.device_socket import Attempt
from gateway.core.bounded import QueueLevel
from gateway.core.ports import Sink

YIELD_TO_COMMAND_NS: Final = 2_000_000  # how long a continuous scan yields to a command before checking again
_GAP_CHECK_NS: Final = 30_000_000  # how often the retry of a silent device looks for a gap between writes


class ConnectionPhase(enum.Enum):
    """The connection state of a link, which determines whether requests can be sent."""

    LOST = "lost"  # no connection can be established; all values are bad
    UP = "up"
    BETWEEN = "between"  # reconnecting after a routine close
    STOPPING = "stopping"  # closed by the gateway, which implies nothing about the devices

    def __init__(self, value: str) -> None:
        self.keeps_requests: Final = value in {"up", "between"}
        """Whether queued requests will still be sent in this state."""


class RequestQueue:
    """The request queue of one link. `fill` passes requests to the session, and the pump then sends them."""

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
        is_read_only: Callable[[], bool],
        start_attempt: Callable[[Attempt], None],
        retry_timeout_ns: Callable[[Device, int], int | None],
    ) -> None:
        """Initialise the queue.

        `changed()` is called when the next deadline changes, and `dropped(job)` for a job whose scan has been
        aborted. `renew(reason)` must replace the connection before anything else is sent.
        `retry_timeout_ns` is `Retries.timeout_ns`.
        """
        self.phase = ConnectionPhase.LOST
        self.urgent: Final = CommandRequests()
        self.inquiries: Final[deque[IdentityInquiry]] = deque()  # at most one for each device
        self.probe_device: Device | None = None  # device to query next, to test whether the connection works
        self.not_before_ns = 0  # end of the gap after the last response, or of the pause after connecting
        self._reads: deque[ReadJob] = deque()
        self._delayed: deque[tuple[int, ReadJob]] = deque()  # sorted by time
        self.are_reads_held = False  # pauses scans, but not commands, during a parallelism probe
        self._is_gap_awaited = False
        self._resume_ns = 0  # when to resume continuous reads that yielded to a command; 0: none are waiting
        self._session: Final = session
        self._sink: Final = sink
        self._connections: Final = connections
        self.timeout_ns: Final = timeout_ns
        self._reads_max: Final = reads_max
        self._changed: Final = changed
        self._dropped: Final = dropped
        self._renew: Final = renew
        self._is_read_only: Final = is_read_only
        self._start_attempt: Final = start_attempt
        self._retry_timeout_ns: Final = retry_timeout_ns

    def __bool__(self) -> bool:
        """Return whether any request is waiting to be sent."""
        return bool(self._reads or self.urgent or self.inquiries or self.probe_device)

    def can_fill(self) -> bool:
        """Return whether the queued reads can use all of the session's capacity."""
        return len(self._reads) >= self._session.in_flight_max

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depths and limits of the read, command and in-flight queues."""
        reads = len(self._reads) + len(self._delayed) + len(self.inquiries)
        return (
            READS.at(reads, self._reads_max),
            self.urgent.level(),
            IN_FLIGHT.at(self._session.in_flight, self._session.in_flight_max),
        )

    def put(self, jobs: Iterable[ReadJob]) -> None:
        """Append jobs to the end of the queue."""
        self._reads.extend(jobs)

    def put_first(self, jobs: Sequence[ReadJob]) -> None:
        """Insert jobs at the front of the queue, preserving their order."""
        self._reads.extendleft(reversed(jobs))

    def put_named(self, jobs: Iterable[ReadJob]) -> None:
        """Insert named reads near the front. They alternate with the scans, which therefore cannot starve."""
        reads, position = self._reads, 1
        for job in jobs:
            while any(reads[at].is_named for at in (position - 1, position) if at < len(reads)):
                position += 1
            reads.insert(position, job)

    def put_later(self, jobs: Iterable[ReadJob], at_ns: int) -> None:
        """Queue jobs for a retry at `at_ns`, to give a busy device time."""
        for job in jobs:
            bisect.insort(self._delayed, (at_ns, job), key=lambda delayed: delayed[0])

    def prefer_responding(self) -> None:
        """After a timeout, move the reads of the devices that responded last to the front.

        Devices that have just failed go last. They cannot starve, because later reads queue behind them.
        """

        def rank(job: ReadJob) -> tuple[bool, int]:
            device = job.scan.device
            return (True, 0) if device.health.consecutive_failures else (False, -device.responded_ns)

        reads = sorted(self._reads, key=rank)
        self._reads.clear()
        self._reads.extend(reads)

    def drain_reads(self) -> list[ReadJob]:
        """Remove and return all queued reads, and discard identification requests.

        Used when the link is lost.
        """
        self.inquiries.clear()
        waiting = [*self._reads, *(job for _due, job in self._delayed)]
        self._reads.clear()
        self._delayed.clear()
        return waiting

    def on_deadline(self, now_ns: int) -> None:
        """Move delayed jobs that are due to the read queue."""
        self._resume_ns = 0
        while self._delayed and self._delayed[0][0] <= now_ns:
            self._reads.append(self._delayed.popleft()[1])

    def deadline_ns(self) -> int | None:
        """Return when `on_deadline` and `fill` should next be called, or None."""
        deadline_ns = self._delayed[0][0] if self._delayed else None
        if self._is_gap_awaited:
            gap_ns = self.not_before_ns
            deadline_ns = gap_ns if deadline_ns is None else min(deadline_ns, gap_ns)
        if self._resume_ns:
            deadline_ns = self._resume_ns if deadline_ns is None else min(deadline_ns, self._resume_ns)
        return deadline_ns

    def fill(self, now_ns: int) -> None:
        """Pass as many queued requests to the session as it has capacity for."""
        session, urgent, reads = self._session, self.urgent, self._reads
        is_early = now_ns < self.not_before_ns
        self._is_gap_awaited = is_early and bool(reads or urgent or self.inquiries)
        if is_early:
            self._changed()
            return
        # A read interrupted by a close goes first, since this connection may also close after one response.
        is_read_first = bool(reads) and reads[0].was_cut
        is_hurried = self._sink.is_hurried()
        capacity = session.capacity()
        while capacity > 0 and self.phase is ConnectionPhase.UP:
            if urgent.waiting and not is_read_first:
                if self._is_about_to_close():
                    return
                if (request := urgent.take(now_ns)) is not None:
                    request.sent_ns = now_ns
                    capacity -= 1
                    if request.attempt is not None:
                        self._start_attempt(request.attempt)
                    pdu = self._with_scratch(request.pdu, request.scratch)
                    session.request(
                        request.unit, pdu, token=request, timeout_ns=self.timeout_ns, now_ns=now_ns
                    )
            elif self.probe_device is not None:
                device, self.probe_device = self.probe_device, None
                self._send_request(device, device.probe_pdu(), device, now_ns)
                capacity -= 1
            elif self.inquiries:
                inquiry = self.inquiries.popleft()
                self._send_request(inquiry.device, inquiry.request(), inquiry, now_ns)
                capacity -= 1
            elif reads and not self.are_reads_held:
                if is_hurried and reads[0].scan.is_continuous:
                    self._resume_ns = now_ns + YIELD_TO_COMMAND_NS
                    self._changed()
                    return
                job = reads.popleft()
                is_read_first = False
                if job.scan.aborted:
                    self._dropped(job)
                    continue
                capacity -= self._send_read(job, now_ns)
            else:
                return

    def _send_read(self, job: ReadJob, now_ns: int) -> bool:
        """Send a read, or postpone that of a silent device. Return whether it was sent."""
        device, pdu = job.scan.device, job.block.pdu
        is_retry = not device.health.is_responding and device.health.is_demoted
        timeout_ns = self._retry_timeout_ns(device, now_ns) if is_retry else device.timeout_ns
        if timeout_ns is None:
            self.put_later((job,), now_ns + _GAP_CHECK_NS)
            self._changed()
            return False
        if device.scratch is not None:
            pdu = self._with_scratch(pdu, device.scratch)
        job.sent_ns = now_ns
        self._session.request(device.unit, pdu, token=job, timeout_ns=timeout_ns, now_ns=now_ns)
        return True

    def _send_request(self, device: Device, pdu: bytes, token: object, now_ns: int) -> None:
        pdu = self._with_scratch(pdu, device.scratch)
        self._session.request(device.unit, pdu, token=token, timeout_ns=device.timeout_ns, now_ns=now_ns)

    def _with_scratch(self, pdu: bytes, scratch: ScratchWrite | None) -> bytes:
        """Return the request to send now. A gateway that may not write reads with function 3."""
        return pdu if scratch is None or self._is_read_only() else scratch.combined_with(pdu)

    def _is_about_to_close(self) -> bool:
        """Return whether the peer is about to close the connection, and renew it if it is idle.

        A write that coincides with the close would have an unknown outcome.
        """
        if self._connections is None or not self._connections.is_near_end:
            return False
        if not self._session.in_flight:
            self._renew("the device is about to close the connection after its usual number of responses")
        return True
