"""Reads the devices of one CAN bus and writes to them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from typing import Final

import msgspec

from drivers.can.bus.interface import Bus, BusReport, ConfirmingBus, UnconfirmedFrameError
from drivers.can.bus.opening import open_bus
from drivers.can.frame_words import FrameWords
from drivers.can.link_plan import LinkPlan
from drivers.can.models import CanDevice, CanLink
from drivers.can.protocol import NEVER_NS, BusProtocol, KeepsRawData, PollableProtocol, ProtocolHost
from drivers.can.readings import DeviceReadings, ScannedTags
from drivers.can.routing import FrameRouter
from drivers.can.transmitting import Transmitter
from drivers.can.wire.frame import Frame
from drivers.can.writable import Writable, writable_tags
from gateway.aio.deadline_timer import DeadlineTimer
from gateway.aio.link_report import link_report
from gateway.client.commands import CommandExecutor, DeviceCommands, command_bounds
from gateway.client.connection import ClientConnection
from gateway.client.device_health import DeviceHealth, SharedLine
from gateway.client.held_back import HeldBack
from gateway.client.link_keys import backoff_of, limits_of
from gateway.client.lost_values import LostValues
from gateway.client.read_back import ReadBack
from gateway.core.alarms import Fault, ReportedAlarms
from gateway.core.batch import Batch
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.driver import LinkReport, LinkState
from gateway.core.errors import LinkError
from gateway.core.frames import FrameLog
from gateway.core.point import Value
from gateway.core.ports import Sink
from gateway.core.wire_counts import WireCounts

_log: Final = logging.getLogger("drivers.can")
COMMANDS, SELECTIONS = command_bounds("can", "devices")
OPEN_TIMEOUT_S: Final = 15.0  # python-can waits for some adapters for seconds
QUIET_NS: Final = 5_000_000_000  # how long a device may say nothing before people are told
EVENTS_MAX: Final = 10_000
HELD: Final = Bound(
    noun="can_held_events",
    unit="events",
    what="events of CAN devices that wait for storage",
    beyond="further ones are dropped",
    labels=("link",),
)


class CanDriver(DeviceCommands[Writable, None]):
    """One link. `run` until cancelled."""

    def __init__(self, parts: LinkPlan, *, sink: Sink, clock: Clock) -> None:
        model = parts.link.model
        assert isinstance(model, CanLink)
        self._parts: Final = parts
        self._model: Final = model
        self._sink: Final = sink
        self._clock: Final = clock
        self.frames: Final = FrameLog(FrameWords(parts.described))
        self._alarm: DeadlineTimer | None = None
        self._reported: ReportedAlarms | None = None
        self._fault_devices: Final = frozenset(parts.fault_devices)
        self._is_taking = False  # frames, in this moment
        self._is_alarm_due = False  # meanwhile, something was due earlier than before
        self._bus: Bus | None = None
        self._protocols: Final[dict[str, BusProtocol]] = {}
        self._router: Final = FrameRouter(parts.link.name, self._protocols.values(), self.frames)
        self._held: HeldBack[Batch] = HeldBack(parts.link.name, sink, most=EVENTS_MAX)
        self._lost: Final = LostValues(sink, clock)
        self._gone: Final = SharedLine()  # which devices are
        self._opened_ns = 0
        self._readings: Final = {device.name: self._readings_of(device.name) for device in parts.devices}
        self._transmitter: Final = Transmitter(clock, is_silent=model.listen_only)
        host = ProtocolHost(
            sender=self._transmitter,
            readings=dict(self._readings),
            clock=clock,
            forget_receivers=self._router.forget,
            deadline_changed=self._set_alarm,
            state=self._set_state,
            faults=self._report_faults,
            identified=self._identified,
            unreadable=_log_unreadable,
        )
        self._protocols.update({name: one.make(host) for name, one in parts.protocols.items()})
        self._connection: Final = ClientConnection(
            parts.link.name,
            model.peer(),
            self._open,
            clock=clock,
            open_timeout_s=OPEN_TIMEOUT_S,
            backoff=backoff_of(model.reconnect),
        )
        targets = writable_tags(parts, self._protocols, self._readings)
        commands: CommandExecutor[Writable, None] = CommandExecutor(
            self,
            targets,
            at_once={device.name: _at_once(device.model) for device in parts.devices},
            bounds=(COMMANDS, SELECTIONS),
            clock=clock,
            setting="commands_at_once",
        )
        self.execute: Final = commands.execute
        self.value_objection: Final = commands.value_objection
        self.written_value: Final = commands.written_value
        self._command_levels: Final = commands.levels

    def report_faults_to(self, alarms: ReportedAlarms) -> None:
        """As `FaultReportingDriver.report_faults_to`."""
        self._reported = alarms

    async def run(self) -> None:
        """As `LinkDriver.run`."""
        self._alarm = DeadlineTimer(
            loop=asyncio.get_running_loop(), clock=self._clock, fire=self._on_deadline
        )
        try:
            await self._connection.keep(self._work, lost=self._lose)
        finally:
            self._alarm.cancel()
            self._alarm = None

    def report(self, now_ns: int) -> LinkReport:
        """As `LinkDriver.report`."""
        devices = self._readings.values()
        if self._bus is not None and now_ns - self._opened_ns > QUIET_NS:
            for one in devices:
                if not one.health.is_there and not one.health.reason:
                    one.health.reason = "no message of it came yet"
        bus = BusReport() if self._bus is None else self._bus.report()
        counters = {
            "frames received": self._router.frames,
            "frames sent": self._transmitter.frames_sent,
            "frames skipped": self._router.skipped,
            **bus.counters,
        }
        for protocol in self._protocols.values():
            counters |= protocol.counters()
        busy_ns = self._router.busy_ns(bus.traffic, bus.bitrate or self._model.bitrate or 0)
        report = link_report(
            self._connection,
            WireCounts(requests=self._transmitter.frames_sent, busy_ns=busy_ns),
            [one.health for one in devices],
            points_read=sum(one.values_taken for one in devices),
            paused_scans=sum(one.paused for one in devices),
        )
        warning = bus.warning
        if not warning and self._router.skipped:
            warning = f"the gateway fell behind and skipped {self._router.skipped} frames"
        return msgspec.structs.replace(
            report, bytes_received=self._router.bytes, warning=warning, counters=counters
        )

    def levels(self) -> tuple[Level, ...]:
        """As `LinkDriver.levels`."""
        protocols = [level for one in self._protocols.values() for level in one.levels()]
        held = HELD.at(len(self._held), EVENTS_MAX, self._held.dropped)
        of_bus = () if self._bus is None else self._bus.levels()
        return (*self._command_levels(), self._transmitter.level(), held, *of_bus, *protocols)

    def last_message(self, device: str, tag: str) -> bytes | None:
        """The last message with a tag's value; None if the protocol keeps none."""
        protocol = self._protocols[self._parts.protocol_of[device, tag]]
        return protocol.last_message(device, tag) if isinstance(protocol, KeepsRawData) else None

    def offline_reason(self, device: str) -> str:  # noqa: ARG002 - as the interface has it
        """As `LinkDriver.offline_reason`.

        Many devices say nothing until they are commanded. Protocols refuse what needs an answer.
        """
        return "" if self._connection.state is LinkState.UP else self._connection.reason_down

    def read_now(self, device: str) -> None:
        """As `AskableDriver.read_now`. Of what cannot be asked for, the next message is shown at once."""
        self._connection.hurry()
        if self._bus is None:
            return
        now_ns = self._clock.monotonic_ns()
        self._readings[device].expect(now_ns)
        for protocol in self._protocols.values():
            if isinstance(protocol, PollableProtocol):
                protocol.read_now(device, now_ns)
        self._set_alarm()

    # The bus

    @asynccontextmanager
    async def _open(self) -> AsyncIterator[Bus]:
        async with AsyncExitStack() as stack:
            try:
                opening = open_bus(self._model, self._parts.filters(), gather_s=self._parts.gather_s)
                bus = await stack.enter_async_context(opening)
            except (LinkError, OSError) as error:
                self._lose(str(error))  # also where it never was open
                raise
            yield bus

    async def _work(self, bus: Bus) -> None:
        self._bus = bus
        now_ns = self._clock.monotonic_ns()
        self._router.forget()
        self._opened_ns = now_ns
        self._gone.silent.clear()  # some only listen: commands reach them without a word from them
        for readings in self._readings.values():
            readings.opened(now_ns)
            readings.health.reason = ""
        confirmations = bus.confirmations if isinstance(bus, ConfirmingBus) else None
        self._transmitter.open(partial(self._send, bus), confirmations)
        try:
            for protocol in self._protocols.values():
                protocol.opened(now_ns)
            self._set_alarm()
            await bus.receive(self._take)
        finally:
            self._bus = None
            self._transmitter.close("the bus is down")
            for protocol in self._protocols.values():
                protocol.lost()

    def _take(self, frames: Sequence[Frame]) -> None:
        """A block of frames. What has to be handed over at once is so after the last one."""
        self._is_taking = True
        try:
            self._router.take(frames, self._clock.monotonic_ns())
        finally:
            self._is_taking = False
        if self._is_alarm_due:
            self._is_alarm_due = False
            now_ns = self._clock.monotonic_ns()
            for readings in self._readings.values():
                readings.on_deadline(now_ns)
            self._set_alarm()

    def _send(self, bus: Bus, frame: Frame) -> bool:
        is_taken = bus.send(frame)
        if is_taken:
            self.frames.add(self._clock.monotonic_ns(), "sent", *frame[:2])
        return is_taken

    def _lose(self, reason: str = "") -> None:
        """Nothing is known of any device now."""
        reason = reason or self._connection.reason_down
        now_ns = self._clock.monotonic_ns()
        for readings in self._readings.values():
            readings.lost()
            readings.health.failed(reason, now_ns)
            readings.health.demote(now_ns)
            for scan in readings.scans:
                self._lost.expect(scan, now_ns)
        for device in self._parts.devices:
            self._forget_faults(device.name)
        self._set_alarm()

    # Devices

    def _readings_of(self, name: str) -> DeviceReadings:
        device = next(one for one in self._parts.devices if one.name == name)
        column_of = {tag: column for column, tag in enumerate(device.tags)}
        scans = [
            ScannedTags(
                layout,
                [column_of[point.tag] for point in layout.points],
                every_ns=self._parts.periods_ns[layout.scan],
                limits=limits_of(device, layout),
            )
            for layout in self._parts.layouts
            if layout.device == name
        ]
        return DeviceReadings(
            DeviceHealth(name, line=self._gone),
            scans,
            sink=self._sink,
            clock=self._clock,
            put_event=self._put_event,
            due=self._set_alarm,
            heard=self._hear,
        )

    def _hear(self, readings: DeviceReadings) -> None:
        """It was not there until now."""
        readings.health.answered()
        readings.health.reason = ""
        for scan in readings.scans:
            self._lost.heard(scan)
        readings.resume()
        self._set_alarm()

    def _set_state(self, device: str, reason: str) -> None:
        """As `ProtocolHost.state`."""
        readings, now_ns = self._readings[device], self._clock.monotonic_ns()
        if not reason:
            self._hear(readings)
            return
        readings.health.failed(reason, now_ns)
        readings.health.demote(now_ns)
        self._forget_faults(device)

    def _identified(self, device: str, identity: Mapping[str, str], doubt: str) -> None:
        """As `ProtocolHost.identified`."""
        health = self._readings[device].health
        if doubt and doubt != health.doubt:
            _log.warning("device may show wrong values", extra={"device": device, "reason": doubt})
        health.identity, health.doubt, health.reason = dict(identity), doubt, doubt

    def _report_faults(self, device: str, faults: Collection[Fault], part: str) -> None:
        """As `ProtocolHost.faults`."""
        if self._reported is not None and device in self._fault_devices:
            self._reported.report(device, faults, part=part)

    def _forget_faults(self, device: str) -> None:
        if self._reported is not None and device in self._fault_devices:
            self._reported.lost(device)

    def _put_event(self, batch: Batch) -> None:
        if self._held.must_wait():
            self._held.add([batch], self._clock.monotonic_ns())
            self._set_alarm()
        else:
            self._sink.put(batch)

    # Time

    def _set_alarm(self) -> None:
        if self._is_taking:
            self._is_alarm_due = True
            return
        if self._alarm is None:
            return
        times = [self._lost.deadline_ns, self._held.deadline_ns]
        if self._bus is not None:
            times += [one.deadline_ns() for one in self._protocols.values()]
            times += [one.deadline_ns() for one in self._readings.values()]
        next_ns = min([one for one in times if one is not None], default=NEVER_NS)
        self._alarm.set(None if next_ns == NEVER_NS else next_ns)

    def _on_deadline(self, now_ns: int) -> None:
        if self._bus is not None:
            for protocol in self._protocols.values():
                deadline_ns = protocol.deadline_ns()
                if deadline_ns is not None and deadline_ns <= now_ns:
                    protocol.on_deadline(now_ns)
            for readings in self._readings.values():
                readings.on_deadline(now_ns)
        self._lost.on_deadline(now_ns)
        if self._held.is_due(now_ns):
            if self._sink.is_blocked():
                self._held.look_later(now_ns)
            else:
                for batch in self._held.take():
                    self._sink.put(batch)
        self._set_alarm()

    # Commands

    def objection(self, target: Writable, value: Value) -> str:
        """As `DeviceCommands.objection`."""
        return target.protocol.objection(target.device, target.tag, value)

    def rounded(self, target: Writable, value: Value) -> Value:
        """As `DeviceCommands.rounded`."""
        return target.rounded(value)

    def waits(self, target: Writable) -> bool:
        """As `DeviceCommands.waits`."""
        return not target.is_switch

    async def operate(self, command: Command, target: Writable, selection: None) -> CommandResult | None:  # noqa: ARG002 - there are none
        """As `DeviceCommands.operate`."""
        try:
            return await target.protocol.write(command)
        except UnconfirmedFrameError as error:
            return command.result(Outcome.UNKNOWN, str(error))

    def read_back(self, target: Writable, value: Value) -> ReadBack | None:
        """As `DeviceCommands.read_back`."""
        if not target.read_back_ns:
            return None
        return ReadBack(
            watches=target.readings.watches,
            column=target.shown_in,
            expected=target.as_sent(value),
            within_ns=target.read_back_ns,
            ask=_it_comes_by_itself,
            least=target.least,
        )


def _at_once(model: object) -> int:
    assert isinstance(model, CanDevice)
    return model.commands_at_once


def _it_comes_by_itself() -> None:
    """A CAN device sends its values again and again."""


def _log_unreadable(device: str, tag: str, reason: str) -> None:
    """As `ProtocolHost.unreadable`."""
    if reason:
        _log.warning("tag cannot be read", extra={"tag": f"{device}/{tag}", "reason": reason})
    else:
        _log.info("tag can be read again", extra={"tag": f"{device}/{tag}"})
