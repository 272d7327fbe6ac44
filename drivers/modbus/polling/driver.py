"""The driver of one Modbus link: one request queue with writes first, scheduled scans, device demotion."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

import msgspec

from drivers.modbus.polling.commands import Commands
from drivers.modbus.polling.connection import ConnectionHistory
from drivers.modbus.polling.connection_watch import ConnectionWatch
from drivers.modbus.polling.device_scan import ReadJob, Scan
from drivers.modbus.polling.identify import IdentityInquiry
from drivers.modbus.polling.link_load import LinkLoad
from drivers.modbus.polling.parallel import OVERLOAD_EVENTS, AutomaticParallelism
from drivers.modbus.polling.request_queue import ConnectionPhase, RequestQueue
from drivers.modbus.polling.requests import URGENT_MAX, Reply, Request
from drivers.modbus.polling.retries import Retries
from drivers.modbus.polling.scanning import Scanning
from drivers.modbus.polling.write_targets import WriteTargets
from drivers.modbus.transport import AnySession
from drivers.modbus.wire.client import ClientSession, Event, Lost, TimedOut
from gateway.aio.endpoint import Endpoint
from gateway.aio.link_report import link_report
from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult
from gateway.core.contracts.gated_driver import WriteGuard
from gateway.core.driver import LinkReport
from gateway.core.errors import LinkError
from gateway.core.frames import FrameLog
from gateway.core.health.wire_counts import WireCounts
from gateway.core.point import Layout
from gateway.core.ports import Sink
from gateway.pipeline.commands.checks import HEARTBEAT_ISSUER

# maximum queueing time of the reads that probe for parallel request support
_PARALLEL_PROBE_TIMEOUT_NS: Final = 10_000_000_000
_READ_ONCE_TIMEOUT_NS: Final = 5_000_000_000  # maximum queueing time
_SAME_DEVICE_NS: Final = 60_000_000_000  # a reconnect within this time is assumed to reach the same device


class ModbusDriver:
    """The driver of one link and its devices: the pump's `Owner` and the command service's
    `CommandTarget`.
    """

    def __init__(
        self,
        *,
        name: str,
        peer: str,
        endpoint: Endpoint,
        session: AnySession,
        scans: Mapping[Layout, tuple[Scan, int, int]],
        writes: WriteTargets,
        sink: Sink,
        clock: Clock,
        timeout_ns: int,
        gap_ns: int = 0,
        pause_after_connect_ns: int = 0,
        inquiries: Sequence[IdentityInquiry] = (),
        is_network: bool = True,
        parallel_reads: Sequence[bytes] = (),
    ) -> None:
        """Initialise the driver.

        `scans` maps each layout to its scan, period and start offset, both in ns. `is_network` is true if the
        link uses connections, which a peer may close at any time; a serial port is simply available or lost.
        `parallel_reads` are used to probe how many concurrent requests the link's only device accepts.
        """
        self.name: Final = name
        self.endpoint: Final = endpoint
        self.session: Final = session
        self.units: Final = {scan.device.name: scan.device for scan, _every, _offset in scans.values()}
        self.devices: Final = {name: device.health for name, device in self.units.items()}
        self._clock = clock
        self._gap_ns = gap_ns
        self._pause_after_connect_ns = pause_after_connect_ns
        self._guard: Final = WriteGuard()
        self.use_gate: Final = self._guard.use_gate
        self._inquiries: Final = {inquiry.device.name: inquiry for inquiry in inquiries}
        self._connections: Final = (
            ConnectionHistory(endpoint.traffic, session.counters) if is_network else None
        )
        self._retries: Final = Retries(self.units, session.counters, self._pulse_ends_ns)
        self._queue: Final = RequestQueue(
            session,
            sink=sink,
            connections=self._connections,
            timeout_ns=timeout_ns,
            # a tag can be in a scan and in a named read
            reads_max=sum(
                2 * len(scan.layout) + scan.guard_count for scan, _every, _offset in scans.values()
            ),
            changed=self._set_timer,
            dropped=self._drop,
            renew=self._renew,
            is_read_only=self._guard.is_read_only,
            start_attempt=endpoint.start_attempt,
            retry_timeout_ns=self._retries.timeout_ns,
        )
        line = "the connection" if is_network else "the serial line"
        self._load: Final = LinkLoad(line, session.counters, self.units, clock.monotonic_ns())
        self.scanning: Final = Scanning(
            scans,
            load=self._load,
            queue=self._queue,
            endpoint=endpoint,
            inquiries=self._inquiries,
            sink=sink,
            clock=clock,
            changed=self._set_timer,
        )
        self._watch: Final = (
            None
            if self._connections is None
            else ConnectionWatch(
                name,
                self._connections,
                endpoint=endpoint,
                queue=self._queue,
                scanning=self.scanning,
                units=self.units,
                clock=clock,
            )
        )
        commands = Commands(
            name,
            writes,
            queue=self._queue,
            endpoint=endpoint,
            clock=clock,
            offline_reason=self.offline_reason,
            peer=peer,
            read_tags=self.read_tags,
            scratches={device.unit: device.scratch for device in self.units.values() if device.scratch},
        )
        self.peer: Final = peer
        self.writer: Final = commands.writer
        self.take_over: Final = commands.writer.take_over
        self._pulses: Final = commands.pulses
        self.store_pulses_in: Final = commands.pulses.use_store
        self.is_pulsing: Final = commands.pulses.is_pulsing
        self.end_pulses: Final = commands.pulses.end_all
        self._execute: Final = commands.execute
        self.precheck: Final = commands.precheck
        self.busy_reason: Final = commands.busy_reason
        self.validate_command: Final = commands.validate_command
        self.written_value: Final = commands.written_value
        self._parallelism: Final = (
            AutomaticParallelism(
                name,
                parallel_reads,
                send=self._send_concurrently,
                hold=self._hold_reads,
                session=session,
                clock=clock,
            )
            if parallel_reads and isinstance(session, ClientSession)
            else None
        )
        self._connected_ns = 0
        self._timer: DeadlineTimer | None = None

    # Life cycle

    def inherit(self, previous: object) -> None:
        """Keep track of the writes that a device may not have applied yet; see `InheritingDriver`."""
        if isinstance(previous, ModbusDriver) and previous.peer == self.peer:
            self.writer.inherit(previous.writer)

    async def run(self) -> None:
        """Keep the link open and run the scan schedule until cancelled."""
        loop = asyncio.get_running_loop()
        self._timer = DeadlineTimer(loop=loop, clock=self._clock, fire=self._on_timer)
        self.scanning.begin()
        self._set_timer()
        if self._parallelism is not None:
            self._parallelism.start(failed=self.endpoint.fail)
        try:
            self._pulses.resume()
            await self.endpoint.keep_connected(self, unreachable=self._mark_link_lost)
        finally:
            self._pulses.stop()
            if self._parallelism is not None:
                self._parallelism.end()
            self._timer.cancel()
            self._discard_pending()

    def _discard_pending(self) -> None:
        """Discard all pending requests, including any left behind by an internal error."""
        self._queue.phase = ConnectionPhase.LOST
        self._queue.probe_device = None
        self._queue.urgent.fail_all()
        self._queue.drain_reads()
        self.session.lost(self._clock.monotonic_ns())

    # `Owner` callbacks, called by the pump

    def link_up(self) -> None:
        """Handle a new connection. After an outage, all devices are retried immediately."""
        was_lost = self._queue.phase is ConnectionPhase.LOST
        self._queue.phase = ConnectionPhase.UP
        now_ns = self._clock.monotonic_ns()
        pause_ns = self._pause_after_connect_ns
        is_renewed = False
        if self._connections is not None:
            is_renewed = self._connections.was_unresponsive and self._connections.has_received
            pause_ns = max(pause_ns, self._connections.record_open())
        self._queue.not_before_ns = now_ns + pause_ns
        if was_lost or is_renewed:
            for device in self.units.values():
                device.on_reconnect()
        # The device may have been replaced. With frequent reconnects, do not assume that each time.
        if was_lost or now_ns - self._connected_ns >= _SAME_DEVICE_NS:
            for inquiry in self._inquiries.values():
                inquiry.restart()
            for scan in self.scanning.scans:
                scan.on_reconnect()
            if self._parallelism is not None:
                self._parallelism.renew()
        self._connected_ns = now_ns
        if was_lost or is_renewed:
            self.scanning.catch_up(self.scanning.scans, now_ns)
            self._pulses.retry_now()
        self._queue.fill(now_ns)

    def link_events(self, events: list[Event]) -> None:
        """Handle responses, exception responses and timeouts."""
        watch = self._watch
        if watch is not None and self._queue.phase is ConnectionPhase.BETWEEN:
            events = watch.requeue_lost(events)
        now_ns = self._clock.monotonic_ns()
        for event in events:
            job = event.token
            if job.__class__ is ReadJob:
                if event.__class__ is TimedOut and watch is not None and watch.is_still_unresponsive():
                    # no retries, or the last of many devices would keep good quality for minutes
                    job.attempts = job.scan.device.attempts
                self.scanning.handle_result(job, event, now_ns)
            elif job.__class__ is IdentityInquiry:
                if job.handle_response(event):
                    self._queue.inquiries.append(job)
            elif job.__class__ is Request and not job.reply.done():
                job.reply.set_result(event)
                self._retries.command_ns = now_ns
            if event.__class__ is TimedOut and event.was_sent and watch is not None:
                watch.on_timeout(job)
            if self._parallelism is not None and event.__class__ in OVERLOAD_EVENTS:
                self._parallelism.on_error(event)
        self.scanning.advance_soon(events, now_ns)
        if self.session.may_mismatch and self._queue.phase is ConnectionPhase.UP:
            self._renew("a late response could be matched to the wrong request")
        if not self._queue.phase.keeps_requests:
            # the link is lost: fail any reads that these events have queued
            self._fail_reads()
            return
        now_ns = self._clock.monotonic_ns()
        if self._gap_ns and self._queue.phase is ConnectionPhase.UP:
            self._queue.not_before_ns = now_ns + self._gap_ns
        # With several requests in flight, refill in groups: one TCP segment per request would cost more.
        if self._queue.urgent or self.session.capacity() * 2 >= self.session.in_flight_max:
            self._queue.fill(now_ns)

    def link_closing(self) -> None:
        """Mark the link as stopping. Modbus has no closing message, and a local close changes no values."""
        self._queue.phase = ConnectionPhase.STOPPING

    def link_down(self, reason: str) -> None:
        """Handle a closed connection: reconnect if the close was benign, otherwise mark the link as lost."""
        self.scanning.deliver_batches()
        self._queue.probe_device = None
        if self._queue.phase is ConnectionPhase.STOPPING:
            self._queue.urgent.fail()
            self._fail_reads()
            return
        self._queue.phase, reopen = ConnectionPhase.BETWEEN, None
        if self._connections is not None:
            in_flight = self.session.in_flight
            is_busy = in_flight > 0 or bool(self._queue)
            reopen = self._connections.record_close(in_flight=in_flight, is_busy=is_busy)
            made_progress = self._connections.made_progress(in_flight=in_flight)
            if reopen is not None and not self.endpoint.reopen(reopen, made_progress=made_progress):
                reopen = None
        if reopen is None:
            if self._connections is not None and self._connections.is_unanswered:
                reason = f"{reason} without a response; the device may accept only one client"
                self.endpoint.set_loss_reason(reason)
            self._mark_link_lost(reason)

    def _mark_link_lost(self, reason: str) -> None:
        """Mark the link as lost: fail all queued requests and report every point as bad."""
        self._queue.phase = ConnectionPhase.LOST
        for scan in self.scanning.scans:
            self.scanning.report_lost(scan, reason)
        self._queue.urgent.fail()
        self._fail_reads()

    def _hold_reads(self, hold: bool) -> None:  # noqa: FBT001 - the call is clear without a keyword
        self._queue.are_reads_held = hold
        if not hold:
            self._queue.fill(self._clock.monotonic_ns())
            self.endpoint.flush()

    async def _send_concurrently(self, reads: Sequence[bytes]) -> Sequence[Reply]:
        """Send `reads` concurrently to the link's only device and return the replies."""
        now_ns = self._clock.monotonic_ns()
        unit = next(iter(self.units.values())).unit
        futures = [self._queue.urgent.add(unit, pdu, now_ns + _PARALLEL_PROBE_TIMEOUT_NS) for pdu in reads]
        self._queue.fill(now_ns)
        self.endpoint.flush()
        return [await future for future in futures]

    def _renew(self, reason: str) -> None:
        assert self._watch is not None  # never called for a serial line
        self._watch.renew(reason)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depths and limits of the link's queues."""
        return (*self._queue.levels(), *self.endpoint.levels())

    def _pulse_ends_ns(self) -> list[int]:
        return self._pulses.end_times_ns()

    def _drop(self, job: ReadJob) -> None:
        """Discard a queued read whose scan has been aborted."""
        scan = job.scan
        self.scanning.continue_scan(scan, scan.skip(job, scan.aborted), self._clock.monotonic_ns())
        self.scanning.advance()

    def _fail_reads(self) -> None:
        now_ns = self._clock.monotonic_ns()
        for job in self._queue.drain_reads():
            self.scanning.handle_result(job, Lost(job, was_sent=False), now_ns)
        self.scanning.advance()

    # Scans

    def _on_timer(self, now_ns: int) -> None:
        try:
            self._tick(now_ns)
        except Exception as error:  # noqa: BLE001 - re-raised from `run`, where the supervisor sees it
            self.endpoint.fail(error)

    def _tick(self, now_ns: int) -> None:
        """Start due scans and the retries of busy and silent devices."""
        if self.scanning.advance_by_ns is not None:
            self.scanning.advance()
        self._queue.on_deadline(now_ns)
        if self._watch is not None:
            self._watch.check(now_ns)
        self.scanning.start(self.scanning.schedule.due(now_ns), now_ns)
        if self._retries.line.deadline_ns is not None:
            is_idle = not (self._queue or self.session.in_flight)
            if (device := self._retries.grant(now_ns, self.scanning.schedule, is_idle=is_idle)) is not None:
                self.scanning.read_now(device.scans, now_ns)
        self._queue.fill(now_ns)
        if self._queue.phase is ConnectionPhase.UP or self._queue:
            self.endpoint.wake()
        self._set_timer()

    def _set_timer(self) -> None:
        deadline_ns = self.scanning.schedule.deadline_ns()
        for other_ns in (
            self._queue.deadline_ns(),
            self.scanning.advance_by_ns,
            self._retries.line.deadline_ns,
        ):
            if other_ns is not None and (deadline_ns is None or other_ns < deadline_ns):
                deadline_ns = other_ns
        if self._timer is not None:
            self._timer.set(deadline_ns)

    # Status and operator requests

    @property
    def frames(self) -> FrameLog:
        """The log of recent frames, which is recorded only while a client is viewing it."""
        return self.session.frames

    def counts(self, now_ns: int) -> WireCounts:
        """Return the link's request and error counters."""
        counters = self.session.counters
        return WireCounts(
            requests=counters.requests,
            errors=sum(counters.exceptions.values()) + counters.mismatched + counters.garbage,
            timeouts=counters.timeouts,
            late=counters.late,
            mismatched=counters.mismatched,
            check_errors=counters.check_errors,
            refusals={str(code): count for code, count in sorted(counters.exceptions.items())},
            busy_ns=counters.busy_until(now_ns),
            in_flight=self.session.in_flight,
            in_flight_limit=self.session.in_flight_max,
        )

    def report(self, now_ns: int) -> LinkReport:
        """Return the link's status; see `LinkDriver.report`."""
        report = link_report(
            self.endpoint,
            self.counts(now_ns),
            self.devices.values(),
            points_read=self.scanning.points_read,
            paused_scans=self.scanning.paused_scans,
            overruns=self.scanning.overruns,
        )
        late = "" if isinstance(self.session, ClientSession) else self.session.unanswered.warning(now_ns)
        if warning := self._load.warning():
            report = msgspec.structs.replace(report, warning=warning)
        return report.with_losses(late) if late else report

    def read_now(self, device: str) -> None:
        """Read a device immediately; see `OnDemandDriver.read_now`."""
        unit, now_ns = self.units[device], self._clock.monotonic_ns()
        unit.on_reconnect()
        self.endpoint.skip_backoff()
        self.scanning.read_now(unit.scans, now_ns)
        self._queue.fill(now_ns)
        self.endpoint.wake()
        self._set_timer()

    def read_tags(self, device: str, tags: Iterable[str]) -> None:
        """Read at least `tags`, with requests that are sent after this call."""
        unit, names = self.units.get(device), set(tags)
        if unit is None or not self._queue.phase.keeps_requests:  # a broadcast address is never read
            return
        now_ns = self._clock.monotonic_ns()
        for scan in unit.scans:
            if columns := {scan.layout.index[name] for name in names if name in scan.layout.index}:
                self.scanning.read_columns(scan, columns, now_ns)
        self._queue.fill(now_ns)
        self.endpoint.wake()
        self._set_timer()

    read_named = read_tags

    def scan_again(self, layout: Layout) -> None:
        """Scan a layout now, or after its scan in progress; see `ScanRepeater`."""
        if not self._queue.phase.keeps_requests:
            return
        now_ns = self._clock.monotonic_ns()
        for scan in self.scanning.scans:
            if scan.layout is layout:
                self.scanning.read_again(scan, now_ns)
        self._queue.fill(now_ns)
        self.endpoint.wake()
        self._set_timer()

    async def read_once(self, unit: int, pdu: bytes) -> Reply:
        """Send one read request between the scans' requests, for "Find tags". Raises `LinkError`."""
        if not self._queue.phase.keeps_requests:
            raise LinkError(f"link {self.name} is down: {self.endpoint.reason_down}")
        if len(self._queue.urgent.waiting) >= URGENT_MAX // 2:  # the rest is left for commands
            raise LinkError(f"link {self.name} is busy with commands")
        now_ns = self._clock.monotonic_ns()
        reply = self._queue.urgent.add(unit, pdu, now_ns + _READ_ONCE_TIMEOUT_NS)
        self._queue.fill(now_ns)
        self.endpoint.wake()
        return await reply

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:
        """Execute a command; see `CommandTarget`."""
        if command.issuer == HEARTBEAT_ISSUER:
            self._retries.record_heartbeat(command.device, self._clock.monotonic_ns())
        return await self._execute(command, on_sent)

    def offline_reason(self, device: str) -> str:
        """Return the reason why a device cannot be written to now, or "" if it can."""
        if self._queue.phase is ConnectionPhase.LOST:
            return self.endpoint.reason_down
        unit = self.units.get(device)
        if unit is not None and unit.health.is_demoted:
            return unit.health.reason or "the device is not responding"
        return ""
