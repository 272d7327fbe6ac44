"""Reads the devices of one CAN bus and writes to them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Collection, Hashable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from typing import Final

import msgspec

from drivers.can.bus.interface import Bus, BusReport, ConfirmingBus, FramesCallback, RemoteBus
from drivers.can.bus.opening import open_bus
from drivers.can.combined_writes import CombinedWrites
from drivers.can.frame_formatter import FrameFormatter
from drivers.can.link_plan import LinkPlan
from drivers.can.models import CanDevice, CanLink
from drivers.can.protocol import NEVER_NS, BusProtocol, KeepsRawData, PollableProtocol, ProtocolHost
from drivers.can.readings import DeviceReadings, ScannedTags
from drivers.can.routing import FrameRouter
from drivers.can.signals.sending import MessageSender, SendsMessages
from drivers.can.transmitting import Transmitter
from drivers.can.wire.frame import Frame
from drivers.can.writable import Writable, writable_tags
from gateway.aio.link_report import link_report
from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.core.alarms import Fault, ReportedAlarms
from gateway.core.batch import Batch
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult
from gateway.core.contracts.gated_driver import OWNS_BUS
from gateway.core.contracts.shared_writes import Inhibit, Inhibits
from gateway.core.driver import LinkReport
from gateway.core.errors import LinkError
from gateway.core.frames import FrameLog
from gateway.core.health.wire_counts import WireCounts
from gateway.core.point import Value
from gateway.core.ports import Sink
from gateway.kit.backpressure_buffer import BackpressureBuffer
from gateway.kit.connection import ClientConnection
from gateway.kit.device_health import DeviceHealth, SharedLinkState
from gateway.kit.ignored_input import IgnoredInput
from gateway.kit.link_keys import backoff_of, limits_of
from gateway.kit.lost_values import LostValues
from gateway.kit.writes.commands import CommandExecutor, DeviceCommands, command_limits
from gateway.kit.writes.read_back import ReadBack

_log: Final = logging.getLogger("drivers.can")
COMMANDS, SELECTIONS = command_limits("can", "devices")
OPEN_TIMEOUT_S: Final = 15.0  # python-can takes seconds to open some adapters
QUIET_NS: Final = 5_000_000_000  # how long a device may stay silent before the status reports it
MESSAGES_NAMED_MAX: Final = 3  # in the warnings of a link
EVENTS_MAX: Final = 10_000
HELD: Final = QueueLimit(
    noun="can_held_events",
    unit="events",
    what="CAN device events that are waiting to be stored",
    beyond="further events are dropped",
    labels=("link",),
)


class CanDriver(DeviceCommands[Writable, None]):
    """The driver for one CAN link. Call `run`, which continues until cancelled."""

    def __init__(self, parts: LinkPlan, *, sink: Sink, clock: Clock) -> None:
        model = parts.link.model
        assert isinstance(model, CanLink)
        self._parts: Final = parts
        self._model: Final = model
        self.bus_name: Final = (model.interface, model.channel)
        self._sink: Final = sink
        self._clock: Final = clock
        self._ignored: Final = IgnoredInput(parts.link.name, clock)
        self.frames: Final = FrameLog(FrameFormatter(parts.known_messages))
        self.observers: Final[set[FramesCallback]] = set()  # get all received frames, for "Find tags"
        self._timer: DeadlineTimer | None = None
        self._reported: ReportedAlarms | None = None
        self._fault_devices: Final = frozenset(parts.fault_devices)
        self._is_processing = False  # a batch of frames is being processed
        self._is_timer_due = False  # a deadline changed during that batch
        self._bus: Bus | None = None
        self._protocols: Final[dict[str, BusProtocol]] = {}
        self._router: Final = FrameRouter(parts.link.name, self._protocols.values(), self.frames)
        self._held: BackpressureBuffer[Batch] = BackpressureBuffer(parts.link.name, sink, capacity=EVENTS_MAX)
        self._lost: Final = LostValues(sink, clock)
        self._offline_devices: Final = SharedLinkState()  # tracks which devices are offline
        self._opened_ns = 0
        self._readings: Final = {device.name: self._build_readings(device.name) for device in parts.devices}
        self._transmitter: Final = Transmitter(clock, is_silent=model.listen_only)
        self._inhibits: Inhibits = tuple
        host = ProtocolHost(
            sender=self._transmitter,
            readings=dict(self._readings),
            clock=clock,
            forget_receivers=self._router.clear_receivers,
            deadline_changed=self._schedule_timer,
            state=self._set_state,
            faults=self._report_faults,
            identified=self._record_identity,
            unreadable=_log_unreadable,
            inhibits=lambda: self._inhibits(),  # noqa: PLW0108  # set later
            has_partner=OWNS_BUS.get() is not None,
        )
        self._protocols.update({name: protocol.make(host) for name, protocol in parts.protocols.items()})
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
        self._combined: Final = CombinedWrites(targets, commands.execute, self.read_back)
        self.can_combine: Final = self._combined.can_combine
        self.execute_combined: Final = self._combined.execute
        self.validate_command: Final = commands.validate_command
        self.written_value: Final = commands.written_value
        self._command_levels: Final = commands.levels

    def report_faults_to(self, alarms: ReportedAlarms) -> None:
        """Set the receiver of device faults. See `FaultReportingDriver.report_faults_to`."""
        self._reported = alarms

    def use_inhibits(self, inhibits: Inhibits) -> None:
        """Set the source of the bits that no frame may change. See `NeighbourWritingDriver`."""
        self._inhibits = inhibits

    def known_value(self, inhibit: Inhibit) -> str:
        """Return the current value of inhibited bits. See `NeighbourWritingDriver`."""
        values = {sender.checks.inhibits.known_value(inhibit) for sender in self.senders().values()} - {None}
        if len(values) > 1:  # several J1939 devices get one broadcast message
            return ""
        return (values.pop() or "") if values else inhibit.stored_value

    def inherit(self, previous: object) -> None:
        """Keep the written values of a replaced driver of the same bus. See `InheritingDriver`."""
        if isinstance(previous, CanDriver) and previous.bus_name == self.bus_name:
            old_senders = previous.senders()
            for key, sender in self.senders().items():
                if key in old_senders:
                    sender.inherit(old_senders[key])

    def senders(self) -> Mapping[Hashable, MessageSender]:
        """Return the senders of all protocols. See `SendsMessages`."""
        sending = [protocol for protocol in self._protocols.values() if isinstance(protocol, SendsMessages)]
        return {key: sender for protocol in sending for key, sender in protocol.senders().items()}

    async def run(self) -> None:
        """Keep the bus open and process frames until cancelled."""
        self._timer = DeadlineTimer(
            loop=asyncio.get_running_loop(), clock=self._clock, fire=self._on_deadline
        )
        try:
            await self._connection.keep_open(self._run_bus, lost=self._mark_all_offline)
        finally:
            self._timer.cancel()
            self._timer = None
            for batch in self._held.take():  # even if storage is blocked, so that a loss of them is listed
                self._sink.put(batch)

    def report(self, now_ns: int) -> LinkReport:
        """Return the status of the link and its devices."""
        devices = self._readings.values()
        if self._bus is not None and now_ns - self._opened_ns > QUIET_NS:
            for readings in devices:
                if not readings.health.is_responding and not readings.health.reason:
                    readings.health.reason = "no message received from it yet"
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
            [readings.health for readings in devices],
            points_read=sum(readings.values_taken for readings in devices),
            paused_scans=sum(readings.paused for readings in devices),
        )
        unsent = [
            warning
            for sender in self.senders().values()
            if (warning := sender.warning or sender.checks.warning())
        ]
        for cause in ("frames skipped", "frames dropped by Linux", "frames dropped by the gateway"):
            total = counters.get(cause, 0)
            self._ignored.follow(cause, f"the gateway fell behind and skipped {total} frames", total=total)
        self._ignored.follow(
            "dropped events", "events were dropped, because the storage was full", total=self._held.dropped
        )
        report = msgspec.structs.replace(
            report, bytes_received=self._router.bytes, warning=bus.warning, counters=counters
        )
        return self._ignored.apply_to(report.with_losses(*unsent[:MESSAGES_NAMED_MAX]))

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depths and limits of the driver's queues."""
        protocols = [level for protocol in self._protocols.values() for level in protocol.levels()]
        held_events = HELD.at(len(self._held), EVENTS_MAX, self._held.dropped)
        of_bus = () if self._bus is None else self._bus.levels()
        return (*self._command_levels(), self._transmitter.level(), held_events, *of_bus, *protocols)

    def last_message(self, device: str, tag: str) -> bytes | None:
        """Return the last raw message that contained a tag's value, or None if the protocol
        does not keep it.
        """
        protocol = self._protocols[self._parts.protocol_of[device, tag]]
        return protocol.last_message(device, tag) if isinstance(protocol, KeepsRawData) else None

    def offline_reason(self, device: str) -> str:  # noqa: ARG002 - required by LinkDriver
        """Return why commands cannot be sent, or an empty string while the bus is up.

        The device's state is ignored, because many devices send nothing until they are commanded. The
        protocols reject commands that need a response.
        """
        return self._connection.reason_down if self._bus is None else ""

    def read_now(self, device: str) -> None:
        """Poll a device now. For values that cannot be polled, the next message is published immediately."""
        self._connection.skip_backoff()
        if self._bus is None:
            return
        now_ns = self._clock.monotonic_ns()
        self._readings[device].expect(now_ns)
        for protocol in self._protocols.values():
            if isinstance(protocol, PollableProtocol):
                protocol.read_now(device, now_ns)
        self._schedule_timer()

    # Bus

    @asynccontextmanager
    async def _open(self) -> AsyncIterator[Bus]:
        async with AsyncExitStack() as stack:
            try:
                opening = open_bus(self._model, self._parts.filters(), gather_s=self._parts.gather_s)
                bus = await stack.enter_async_context(opening)
            except (LinkError, OSError) as error:
                self._mark_all_offline(str(error))  # even if the bus was never open
                raise
            yield bus

    async def _run_bus(self, bus: Bus) -> None:
        self._bus = bus
        now_ns = self._clock.monotonic_ns()
        self._router.clear_receivers()
        self._opened_ns = now_ns
        # some devices only listen, so commands must reach them before they send
        self._offline_devices.silent.clear()
        for readings in self._readings.values():
            readings.on_open(now_ns)
            readings.health.reason = ""
        confirmations = bus.confirmations if isinstance(bus, ConfirmingBus) else None
        device_socket = bus.device_socket if isinstance(bus, RemoteBus) else None
        self._transmitter.open(partial(self._send, bus), confirmations, device_socket)
        try:
            for protocol in self._protocols.values():
                protocol.on_open(now_ns)
            self._schedule_timer()
            await bus.receive(self._process_frames)
        except asyncio.CancelledError:  # stopped while the bus is up, as at a reload
            for sender in self.senders().values():
                sender.keep_received_values()
            raise
        finally:
            self._bus = None
            self._transmitter.close("the bus is down")
            for protocol in self._protocols.values():
                protocol.lost()

    def _process_frames(self, frames: Sequence[Frame]) -> None:
        """Process a batch of frames. Values that are due immediately are delivered after the last frame."""
        self._is_processing = True
        try:
            self._router.route(frames, self._clock.monotonic_ns())
        finally:
            self._is_processing = False
        for observe in self.observers:
            observe(frames)
        if self._is_timer_due:
            self._is_timer_due = False
            now_ns = self._clock.monotonic_ns()
            for readings in self._readings.values():
                readings.on_deadline(now_ns)
            self._schedule_timer()

    def _send(self, bus: Bus, frame: Frame) -> bool:
        is_accepted = bus.send(frame)
        if is_accepted:
            self.frames.add(self._clock.monotonic_ns(), "sent", *frame[:2])
        return is_accepted

    def _mark_all_offline(self, reason: str = "") -> None:
        """Mark all devices as offline and their values as lost."""
        reason = reason or self._connection.reason_down
        now_ns = self._clock.monotonic_ns()
        for readings in self._readings.values():
            readings.lost()
            readings.health.record_failure(reason, now_ns)
            readings.health.demote(now_ns)
            for scan in readings.scans:
                self._lost.expect(scan, now_ns)
        for device in self._parts.devices:
            self._clear_faults(device.name)
        self._schedule_timer()

    # Devices

    def _build_readings(self, name: str) -> DeviceReadings:
        device = next(spec for spec in self._parts.devices if spec.name == name)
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
            DeviceHealth(name, line=self._offline_devices),
            scans,
            sink=self._sink,
            clock=self._clock,
            put_event=self._put_event,
            on_deadline_changed=self._schedule_timer,
            on_online=self._mark_online,
        )

    def _mark_online(self, readings: DeviceReadings) -> None:
        """Mark a device as online after it was offline."""
        readings.health.record_response()
        readings.health.reason = ""
        for scan in readings.scans:
            self._lost.cancel_loss(scan)
        readings.resume()
        self._schedule_timer()

    def _set_state(self, device: str, reason: str) -> None:
        """Mark a device as offline for `reason`, or as online if it is empty. See `ProtocolHost.state`."""
        readings, now_ns = self._readings[device], self._clock.monotonic_ns()
        if not reason:
            self._mark_online(readings)
            return
        readings.health.record_failure(reason, now_ns)
        readings.health.demote(now_ns)
        self._clear_faults(device)

    def _record_identity(self, device: str, identity: Mapping[str, str], warning: str) -> None:
        """Record a device's identity and any warning about it. See `ProtocolHost.identified`."""
        health = self._readings[device].health
        if warning and warning != health.warning:
            _log.warning("device may report wrong values", extra={"device": device, "reason": warning})
        health.identity, health.warning, health.reason = dict(identity), warning, warning

    def _report_faults(self, device: str, faults: Collection[Fault], part: str) -> None:
        """Forward a device's active faults to the alarm system. See `ProtocolHost.faults`."""
        if self._reported is not None and device in self._fault_devices:
            self._reported.report(device, faults, part=part)

    def _clear_faults(self, device: str) -> None:
        if self._reported is not None and device in self._fault_devices:
            self._reported.lost(device)

    def _put_event(self, batch: Batch) -> None:
        if self._held.must_wait():
            self._held.add([batch], self._clock.monotonic_ns())
            self._schedule_timer()
        else:
            self._sink.put(batch)

    # Timers

    def _schedule_timer(self) -> None:
        if self._is_processing:
            self._is_timer_due = True
            return
        if self._timer is None:
            return
        times = [self._lost.deadline_ns, self._held.deadline_ns]
        if self._bus is not None:
            times += [protocol.deadline_ns() for protocol in self._protocols.values()]
            times += [readings.deadline_ns() for readings in self._readings.values()]
        next_ns = min([time_ns for time_ns in times if time_ns is not None], default=NEVER_NS)
        self._timer.set(None if next_ns == NEVER_NS else next_ns)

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
                self._held.schedule_storage_check(now_ns)
            else:
                for batch in self._held.take():
                    self._sink.put(batch)
        self._schedule_timer()

    # Commands

    def check_value(self, target: Writable, value: Value) -> str:
        """Return why `value` cannot be written to `target`, or an empty string."""
        return target.protocol.rejection_reason(target.device, target.tag, value)

    def rounded(self, target: Writable, value: Value) -> Value:
        """Return `value` rounded to the target's resolution."""
        return target.round_value(value)

    # there are none
    async def operate(self, command: Command, target: Writable, selection: None) -> CommandResult | None:  # noqa: ARG002
        """Send a command through its protocol. The outcome is unknown if the frame is not confirmed."""
        return await self._transmitter.attempt(command, partial(self._combined.write, command, target))

    def read_back(self, target: Writable, value: Value) -> ReadBack | None:
        """Return how to verify a written value, or None if the tag has no read-back."""
        if not target.read_back_ns:
            return None
        return ReadBack(
            watches=target.readings.watches,
            column=target.shown_in,
            expected=target.round_value(value),
            within_ns=target.read_back_ns,
            ask=_no_read_request,
            least=target.least,
        )


def _at_once(model: object) -> int:
    assert isinstance(model, CanDevice)
    return model.commands_at_once


def _no_read_request() -> None:
    """Do nothing: a CAN device sends its values cyclically, so no read request is needed."""


def _log_unreadable(device: str, tag: str, reason: str) -> None:
    """Log that a tag cannot be read, or that it can be read again if `reason` is empty."""
    if reason:
        _log.warning("cannot read tag", extra={"tag": f"{device}/{tag}", "reason": reason})
    else:
        _log.info("tag can be read again", extra={"tag": f"{device}/{tag}"})
