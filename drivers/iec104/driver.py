"""The controlling station of a link: one connection carries data, others stand by; N(R) follows the disk."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from drivers.iec104.command import Executor, StationCommands
from drivers.iec104.connection import Connection
from drivers.iec104.device import Device
from drivers.iec104.information import COMMAND_OF
from drivers.iec104.inquiry import INQUIRIES, QUEUE_MAX
from drivers.iec104.journal_writer import JournalWriter
from drivers.iec104.reports import Reports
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
from drivers.iec104.wire.session import Session, State
from drivers.iec104.wire.window import UNACKNOWLEDGED_MAX
from gateway.aio.deadline_timer import DeadlineTimer
from gateway.aio.endpoint import Endpoint, LinkState, Reopen
from gateway.aio.link_report import link_report
from gateway.aio.pump import CLOSED_BY_PEER
from gateway.client.event_batcher import COMM_LOST
from gateway.client.lost_values import LostValues
from gateway.client.not_understood import NotUnderstood
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.driver import LinkReport
from gateway.core.frames import FrameLog
from gateway.core.ports import Sink
from gateway.core.wire_counts import WireCounts

_log = logging.getLogger("drivers.iec104")

SWITCH_NS: Final = 2_000_000_000  # what another connection gets to take over before every value is bad
TEST_NS: Final = (
    5_000_000_000  # of silence while an answer is due: then the station has to show that it is there
)
IDLE_NS: Final = 5_000_000_000  # a station that closes after such a silence will take the next connection
HELD: Final = Bound(
    noun="iec104_held",
    unit="frames",
    what="received frames that are not on disk yet",
    beyond="the connection is closed, and the station sends them again",
    lost="",
    labels=("link",),
    holds=("journal_writer.JournalWriter._accepted",),
)
NO_ROOM: Final = "its frames wait for acknowledgement, nothing more is sent now"


class Iec104Driver:
    """One link with all its stations. A `Group` for its connections, a `CommandTarget` for the gatekeeper."""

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
        """Connections in order of preference. `waits_for_disk`: frames are acknowledged once committed."""
        self.name: Final = name
        self.frames: Final = frames
        self.stations: Final = {station.common_address: station for station in make_stations(self)}
        self.devices: Final = {one.name: one.health for one in self.stations.values()}
        self._connections: Final = tuple(make_connections(self))
        self._commands, executor = make_commands(self)
        self._executor: Final = executor
        self.execute: Final = executor.execute
        self.value_objection: Final = executor.value_objection
        self.written_value: Final = executor.written_value
        self.select: Final = executor.select
        self.cancel: Final = executor.cancel
        self._sink: Final = sink
        self._clock: Final = clock
        self._alarm: DeadlineTimer | None = None
        self._active: Connection | None = None  # the one that carries the data, or is asked to
        self._is_flowing = False
        self._grace_ns = 0  # until then a link whose connection is being replaced still counts as up
        self._station_ns: int | None = None  # when the first of the stations has something to do, or before
        self._lost: Final = LostValues(sink, clock)
        self._not_understood: Final = NotUnderstood(_log, clock=clock, link=name)
        self._reports: Final = Reports(
            name, self.stations, codec=self.session.codec, sink=sink, log=self._not_understood
        )
        self._writer: Final = JournalWriter(
            name, self._reports, sink=sink, clock=clock, waits_for_disk=waits_for_disk
        )
        self._is_asking = False  # a station has not answered all it was asked
        self._tested_ns = 0  # when one was asked whether it is there, because of that
        self._heard_ns: int | None = None  # the last ASDU on the connection that carries the data

    # Life

    async def run(self) -> None:
        """Keep every connection open until cancelled."""
        loop = asyncio.get_running_loop()
        self._alarm = DeadlineTimer(loop=loop, clock=self._clock, fire=self._on_alarm)
        self._expect_loss(self._clock.monotonic_ns() + SWITCH_NS)
        self._set_alarm()
        try:
            if len(self._connections) == 1:
                await self._connections[0].run()
                return
            async with asyncio.TaskGroup() as group:
                for connection in self._connections:
                    group.create_task(connection.run(), name=f"{self.name} {connection.endpoint.address}")
        finally:
            self._alarm.cancel()

    @property
    def session(self) -> Session:
        """Of the connection that carries the data, else the first."""
        return (self._active or self._connections[0]).session

    @property
    def endpoint(self) -> Endpoint:
        """As `session`."""
        return (self._active or self._connections[0]).endpoint

    def report(self, now_ns: int) -> LinkReport:
        """As `LinkDriver.report`."""
        report = link_report(
            self.endpoint,
            self.counts(now_ns),
            self.devices.values(),
            points_read=self.points_read,
        )
        if not report.is_up or now_ns < self._grace_ns or self._delivers():
            return report
        if not self._is_flowing:
            return msgspec.structs.replace(report, state=LinkState.CONNECTING, reason=self.offline_reason(""))
        fault = next((health.reason for health in self.devices.values() if health.reason), "")
        state = LinkState.DOWN if fault else LinkState.CONNECTING
        reason = f"connected, but no station sends values: {fault or 'waiting for the interrogation'}"
        return msgspec.structs.replace(report, state=state, reason=reason)

    def _delivers(self) -> bool:
        stations = self.stations.values()
        return self._is_flowing and (not stations or any(station.delivers for station in stations))

    def counts(self, now_ns: int) -> WireCounts:  # noqa: ARG002 - frames pass whenever there is something
        """What passed, over all connections; a request is a frame with data of ours."""
        counters = [one.session.counters for one in self._connections]
        return WireCounts(
            requests=sum(one.i_sent for one in counters),
            errors=sum(one.violations + one.not_understood for one in counters)
            + sum(one.failure_count for one in self.devices.values()),
            timeouts=sum(one.no_response for one in counters),
            late=sum(one.unasked for one in counters),
            in_flight=self.session.in_flight,
            in_flight_limit=self.session.settings.k,
        )

    @property
    def points_read(self) -> int:
        """Values, since the start."""
        return sum(station.intake.gathered.values_taken for station in self.stations.values())

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        owed = sum(len(one.unsafe) for one in self._connections)
        held = HELD.at(len(self._writer) + owed, UNACKNOWLEDGED_MAX)
        unsent = [level for one in self._connections for level in one.endpoint.levels()]
        first = unsent[0]
        depth, limit = sum(one.depth for one in unsent), sum(one.limit for one in unsent)
        waiting = sum(station.waiting for station in self.stations.values())
        asked = INQUIRIES.at(waiting, QUEUE_MAX * len(self.stations))
        return held, asked, *self._executor.levels(), first.bound.at(depth, limit)

    def read_now(self, device: str) -> None:
        """As `AskableDriver.read_now`."""
        for connection in self._connections:
            connection.endpoint.hurry()
        now_ns = self._clock.monotonic_ns()
        next(one for one in self.stations.values() if one.name == device).read_now(now_ns)
        self._reports.is_look_due = True
        self._set_alarm()

    def offline_reason(self, device: str) -> str:  # noqa: ARG002 - a link's stations are there or not together
        """Why a device cannot be commanded now; empty while it can."""
        if self._is_flowing and self.session.state is State.STARTED:
            return ""
        if self.endpoint.state is not LinkState.UP:
            return self.endpoint.reason_down
        if self._writer.is_behind:
            return "data transfer is stopped until the journal follows"
        return "the station has not confirmed yet that it starts data transfer (STARTDT)"

    # Group: what connections tell

    def opened(self, connection: Connection) -> None:
        """The first one open carries the data."""
        if self._active is None:
            self._start(connection)
        else:
            connection.endpoint.settled()

    def closed(self, connection: Connection, reason: str) -> None:
        """Another one takes over at once, where one is open."""
        self._writer.put_accepted(self._clock.monotonic_ns())
        if connection is not self._active:
            return
        self._active = None
        now_ns = self._clock.monotonic_ns()
        is_quiet = self._is_flowing and now_ns - (self._heard_ns or 0) > IDLE_NS
        if is_quiet and reason == CLOSED_BY_PEER and not connection.is_closing:
            connection.endpoint.reopen(Reopen.AT_ONCE)  # many stations close connections that are idle
        self._end_flow()
        self._writer.lost(connection)
        if connection.is_closing:  # that we close says nothing about the stations: no value changes by it
            return
        standby = next((one for one in self._connections if one.is_open), None)
        may_return = standby is not None or connection.endpoint.state is LinkState.UP
        self._expect_loss(now_ns + (SWITCH_NS if may_return else 0))
        if standby is not None:
            _log.warning(
                "another connection takes over",
                extra={"link": self.name, "address": standby.endpoint.address, "reason": reason},
            )
            self._start(standby)
            standby.endpoint.wake()
        self._tell_lost(now_ns)
        self._set_alarm()

    def heard(self, connection: Connection, events: list[Event]) -> None:
        """Answers at once, values as one burst."""
        now_ns = self._clock.monotonic_ns()
        reports: list[Received] = []
        for event in events:
            if isinstance(event, Received):
                reports.append(event)
                if event.asdu.type_id in COMMAND_OF and not event.fault:
                    self._commands.take(event.asdu)
            elif isinstance(event, Ignored):
                self._not_understood.tell(event.fault, event.octets)
            elif isinstance(event, Started):
                self._begin_flow(connection, now_ns)
            elif isinstance(event, Stopped):
                self._end_flow()
            elif isinstance(event, AcknowledgementDue):
                self._writer.stop(connection, event)
            elif isinstance(event, Lost) and connection is self._active:
                self._commands.lost(event.unsent)
                self._executor.forget_selections()
        if reports:
            self._heard_ns = now_ns
            self._writer.take(connection, reports, now_ns)
        self._set_alarm()

    def acknowledged(self) -> None:
        """The alarm has one more thing to look at."""
        self._set_alarm()

    # Data transfer

    def _start(self, connection: Connection) -> None:
        self._active = connection
        self._writer.start(connection)
        self._set_alarm()

    def _begin_flow(self, connection: Connection, now_ns: int) -> None:
        connection.endpoint.settled()
        self._is_flowing = self._reports.is_look_due = True
        self._heard_ns, self._tested_ns = None, now_ns
        for station in self.stations.values():
            self._lost.heard(station.intake)
        self._writer.started()
        if connection.session.state is State.STARTED:  # else it ended at once, and nothing can be asked
            for station in self.stations.values():
                station.started(now_ns)

    def _end_flow(self) -> None:
        if self._delivers():
            self._grace_ns = self._clock.monotonic_ns() + SWITCH_NS
        if self._is_flowing:
            self._is_flowing, self._reports.is_look_due = False, True
            for station in self.stations.values():
                station.stopped()

    # Values

    def fell_silent(self, station: Device, since_ns: int) -> None:
        """It does not answer. Where nobody does on this connection any more, another one may help."""
        now_ns = self._clock.monotonic_ns()
        if self._heard_ns is not None and self._heard_ns < since_ns:
            self.endpoint.drop("no station answers any more")
            return
        station.intake.end(COMM_LOST, received_ns=self._clock.wall_ns(), monotonic_ns=now_ns)

    @property
    def strangers(self) -> Counter[int]:
        """Reports by common address, of those that no device has."""
        return self._reports.strangers

    # Loss

    def _expect_loss(self, at_ns: int) -> None:
        for station in self.stations.values():
            self._lost.expect(station.intake, at_ns)

    def _tell_lost(self, now_ns: int) -> None:
        """No value is shown as fresh once its link is gone."""
        if self._lost.on_deadline(now_ns):
            for station in self.stations.values():
                station.health.reason = ""

    # Timers

    def _on_alarm(self, now_ns: int) -> None:
        try:
            self._writer.on_deadline(self._active, now_ns)
            self._tell_lost(now_ns)
            if self._active is not None:
                self._active.on_quiet(now_ns)
                if self._is_asking and now_ns >= self._test_ns():
                    self._tested_ns = now_ns
                    self._active.session.test()
                    self._active.endpoint.wake()
            if self._station_ns is not None and self._station_ns <= now_ns:
                for station in self.stations.values():
                    deadline_ns = station.deadline_ns()
                    if deadline_ns is not None and deadline_ns <= now_ns:
                        station.on_deadline(now_ns)
                self._reports.is_look_due = True
                if not self._sink.is_blocked():  # else it goes with what comes next
                    self._reports.put(self.stations.values(), self._clock.wall_ns(), now_ns)
            self._set_alarm()
        except Exception as error:  # noqa: BLE001 - comes out of `run`, where the supervisor sees it
            self.endpoint.fail(error)

    def _test_ns(self) -> int:
        return max(self._heard_ns or 0, self._tested_ns) + TEST_NS

    def _set_alarm(self) -> None:
        quiet_ns = None if self._active is None else self._active.quiet_ns
        deadlines = [
            at for at in (self._lost.deadline_ns, self._writer.deadline_ns, quiet_ns) if at is not None
        ]
        if self._reports.is_look_due:
            self._reports.is_look_due = False
            wanted = [one.deadline_ns() for one in self.stations.values()] if self._is_flowing else []
            self._station_ns = min([at_ns for at_ns in wanted if at_ns is not None], default=None)
            self._is_asking = self._is_flowing and any(one.waiting for one in self.stations.values())
        if self._is_asking:
            deadlines.append(self._test_ns())
        if self._station_ns is not None:
            deadlines.append(self._station_ns)
        if self._alarm is not None:
            self._alarm.set(min(deadlines, default=None))

    # Sending

    def send(self, asdu: Asdu, token: object = None) -> str:
        """Send it now, on the connection that carries the data, or say why not: no command waits."""
        connection = self._active
        if connection is not None and not connection.session.is_window_open():
            return NO_ROOM
        return self.ask(asdu, token)

    def ask(self, asdu: Asdu, token: object = None) -> str:
        """As `send`, for a question that may wait until the station acknowledged others."""
        connection = self._active
        if connection is None or connection.session.state is not State.STARTED:
            return f"link {self.name} is down: {self.offline_reason('')}"
        if connection.session.capacity() <= 0:
            return NO_ROOM
        connection.session.send(asdu, token=token)
        connection.endpoint.wake()
        return ""
