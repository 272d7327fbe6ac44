"""The DNP3 master of one link.

Events are confirmed only once they are on disk; until then outstations keep them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Sequence
from typing import Final

import msgspec

from drivers.dnp3.polling.command import Executor, OutstationCommands
from drivers.dnp3.polling.device import Device
from drivers.dnp3.polling.intake import QualityMark
from drivers.dnp3.polling.journal_writer import JournalWriter
from drivers.dnp3.polling.renewing import Renewals
from drivers.dnp3.polling.task import TASKS, TASKS_MAX
from drivers.dnp3.wire.channel import Channel, StationEvent
from drivers.dnp3.wire.events import (
    AcknowledgementDue,
    Failed,
    IndicationsChanged,
    KeysChanged,
    Received,
    ResponseComplete,
    Unauthenticated,
    Unreachable,
    Unreadable,
)
from drivers.dnp3.wire.terms import Indications
from gateway.aio.endpoint import Endpoint, LinkState, Reopen
from gateway.aio.link_report import link_report
from gateway.aio.server.incoming import IncomingOpener
from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.contracts.resume import ResumePositions
from gateway.core.driver import LinkReport
from gateway.core.formatting import first_few
from gateway.core.frames import FrameLog
from gateway.core.health.wire_counts import WireCounts
from gateway.core.pair.duty import OutputGate
from gateway.core.ports import Sink
from gateway.kit.device_health import SharedLinkState
from gateway.kit.ignored_input import IgnoredInput
from gateway.kit.lost_events import report_lost_events, report_overflow
from gateway.kit.lost_values import LostValues

GRACE_NS: Final = 2_000_000_000  # time for a lost link to recover before all values go bad
CONNECTION_MIN_NS: Final = 1_000_000_000  # a connection that ends sooner is an error, even if it carried data


class Dnp3Driver:
    """The master driver: an `Owner` for the pump, and a `CommandTarget` and `SelectTarget` for the
    gatekeeper.
    """

    def __init__(
        self,
        *,
        name: str,
        channel: Channel,
        endpoint: Endpoint,
        make_remotes: Callable[[Dnp3Driver], Sequence[Device]],
        make_commands: Callable[[Dnp3Driver], tuple[OutstationCommands, Executor]],
        make_renewals: Callable[[Dnp3Driver], Renewals | None] = lambda _: None,
        sink: Sink,
        clock: Clock,
        is_dropped: bool = True,
        is_reopened: bool = False,
        waits_for_disk: bool = True,
    ) -> None:
        """With `is_dropped`, a connection on which no outstation responds is closed and reopened.

        With `is_reopened`, a connection that ends after an outstation has responded is reopened immediately,
        without counting as an error. With `waits_for_disk`, events are confirmed once they are committed.
        `make_renewals` creates the update key renewal.
        """
        self.name: Final = name
        self.session: Final = channel
        self.endpoint: Final = endpoint
        self._remotes: Final = {remote.session: remote for remote in make_remotes(self)}
        self.remotes: Final = {device.name: device for device in self._remotes.values()}
        self.devices: Final = {name: device.health for name, device in self.remotes.items()}
        self._line: Final = next((health.line for health in self.devices.values()), SharedLinkState())
        self._commands, executor = make_commands(self)
        self._executor: Final = executor
        self.execute: Final = executor.execute
        self._addressed_before = 0  # valid frames on earlier connections
        self.validate_command: Final = executor.validate_command
        self.written_value: Final = executor.written_value
        self.select: Final = executor.select
        self.cancel: Final = executor.cancel
        self._renewals: Final = make_renewals(self)
        self._clock: Final = clock
        self._ignored: Final = IgnoredInput(name, clock)
        self._is_dropped: Final = is_dropped
        self._is_reopened: Final = is_reopened
        self._opened_ns = 0
        self._grace_ns = 0  # until this time, a reconnecting link still counts as up
        self._writer: Final = JournalWriter(
            name,
            sink=sink,
            clock=clock,
            remotes=[*self._remotes.values()],
            wake=self.wake,
            waits_for_disk=waits_for_disk,
        )
        self._timer: DeadlineTimer | None = None
        self._sink: Final = sink
        self._lost: Final = LostValues(sink, clock)

    @property
    def frames(self) -> FrameLog:
        """The log of recent frames, for diagnostics."""
        return self.session.frames

    def use_gate(self, gate: OutputGate) -> None:
        """Change outstations only while the gateway is active. Implements `UsesGate`."""
        for device in self.remotes.values():
            device.guard.use_gate(gate)
        if self._renewals is not None:
            self._renewals.guard.use_gate(gate)

    def use_positions(self, positions: ResumePositions) -> None:
        """Remember the last frozen totals. Implements `ResumingDriver`."""
        for device in self.remotes.values():
            device.intake.totals.positions = positions

    def take_over(self) -> None:
        """Send the deferred writes. Implements `TakingOverDriver`."""
        for device in self.remotes.values():
            device.take_over(self._clock.monotonic_ns())

    async def run(self) -> None:
        """Keep the link open until cancelled."""
        now_ns = self._clock.monotonic_ns()
        self._timer = DeadlineTimer(loop=asyncio.get_running_loop(), clock=self._clock, fire=self._on_timer)
        for remote in self._remotes.values():
            self._lost.expect(remote.intake, now_ns + GRACE_NS)
        self._set_timer()
        try:
            if self._renewals is None:
                await self.endpoint.keep_connected(self)
                return
            async with asyncio.TaskGroup() as group:
                group.create_task(self._renewals.run())
                await self.endpoint.keep_connected(self)
        finally:
            self._timer.cancel()
            self._writer.close(self._clock.monotonic_ns())

    # --- status and requests ----------------------------------------------------------------------

    def wake(self) -> None:
        """Wake the endpoint because a session has something to send."""
        self.endpoint.wake()

    def report(self, now_ns: int) -> LinkReport:
        """Return the link's status. An open link counts as up only once an outstation delivers values."""
        report = link_report(
            self.endpoint,
            self.counts(now_ns),
            self.devices.values(),
            points_read=self.points_read,
        )
        if (load := self.endpoint.load()) is not None:
            report = msgspec.structs.replace(report, listener=load)
        for name, device in self.remotes.items():
            example = f"unreadable response of {name}: {device.parse_errors.last_loss}"
            self._ignored.follow("unreadable responses", example, total=device.parse_errors.lost, device=name)
            self._ignored.follow("values without a tag", "", total=device.intake.unmapped.count, device=name)
        if silent := [name for device in self.remotes.values() for name in device.intake.silent.names()]:
            remark = (
                f"only the integrity poll updates {first_few(silent, 3)}, which changed without an event: "
                "set event_class on the tag, or read on the device"
            )
            report = msgspec.structs.replace(
                report, warning="; ".join(filter(None, [report.warning, remark]))
            )
        report = self._ignored.apply_to(report)
        if not report.is_up or now_ns < self._grace_ns or self._delivers():
            return report
        error = next((health.reason for health in self.devices.values() if health.reason), "")
        state = LinkState.DOWN if error else LinkState.CONNECTING
        reason = f"connected, but no outstation sends values: {error or 'waiting for the integrity poll'}"
        return msgspec.structs.replace(report, state=state, reason=reason, is_unresponsive=True)

    def _delivers(self) -> bool:
        return not self.remotes or any(remote.delivers for remote in self.remotes.values())

    def counts(self, now_ns: int) -> WireCounts:  # noqa: ARG002 - not needed here
        """Return the traffic counters, summed over all outstations."""
        counters = [device.session.counters for device in self._remotes.values()]
        return WireCounts(
            requests=sum(counter.requests for counter in counters),
            errors=sum(health.failure_count for health in self.devices.values()),
            timeouts=sum(counter.timeouts for counter in counters),
            late=sum(counter.unexpected for counter in counters),
            mismatched=self.session.misdirected,
            in_flight=sum(session.is_busy for session in self._remotes),
            in_flight_limit=len(self._remotes),
        )

    @property
    def points_read(self) -> int:
        """The number of values received since startup."""
        return sum(remote.intake.gathered.values_taken for remote in self._remotes.values())

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depths of the driver's bounded queues."""
        waiting = sum(remote.waiting for remote in self._remotes.values())
        return (
            self._writer.queue_level(),
            TASKS.at(waiting, TASKS_MAX * len(self._remotes)),
            *self._executor.levels(),
            *self.endpoint.levels(),
        )

    def read_now(self, device: str) -> None:
        """Poll a device now, reconnecting immediately if necessary."""
        self.endpoint.skip_backoff()
        self.remotes[device].read_now(self._clock.monotonic_ns())
        self._set_timer()

    def read_tags(self, device: str, tags: Collection[str]) -> None:
        """Read outputs after a write. Implements `TagReader.read_tags`."""
        self.remotes[device].read_outputs(tags)

    def offline_reason(self, device: str) -> str:
        """Return why a device cannot accept commands now, or an empty string if it can."""
        if self.endpoint.state is not LinkState.UP:
            return self.endpoint.reason_down
        return self.remotes[device].offline_reason()

    # --- Owner: events from the pump --------------------------------------------------------------

    def link_up(self) -> None:
        """Run the start-up sequence of every outstation."""
        self._addressed_before = self.session.addressed
        now_ns = self._opened_ns = self._clock.monotonic_ns()
        self.session.on_connect(now_ns)
        self._writer.on_connect(now_ns)
        for remote in self._remotes.values():
            remote.on_connect(now_ns)
        self._set_timer()

    def link_events(self, events: list[StationEvent]) -> None:
        """Handle session events: first each outstation's values as one batch, then the other
        events in order.
        """
        now_ns = self._clock.monotonic_ns()
        values: dict[Device, list[Received | QualityMark]] = {}
        others: list[StationEvent] = []
        for station_event in events:
            event = station_event.event
            if isinstance(event, Received | Unreadable):
                remote = self._remotes[station_event.session]  # type: ignore[index]  # masters only
                received = values.setdefault(remote, [])
                received += (
                    remote.on_values(event)
                    if isinstance(event, Received)
                    else remote.unreadable(event, now_ns)
                )
            else:
                others.append(station_event)
        for remote, received in values.items():
            self._writer.submit(remote, received, now_ns)
            if any(isinstance(item, Received) and item.unsolicited for item in received):
                remote.record_activity(now_ns)
            self._lost.cancel_loss(remote.intake)
        for station_event in others:
            self._dispatch(self._remotes[station_event.session], station_event, now_ns)  # type: ignore[index]  # as above
        self._set_timer()

    def link_is_valid(self) -> bool:
        """Return whether a frame of a configured outstation has arrived on this connection."""
        return self.session.addressed > self._addressed_before

    def link_closing(self) -> None:
        """Do nothing. Outstations keep the events that were not confirmed."""

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - the endpoint records it
        """Handle a lost connection. Outstations will resend unconfirmed events."""
        now_ns = self._clock.monotonic_ns()
        has_responded = any(health.is_responding for health in self.devices.values())
        if self._is_reopened and has_responded and now_ns - self._opened_ns >= CONNECTION_MIN_NS:
            self.endpoint.reopen(Reopen.AT_ONCE)  # many outstations close idle connections
        if self._delivers():
            self._grace_ns = now_ns + GRACE_NS
        self._writer.on_disconnect(now_ns)
        for remote in self._remotes.values():
            remote.on_disconnect()
            self._lost.expect(remote.intake, now_ns + GRACE_NS)
        self._set_timer()

    # --- events -----------------------------------------------------------------------------------

    def _dispatch(self, remote: Device, station_event: StationEvent, now_ns: int) -> None:
        event = station_event.event
        if isinstance(event, IndicationsChanged):
            if event.indications & (Indications.EVENTS_LOST | Indications.DEVICE_RESTART):
                report_lost_events(self._sink, remote.name)
            overflows = remote.events_lost
            remote.on_indications(event, now_ns)
            if remote.events_lost > overflows:
                reason = f"events are lost: {remote.name}: the outstation's buffer has overflowed"
                self._ignored.add("lost events", reason)
                report_overflow(self._sink, remote.name)
            remote.record_activity(now_ns)
        elif isinstance(event, AcknowledgementDue):
            self._writer.discard_unconfirmed(remote, event, now_ns)
        elif isinstance(event, Unreachable):
            remote.unreachable(event.reason, now_ns)
        elif isinstance(event, Unauthenticated):
            remote.authentication_failed(event.reason)
        elif isinstance(event, KeysChanged):
            if self._renewals is not None:
                self._renewals.enqueue(station_event.session, event)
        elif isinstance(event, ResponseComplete):
            self._commands.on_response(event)
            remote.on_response(event, now_ns)
            self._lost.cancel_loss(remote.intake)
        elif isinstance(event, Failed):
            self._commands.on_failure(event)
            remote.on_failure(event, now_ns)
        else:
            self._commands.sent(event)

    def mark(self, remote: Device, mark: QualityMark) -> None:
        """Lower the quality of some of an outstation's points, after all values received so far."""
        self._writer.submit(remote, [mark], self._clock.monotonic_ns())

    # --- loss -------------------------------------------------------------------------------------

    def on_outstation_lost(self, remote: Device) -> None:
        """Mark an outstation's values as lost, and drop the connection if no outstation is responding."""
        self._lost.expect(remote.intake, self._clock.monotonic_ns())
        if self._is_dropped and all(health.is_demoted for health in self.devices.values()):
            self.endpoint.drop(f"no outstation is responding: {remote.health.reason}")
        elif isinstance(opener := self.endpoint.opener, IncomingOpener) and (hosts := opener.waiting_hosts()):
            remote.health.reason += (
                f"; a listen port serves one connection, and others are waiting (from {', '.join(hosts)}): "
                "give each outstation that connects its own link and port"
            )
        self._set_timer()

    # --- timers -----------------------------------------------------------------------------------

    def _on_timer(self, now_ns: int) -> None:
        try:
            self._writer.on_deadline(now_ns)
            if (lost_ns := self._lost.deadline_ns) is not None and lost_ns <= now_ns:
                self._writer.write_buffered(now_ns)  # these values precede the loss
            self._lost.on_deadline(now_ns)
            if self._renewals is not None:
                self._renewals.on_deadline(now_ns)
            if (health := self._line.grant_retry(now_ns, self._free_until_ns)) is not None:
                self.remotes[health.name].read_now(now_ns)
            for remote in self._remotes.values():
                deadline_ns = remote.deadline_ns()
                if deadline_ns is not None and deadline_ns <= now_ns:
                    remote.on_deadline(now_ns)
            self._set_timer()
        except Exception as error:  # noqa: BLE001 - re-raised from `run` for the supervisor
            self.endpoint.fail(error)

    def _free_until_ns(self) -> int:
        if any(session.is_busy for session in self._remotes):  # also with a command
            return 0
        return min(remote.free_until_ns() for remote in self._remotes.values())

    def _set_timer(self) -> None:
        times = self._lost.deadline_ns, self._writer.deadline_ns, self._line.deadline_ns
        deadlines = [at_ns for at_ns in times if at_ns is not None]
        if self._renewals is not None:
            deadlines.append(self._renewals.deadline_ns)
        for remote in self._remotes.values():
            deadline_ns = remote.deadline_ns()
            if deadline_ns is not None:
                deadlines.append(deadline_ns)
        if self._timer is not None:
            self._timer.set(min(deadlines, default=None))
