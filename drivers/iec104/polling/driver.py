"""The controlling station of a link.

One connection carries data while the others stand by; N(R) advances as frames reach the disk.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Sequence
from typing import ClassVar, Final

import msgspec

from drivers.iec104.information import COMMAND_OF
from drivers.iec104.polling.command import Executor, StationCommands
from drivers.iec104.polling.connection import Connection
from drivers.iec104.polling.device import Device
from drivers.iec104.polling.inquiry import INQUIRIES, QUEUE_MAX
from drivers.iec104.polling.journal_writer import JournalWriter
from drivers.iec104.polling.reports import Reports
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.events import (
    AcknowledgementDue,
    Event,
    Ignored,
    Lost,
    Received,
    Started,
    Stopped,
)
from drivers.iec104.wire.link_layer import LinkLayer
from drivers.iec104.wire.session import State
from drivers.iec104.wire.window import UNACKNOWLEDGED_MAX
from gateway.aio.endpoint import Endpoint, LinkState, Reopen
from gateway.aio.link_report import link_report
from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.aio.transport.close_cause import CloseCause
from gateway.aio.transport.device_socket import Attempt
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.driver import LinkReport
from gateway.core.formatting import first_few
from gateway.core.frames import FrameLog
from gateway.core.health.wire_counts import WireCounts
from gateway.core.pair.duty import OutputGate
from gateway.core.ports import Sink
from gateway.kit.event_batcher import COMM_LOST
from gateway.kit.ignored_input import IgnoredInput
from gateway.kit.lost_values import LostValues
from gateway.kit.parse_error_log import ParseErrorLog

_log = logging.getLogger("drivers.iec104")

# time allowed for failover to another connection before all values become bad
SWITCH_NS: Final = 2_000_000_000
TEST_NS: Final = 5_000_000_000  # idle time while a response is outstanding, after which a test frame is sent
IDLE_NS: Final = 5_000_000_000  # a station that disconnects after this much idle time will accept a reconnect
DRAIN_S: Final = 2.0  # how long a reload waits for the confirmation of STOPDT
_DRAIN_POLL_S: Final = 0.01
HELD: Final = QueueLimit(
    noun="iec104_held",
    unit="frames",
    what="received frames that are not yet on disk",
    beyond="the connection is closed and the station resends the frames",
    lost="",
    labels=("link",),
    holds=("journal_writer.JournalWriter._accepted",),
)
WINDOW_FULL: Final = "the send window is full: earlier frames are not yet acknowledged"


class Iec104Driver:
    """The driver of a link and all its stations.

    It is the `Group` of its connections and a `CommandTarget` for the command service.
    """

    _writer_type: ClassVar[type[JournalWriter]] = JournalWriter

    def __init__(
        self,
        *,
        name: str,
        make_stations: Callable[[Iec104Driver], Sequence[Device]],
        make_connections: Callable[[Iec104Driver], Sequence[Connection]],
        make_commands: Callable[[Iec104Driver], tuple[StationCommands, Executor]],
        frames: FrameLog,
        sink: Sink,
        clock: Clock,
        waits_for_disk: bool = True,
    ) -> None:
        """Connections are given in order of preference.

        With `waits_for_disk`, frames are acknowledged only after they are committed.
        """
        self.name: Final = name
        self.frames: Final = frames
        self.observers: Final[set[Callable[[Asdu], None]]] = set()  # get every decoded ASDU, for "Find tags"
        self.stations: Final = {station.common_address: station for station in make_stations(self)}
        self.devices: Final = {station.name: station.health for station in self.stations.values()}
        self._connections: Final = tuple(make_connections(self))
        # the connection that carries the data, or has been asked to start
        self._active: Connection | None = None
        self._commands, executor = make_commands(self)
        self._executor: Final = executor
        self.execute: Final = executor.execute
        self.validate_command: Final = executor.validate_command
        self.written_value: Final = executor.written_value
        self.select: Final = executor.select
        self.cancel: Final = executor.cancel
        self._sink: Final = sink
        self._clock: Final = clock
        self._ignored: Final = IgnoredInput(name, clock)
        self._timer: DeadlineTimer | None = None
        self._is_flowing = False
        self._grace_ns = 0  # during failover, the link is reported as up until this time
        self._station_ns: int | None = None  # no later than the earliest deadline of any station
        self._lost: Final = LostValues(sink, clock)
        self._parse_errors: Final = ParseErrorLog(_log, clock=clock, link=name)
        self._reports: Final = Reports(
            name, self.stations, codec=self.session.codec, sink=sink, parse_errors=self._parse_errors
        )
        self._writer: Final = self._writer_type(
            name, self._reports, sink=sink, clock=clock, waits_for_disk=waits_for_disk
        )
        self._has_pending_requests = False  # whether a station has outstanding requests
        self._tested_ns = 0  # when the last test frame was sent because of an outstanding request
        self._started_ns = 0  # when data transfer last started
        self._last_received_ns: int | None = None  # arrival time of the last ASDU on the active connection

    # Lifecycle

    def use_gate(self, gate: OutputGate) -> None:
        """Set clocks and freeze counters only while the gateway is active. Implements `UsesGate`."""
        for station in self.stations.values():
            station.guard.use_gate(gate)

    def take_over(self) -> None:
        """Send the deferred writes. Implements `TakingOverDriver`."""
        if self._is_flowing:
            now_ns = self._station_ns = self._clock.monotonic_ns()
            for station in self.stations.values():
                station.take_over(now_ns)
            self._set_timer()

    async def run(self) -> None:
        """Keep every connection open until cancelled."""
        loop = asyncio.get_running_loop()
        self._timer = DeadlineTimer(loop=loop, clock=self._clock, fire=self._on_timer)
        self._expect_loss(self._clock.monotonic_ns() + SWITCH_NS)
        self._set_timer()
        try:
            if len(self._connections) == 1:
                await self._connections[0].run()
                return
            async with asyncio.TaskGroup() as group:
                for connection in self._connections:
                    group.create_task(connection.run(), name=f"{self.name} {connection.endpoint.address}")
        finally:
            self._timer.cancel()
            self._writer.put_accepted(self._clock.monotonic_ns(), is_stopping=True)

    async def drain(self) -> None:
        """Stop data transfer and receive the frames in flight, which not every station would send again."""
        connection = self._active
        if connection is None or connection.session.state is not State.STARTED or self._sink.is_blocked():
            return
        connection.session.stop()
        connection.endpoint.wake()
        async with asyncio.timeout(DRAIN_S):
            while connection is self._active and self._is_flowing:
                self._sink.commit_soon()  # the station confirms only when all its frames are acknowledged
                await asyncio.sleep(_DRAIN_POLL_S)

    @property
    def session(self) -> LinkLayer:
        """The session of the active connection, or of the first connection if none is active."""
        return (self._active or self._connections[0]).session

    @property
    def endpoint(self) -> Endpoint:
        """The endpoint of the active connection, or of the first connection if none is active."""
        return (self._active or self._connections[0]).endpoint

    def report(self, now_ns: int) -> LinkReport:
        """Return the status of the link; see `LinkDriver.report`."""
        report = link_report(
            self.endpoint,
            self.counts(now_ns),
            self.devices.values(),
            points_read=self.points_read,
        )
        unreadable = self._parse_errors
        self._ignored.follow(
            "unreadable frames", f"unreadable frame: {unreadable.last_loss}", total=unreadable.lost
        )
        self._ignored.follow("reports of other stations", "", total=self.unknown_stations.total())
        unmapped = sum(station.intake.unmapped.count for station in self.stations.values())
        self._ignored.follow("values without a tag", "", total=unmapped)
        report = self._ignored.apply_to(self._with_unreported_tags(report, now_ns))
        if not report.is_up or now_ns < self._grace_ns or self._is_receiving_values():
            return report
        if not self._is_flowing:
            return msgspec.structs.replace(report, state=LinkState.CONNECTING, reason=self.offline_reason(""))
        error = next((health.reason for health in self.devices.values() if health.reason), "")
        state = LinkState.DOWN if error else LinkState.CONNECTING
        reason = f"connected, but no station sends values: {error or 'waiting for the interrogation'}"
        return msgspec.structs.replace(report, state=state, reason=reason, is_unresponsive=True)

    def _with_unreported_tags(self, report: LinkReport, now_ns: int) -> LinkReport:
        """Name the tags that were never sent. A single point may be fleeting, so it is no fault."""
        families: dict[str, str] = {}
        for station in self.stations.values():
            families |= station.intake.never_reported(now_ns)
        if not families or not report.is_up:
            return report
        remark = f"the station has never sent {first_few(list(families), 3)}: check the addresses"
        return msgspec.structs.replace(
            report,
            warning="; ".join(filter(None, [report.warning, remark])),
            overdue_tags=tuple([name for name, family in families.items() if family != "single"]),
        )

    def _is_receiving_values(self) -> bool:
        stations = self.stations.values()
        return self._is_flowing and (not stations or any(station.is_delivering for station in stations))

    def counts(self, now_ns: int) -> WireCounts:  # noqa: ARG002 - frames are sent on demand
        """Return the traffic counters summed over all connections. Each I frame sent counts as a request."""
        counters = [connection.session.counters for connection in self._connections]
        return WireCounts(
            requests=sum(counter.i_sent for counter in counters),
            errors=sum(counter.violations + counter.not_understood for counter in counters)
            + sum(health.failure_count for health in self.devices.values()),
            timeouts=sum(counter.no_response for counter in counters),
            late=sum(counter.unasked for counter in counters),
            in_flight=self.session.in_flight,
            in_flight_limit=self.session.settings.k,
        )

    @property
    def points_read(self) -> int:
        """The number of values received since start-up."""
        return sum(station.intake.gathered.values_taken for station in self.stations.values())

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depth and limit of each bounded queue of the link."""
        owed = sum(len(connection.uncommitted) for connection in self._connections)
        uncommitted = HELD.at(len(self._writer) + owed, UNACKNOWLEDGED_MAX)
        unsent = [level for connection in self._connections for level in connection.endpoint.levels()]
        first = unsent[0]
        depth, limit = sum(level.depth for level in unsent), sum(level.limit for level in unsent)
        waiting = sum(station.waiting for station in self.stations.values())
        inquiries = INQUIRIES.at(waiting, QUEUE_MAX * len(self.stations))
        return uncommitted, inquiries, *self._executor.levels(), first.bound.at(depth, limit)

    def read_now(self, device: str) -> None:
        """Interrogate `device` as soon as possible; see `OnDemandDriver.read_now`."""
        for connection in self._connections:
            connection.endpoint.skip_backoff()
        now_ns = self._clock.monotonic_ns()
        next(station for station in self.stations.values() if station.name == device).read_now(now_ns)
        self._reports.deadlines_changed = True
        self._set_timer()

    def offline_reason(self, device: str) -> str:  # noqa: ARG002 - all stations share the link's state
        """Return the reason why the device cannot accept commands now, or "" if it can."""
        if self._is_flowing and self.session.state is State.STARTED:
            return ""
        if self.endpoint.state is not LinkState.UP:
            return self.endpoint.reason_down
        if self._writer.is_lagging:
            return "data transfer is stopped until the journal catches up"
        return "the station has not yet confirmed the start of data transfer (STARTDT)"

    # Group: callbacks from the connections

    def on_open(self, connection: Connection) -> None:
        """Start data transfer on the connection, unless another one is already active."""
        if self._active is None:
            self._start(connection)
        else:
            connection.endpoint.mark_established()

    def on_close(self, connection: Connection, reason: str) -> None:
        """Handle a closed connection.

        If it was the active one, fail over immediately to an open standby connection.
        """
        self._writer.put_accepted(self._clock.monotonic_ns())
        if connection is not self._active:
            return
        self._active = None
        now_ns = self._clock.monotonic_ns()
        is_quiet = self._is_flowing and now_ns - (self._last_received_ns or self._started_ns) > IDLE_NS
        is_closed_by_peer = connection.endpoint.close_cause is CloseCause.PEER_CLOSED
        if is_quiet and is_closed_by_peer and not connection.is_closing:
            connection.endpoint.reopen(Reopen.AT_ONCE)  # many stations close idle connections
        self._end_flow()
        self._writer.lost(connection)
        if connection.is_closing:  # a local close says nothing about the stations, so values stay unchanged
            return
        standby = next((connection for connection in self._connections if connection.is_open), None)
        may_return = standby is not None or connection.endpoint.state is LinkState.UP
        self._expect_loss(now_ns + (SWITCH_NS if may_return else 0))
        if standby is not None:
            _log.warning(
                "failing over to a standby connection",
                extra={"link": self.name, "address": standby.endpoint.address, "reason": reason},
            )
            self._start(standby)
            standby.endpoint.wake()
        self._mark_lost_values(now_ns)
        self._set_timer()

    def on_events(self, connection: Connection, events: list[Event]) -> None:
        """Handle session events.

        Command responses are processed immediately, and values are passed on as one burst.
        """
        now_ns = self._clock.monotonic_ns()
        reports: list[Received] = []
        for event in events:
            if isinstance(event, Received):
                reports.append(event)
                if event.asdu.type_id in COMMAND_OF and not event.fault:
                    self._commands.handle_response(event.asdu)
            elif isinstance(event, Ignored):
                self._parse_errors.record(event.fault, event.octets)
            elif isinstance(event, Started):
                self._start_data_transfer(connection, now_ns)
            elif isinstance(event, Stopped):
                self._end_flow()
            elif isinstance(event, AcknowledgementDue):
                self._writer.stop(connection, event)
            elif isinstance(event, Lost) and connection is self._active:
                self._commands.lost(event.unsent)
                self._executor.discard_selections()
        if reports:
            self._last_received_ns = now_ns
            self._writer.submit(connection, reports, now_ns)
            for observe in self.observers:
                for report in reports:
                    observe(report.asdu)
        self._set_timer()

    def schedule_ack(self) -> None:
        """Reschedule the timer to include the connection's acknowledgement deadline."""
        self._set_timer()

    # Data transfer

    def _start(self, connection: Connection) -> None:
        self._active = connection
        self._writer.start(connection)
        self._set_timer()

    def _start_data_transfer(self, connection: Connection, now_ns: int) -> None:
        connection.endpoint.mark_established()
        self._is_flowing = self._reports.deadlines_changed = True
        self._last_received_ns, self._tested_ns, self._started_ns = None, now_ns, now_ns
        for station in self.stations.values():
            self._lost.cancel_loss(station.intake)
        self._writer.on_transfer_start()
        # otherwise the transfer has already stopped and no request can be sent
        if connection.session.state is State.STARTED:
            for station in self.stations.values():
                station.on_transfer_start(now_ns)

    def _end_flow(self) -> None:
        if self._is_receiving_values():
            self._grace_ns = self._clock.monotonic_ns() + SWITCH_NS
        if self._is_flowing:
            self._is_flowing, self._reports.deadlines_changed = False, True
            for station in self.stations.values():
                station.on_transfer_stop()

    # Values

    def on_station_unresponsive(self, station: Device, since_ns: int) -> None:
        """Handle an unresponsive station.

        If no station has responded on this connection, drop it, because another connection may work.
        """
        now_ns = self._clock.monotonic_ns()
        if self._last_received_ns is not None and self._last_received_ns < since_ns:
            self.endpoint.drop("all stations have stopped responding")
            return
        station.intake.end(COMM_LOST, received_ns=self._clock.wall_ns(), monotonic_ns=now_ns)

    @property
    def unknown_stations(self) -> Counter[int]:
        """The number of reports received from each common address that is not configured as a device."""
        return self._reports.unknown_stations

    # Link loss

    def _expect_loss(self, at_ns: int) -> None:
        for station in self.stations.values():
            self._lost.expect(station.intake, at_ns)

    def _mark_lost_values(self, now_ns: int) -> None:
        """Mark values as bad once their link has been down past the failover deadline."""
        if self._lost.on_deadline(now_ns):
            for station in self.stations.values():
                station.health.reason = ""

    # Timers

    def _on_timer(self, now_ns: int) -> None:
        try:
            self._writer.on_deadline(self._active, now_ns)
            self._mark_lost_values(now_ns)
            if self._active is not None:
                self._active.on_quiet(now_ns)
                if self._has_pending_requests and now_ns >= self._test_ns():
                    self._tested_ns = now_ns
                    self._active.session.test()
                    self._active.endpoint.wake()
            if self._station_ns is not None and self._station_ns <= now_ns:
                for station in self.stations.values():
                    deadline_ns = station.deadline_ns()
                    if deadline_ns is not None and deadline_ns <= now_ns:
                        station.on_deadline(now_ns)
                self._reports.deadlines_changed = True
                if not self._sink.is_blocked():  # otherwise the values are written with the next burst
                    self._reports.put(self.stations.values(), self._clock.wall_ns(), now_ns)
            self._set_timer()
        except Exception as error:  # noqa: BLE001 - re-raised from `run`, where the supervisor handles it
            self.endpoint.fail(error)

    def _test_ns(self) -> int:
        return max(self._last_received_ns or 0, self._tested_ns) + TEST_NS

    def _set_timer(self) -> None:
        quiet_ns = None if self._active is None else self._active.quiet_ns
        deadlines = [
            at for at in (self._lost.deadline_ns, self._writer.deadline_ns, quiet_ns) if at is not None
        ]
        if self._reports.deadlines_changed:
            self._reports.deadlines_changed = False
            station_deadlines = (
                [station.deadline_ns() for station in self.stations.values()] if self._is_flowing else []
            )
            self._station_ns = min([at_ns for at_ns in station_deadlines if at_ns is not None], default=None)
            self._has_pending_requests = self._is_flowing and any(
                station.waiting for station in self.stations.values()
            )
        if self._has_pending_requests:
            deadlines.append(self._test_ns())
        if self._station_ns is not None:
            deadlines.append(self._station_ns)
        if self._timer is not None:
            self._timer.set(min(deadlines, default=None))

    # Sending

    def send(self, asdu: Asdu, token: object = None) -> str:
        """Send an ASDU immediately on the active connection, or return the reason why not.

        Commands are never queued.
        """
        return WINDOW_FULL if self.is_window_full() else self.request(asdu, token)

    def start_attempt(self, attempt: Attempt) -> None:
        """Start the attempt of a command that is sent with the next frames of the active connection."""
        if self._active is not None:
            self._active.endpoint.start_attempt(attempt)

    def is_window_full(self, common_address: int | None = None) -> bool:  # noqa: ARG002 - one window for all
        """Return whether an ASDU would have to wait for the station's acknowledgement of earlier ones."""
        return self._active is not None and not self._active.session.is_window_open()

    def request(self, asdu: Asdu, token: object = None) -> str:
        """Like `send`, but for a request that may be queued until the station has acknowledged earlier
        frames.
        """
        connection = self._active
        if connection is None or connection.session.state is not State.STARTED:
            return f"link {self.name} is down: {self.offline_reason('')}"
        if connection.session.capacity() <= 0:
            return WINDOW_FULL
        connection.session.send(asdu, token=token)
        connection.endpoint.wake()
        return ""
