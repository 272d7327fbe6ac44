"""The driver of one link: it keeps the association open, and passes reports and their positions on."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, Protocol

import msgspec

from drivers.iec61850.client.controls import COMMANDS, SELECTIONS, Controls, Target
from drivers.iec61850.client.relay import Relay
from drivers.iec61850.client.requests import Client, ServiceError, opener_of
from drivers.iec61850.client.subscription import RestartError, Subscription
from drivers.iec61850.config import Iec61850Link
from drivers.iec61850.wire import mms
from drivers.iec61850.wire.report import Report, parse_report
from gateway.kit import driver as kit
from gateway.kit.driver import LinkState

HELD_MAX: Final = 256
HELD: Final = kit.QueueLimit(
    noun="iec61850_held",
    unit="reports",
    what="reports that wait while the storage is full",
    beyond="the connection is closed, and buffered reports are fetched later",
    lost="",
    labels=("link",),
)
LOSSES: Final = "gaps in reports"
_STORAGE_CHECK_S: Final = 0.2


class Relays(Protocol):
    """A compiled link and its devices."""

    @property
    def link(self) -> kit.LinkSpec: ...
    @property
    def model(self) -> Iec61850Link: ...
    @property
    def devices(self) -> Sequence[kit.DeviceSpec]: ...
    @property
    def layouts(self) -> Sequence[kit.Layout]: ...
    @property
    def scans(self) -> Mapping[str, kit.ScanClass]: ...
    @property
    def tls(self) -> ssl.SSLContext | None: ...


class Iec61850Driver:
    """A `LinkDriver`, and the owner of the link's session."""

    def __init__(self, compiled: Relays, *, sink: kit.Sink, clock: kit.Clock) -> None:
        name, link = compiled.link.name, compiled.model
        self.client: Final = Client(link, clock)
        self.session: Final = self.client.session
        self.frames: Final = self.client.frames
        self._endpoint: Final = kit.Endpoint(
            name,
            opener_of(link, compiled.tls),
            clock=clock,
            open_timeout_s=link.timeout_ns / 1e9,
            backoff=kit.backoff_of(link.reconnect),
            back=kit.RestoredWhen.OWNER,
        )
        self.client.connection, self.client.on_information = self._endpoint, self._on_information
        self._sink: Final = sink
        self._clock: Final = clock
        self._idle_ns: Final = link.timeout_ns
        self._positions: kit.ResumePositions | None = None
        self._own_positions: Final[dict[str, bytes]] = {}  # used if the gateway stores none
        self._ignored: Final = kit.IgnoredInput(name, clock, [LOSSES])
        self._lost: Final = kit.LostValues(sink, clock)
        self._held: Final = kit.BackpressureBuffer[bytes](name, sink, capacity=HELD_MAX)
        self._relays: Final = {
            device.name: Relay(
                device,
                layout,
                client=self.client,
                scans=compiled.scans,
                check_ns=link.timeout_ns,
                clock=clock,
                on_loss=self._on_loss,
                report_lost_events=lambda name, tags: kit.report_lost_events(sink, name, tags),
                must_wait=self._held.must_wait,
                get_position=self._get_position,
                flush=self._flush,
            )
            for device, layout in zip(compiled.devices, compiled.layouts, strict=True)
        }
        self._subscriptions: Final = [s for relay in self._relays.values() for s in relay.subscriptions]
        self._routes: Final[dict[tuple[bytes, bytes], Subscription]] = {}
        self._targets: Final = {
            (device, tag): Target(relay, tag)
            for device, relay in self._relays.items()
            for tag, model in relay.tags.items()
            if model.write is not None
        }
        self._controls: Final = Controls(self.client, clock, self._read_back, self._targets.values())
        controls: dict[str, set[mms.Name]] = {device: set() for device in self._relays}
        for (device, _), target in self._targets.items():
            controls[device].add(target.control)
        self._executor: Final = kit.CommandExecutor(
            self._controls,
            self._targets,
            at_once={device: max(len(names), 1) for device, names in controls.items()},
            bounds=(COMMANDS, SELECTIONS),
            clock=clock,
            peer="relay",
            conflict=self._controls.conflict,
        )
        self.execute: Final = self._executor.execute
        self.validate_command: Final = self._executor.validate_command
        self.written_value: Final = self._executor.written_value
        self.select: Final = self._executor.select
        self.cancel: Final = self._executor.cancel
        self._wake: Final = asyncio.Event()
        self._connections = 0  # counts the losses, so that work for an earlier connection ends
        self._is_ready = False  # commands can be sent
        self._is_started = False  # every device has been read
        self._is_dropped = False  # the rest of this connection's reports must be ignored

    def use_positions(self, positions: kit.ResumePositions) -> None:
        """Store positions with the values from now on. Implements `ResumingDriver`."""
        self._positions = positions

    async def run(self) -> None:
        """Keep the link open until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._work())
            await self._endpoint.keep_connected(self, unreachable=lambda _reason: self._mark_lost())

    def read_now(self, device: str) -> None:
        """Read the polled tags of a device. Implements `OnDemandDriver`."""
        self._endpoint.skip_backoff()
        self.read_tags(device, self._relays[device].channels)

    def read_tags(self, device: str, tags: Iterable[str]) -> None:
        """Read those of the tags that are polled; the others are current. Implements `TagReader`."""
        relay = self._relays[device]
        relay.requested.update(relay.channels[tag] for tag in tags if tag in relay.channels)
        self._wake.set()

    def offline_reason(self, device: str) -> str:  # noqa: ARG002 - all devices share the link's state
        """Return why commands cannot be sent, or ""."""
        if self._is_ready:
            return ""
        if self._endpoint.state is not LinkState.UP:
            return self._endpoint.reason_down
        return (
            "reading the relay's data model" if self.session.is_associated else "waiting for the association"
        )

    def levels(self) -> tuple[kit.QueueLevel, ...]:
        """Return the depth and limit of each queue."""
        return HELD.at(len(self._held), HELD_MAX), *self._executor.levels(), *self._endpoint.levels()

    def report(self, now_ns: int) -> kit.LinkReport:  # noqa: ARG002 - required by `LinkDriver`
        """Return the status of the link."""
        client, remarks, warnings = self.client, [], []
        for name, relay in self._relays.items():
            controls = [t.problem for t in self._targets.values() if t.relay is relay and t.problem]
            problems = relay.problems() + controls if self._is_started else []
            relay.health.reason = kit.first_few(problems, 3) if problems else ""
            if self._is_started and relay.intake.in_test:
                tags = [tag for tag, channel in relay.channels.items() if channel in relay.intake.in_test]
                warnings.append(f"{name} is in test mode for {kit.first_few(tags, 3)}")
            if self._is_started and (polled := relay.polled_tags()):
                remarks.append(
                    f"{name}: short events can be missed, as no report has {kit.first_few(polled, 3)}"
                )
            if self._is_started and (gaps := relay.gaps()):
                remarks.append(f"{name}: {kit.first_few(gaps, 3)}")
        counts = kit.WireCounts(
            requests=client.requests,
            errors=client.refusals.total(),
            timeouts=client.timeouts,
            mismatched=client.mismatched,
            refusals=dict(client.refusals),
            in_flight=client.in_flight,
            in_flight_limit=1,
        )
        relays = self._relays.values()
        points = sum(relay.intake.batcher.values_taken for relay in relays)
        report = kit.link_report(
            self._endpoint, counts, [relay.health for relay in relays], points_read=points
        )
        if report.is_up and not self._is_started:
            reason = self.offline_reason("") or "reading the first values"
            report = msgspec.structs.replace(report, state=LinkState.CONNECTING, reason=reason)
        report = msgspec.structs.replace(report, warning=kit.first_few(remarks, 3) if remarks else "")
        return self._ignored.apply_to(report.with_losses(*warnings))

    # The owner of the session

    def link_up(self) -> None:
        """Start to associate."""
        self._is_dropped = False
        self.client.link_up()

    def link_events(self, events: list[bytes]) -> None:
        """Handle the PDUs of one read, and store their values together."""
        try:
            self.client.link_events(events)
        finally:
            self._flush()
        if not self._is_ready:
            self._wake.set()

    def link_down(self, reason: str) -> None:
        """Fail what is in progress, and mark the values as lost."""
        self.client.link_down(reason)
        self._endpoint.set_loss_reason(self.client.reason)
        self._connections += 1
        self._is_ready = self._is_started = False
        self._controls.on_lost()
        self._executor.discard_selections()
        self._routes.clear()
        if self._held.take() and any(s.block and not s.block.is_buffered for s in self._subscriptions):
            self._on_loss("unbuffered reports were dropped while the storage was full")
        for relay in self._relays.values():
            relay.stop()
        if self._endpoint.close_cause is not kit.CloseCause.STOPPING:
            self._mark_lost()

    # Requests

    async def _work(self) -> None:
        """Send all requests but commands, one after the other."""
        idle_ns, requests = 0, 0
        while True:
            self._wake.clear()
            now_ns = self._clock.monotonic_ns()
            self._lost.on_deadline(now_ns)
            if len(self._held) and not self._sink.is_blocked():
                for values in self._held.take():
                    self._on_report(values)
                self._flush()
            wait_s = _STORAGE_CHECK_S if self._sink.is_blocked() else None
            if self.session.is_associated and (wait_s is None or not self._is_ready):
                with contextlib.suppress(kit.LinkError):  # `link_down` has handled it
                    await self._serve()
                    if requests == self.client.requests and now_ns >= idle_ns:
                        with contextlib.suppress(ServiceError):  # any response will do
                            await self.client.request(mms.name_list(None), bytes)
                if requests != self.client.requests:
                    idle_ns, requests = self._clock.monotonic_ns() + self._idle_ns, self.client.requests
                due = [idle_ns, *(relay.timetable.next_ns() or idle_ns for relay in self._relays.values())]
                wait_s = max(0.001, (min(due) - self._clock.monotonic_ns()) / 1e9)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(wait_s):
                    await self._wake.wait()

    async def _serve(self) -> None:
        connection = self._connections
        if not self._is_ready:
            for target in self._targets.values():
                await target.resolve(self.client)
            self._is_ready = connection == self._connections
        if self._sink.is_blocked():
            return
        for relay in self._relays.values():
            if self._is_started:
                await relay.work()
            else:
                self._lost.cancel_loss(relay.intake.batcher)
                await relay.start()
        if not self._is_started and connection == self._connections:
            self._is_started = True
            self._endpoint.mark_established()

    def _read_back(self, target: Target) -> None:
        relay, column = target.relay, target.channel.column
        if (
            value := relay.intake.batcher.good_value(column)
        ) is not None and target.channel in relay.reported:
            relay.intake.batcher.watches.notify([column], [value], [kit.quality.GOOD])
        elif target.channel not in relay.reported:
            relay.requested.add(target.channel)
            self._wake.set()

    # Reports

    def _on_information(self, pdu: bytes) -> None:
        try:
            names, values = mms.parse_information(pdu)
            if names is not None:
                self._controls.on_information(names, values)
                return
        except ValueError as error:
            self._on_unreadable(error)
            return
        if not self._held.must_wait():
            self._on_report(values)
        elif self._held.add([values], self._clock.monotonic_ns()):
            self._wake.set()
        else:
            self._drop("the storage is full")

    def _on_report(self, values: bytes) -> None:
        if self._is_dropped:
            return
        try:
            report = parse_report(values)
        except ValueError as error:
            self._on_unreadable(error)
            return
        subscription = self._routes.get((report.identifier, report.data_set)) or self._route(report)
        if subscription is None or not subscription.is_active:
            self._ignored.add(
                "reports of other blocks", "found a report that fits none of the enabled blocks"
            )
            return
        try:
            subscription.on_report(report)
        except RestartError as error:
            self._drop(str(error))

    def _route(self, report: Report) -> Subscription | None:
        """Return the only active block that fits a report's RptID and data set."""
        blocks = {s: s.block for s in self._subscriptions if s.is_active and s.block is not None}
        if report.data_set:
            name = report.data_set.replace(b".", b"$")
            same = {s: b for s, b in blocks.items() if b.attributes["DatSet"].replace(b".", b"$") == name}
            blocks = same or blocks
        exact = [
            s for s, b in blocks.items() if report.identifier == (b.attributes["RptID"] or b.key.encode())
        ]
        matches = exact or [s for s in blocks if s.matches(report) or not report.identifier]
        if len(matches) != 1:
            return None
        if exact and report.data_set and len(self._routes) < 2 * len(self._subscriptions):
            self._routes[report.identifier, report.data_set] = matches[0]
        return matches[0]

    def _on_unreadable(self, error: ValueError) -> None:
        self._ignored.add("unreadable reports", f"unreadable report: {error}")
        for subscription in self._subscriptions:
            subscription.doubt()
        self._wake.set()

    def _get_position(self, key: str) -> bytes | None:
        return (self._own_positions if self._positions is None else self._positions).get(key)

    def _on_loss(self, reason: str) -> None:
        self._ignored.add(LOSSES, f"events may be lost: {reason}")
        self._wake.set()

    def _drop(self, reason: str) -> None:
        self._is_dropped = True
        self._endpoint.drop(reason)

    def _flush(self) -> None:
        """Store the new values and the positions that follow them in one commit."""
        received_ns, now_ns = self._clock.wall_ns(), self._clock.monotonic_ns()
        batches: list[kit.Batch] = []
        positions: dict[str, bytes] = {}
        for relay in self._relays.values():
            batches += relay.intake.batches(received_ns, now_ns)
        for subscription in self._subscriptions:
            positions.update(subscription.take_positions())
        if positions and self._positions is not None:
            self._positions.put_all(batches, positions)
            return
        self._own_positions.update(positions)
        if batches:
            self._sink.put_all(batches)

    def _mark_lost(self) -> None:
        now_ns = self._clock.monotonic_ns()
        for relay in self._relays.values():
            self._lost.expect(relay.intake.batcher, now_ns)
        self._lost.on_deadline(now_ns)
        self._wake.set()
