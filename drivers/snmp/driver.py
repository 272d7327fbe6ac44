"""The driver of an SNMP link: polls each device at its scan rates."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from drivers.snmp.client import Client
from drivers.snmp.link_plan import LinkPlan
from drivers.snmp.scanning import ObjectsTimeoutError, Scan
from gateway.aio.link_log import LinkLog
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.driver import LinkReport, LinkState
from gateway.core.errors import LinkError
from gateway.core.formatting import first_few
from gateway.core.health.wire_counts import WireCounts
from gateway.core.point import Layout
from gateway.core.ports import Sink
from gateway.kit.device_health import DeviceHealth
from gateway.kit.link_keys import limits_of
from gateway.kit.polling import OnReading, Polling, Reading

_NAMED_MAX: Final = 3


class SnmpDriver:
    """The `LinkDriver` for one agent. The link is up while the agent responds."""

    frames: Final = None  # a frame of version 1 or 2c contains the community

    def __init__(self, parts: LinkPlan, *, sink: Sink, clock: Clock) -> None:
        self.address: Final = parts.model.peer()
        self.state = LinkState.CONNECTING if parts.layouts else LinkState.UP  # without tags, nothing can fail
        self.reason_down = "no response yet"
        self.client: Final = Client(parts.model, parts.secrets.secrets, clock)
        self.traffic: Final = self.client.session.traffic
        self.scans: Final = {layout: Scan(parts, layout, self.client, clock) for layout in parts.layouts}
        self._log: Final = LinkLog(parts.link.name, self.address)
        devices = {spec.name: DeviceHealth(spec.name, demote=spec.model.demote) for spec in parts.devices}
        specs = {spec.name: spec for spec in parts.devices}
        limits = {layout: limits_of(specs[layout.device], layout) for layout in parts.layouts}
        lines = dict.fromkeys(devices, self.client.line)
        self._polling: Final = Polling.of_requests(
            parts.periods_ns,
            self._scan,
            sink=sink,
            clock=clock,
            devices=devices,
            lines=lambda: lines,
            limits=limits,
        )
        self.read_now = self._polling.read_now
        self.read_tags = self.read_named = self._polling.read_tags

    async def run(self) -> None:
        """Poll until cancelled."""
        try:
            await self._polling.run()
        finally:
            self.client.close()

    def report(self, now_ns: int) -> LinkReport:
        """Return the link's current status."""
        session = self.client.session
        counts = WireCounts(requests=session.requests, errors=session.errors, timeouts=session.timeouts)
        report = self._polling.report(self, counts)
        gauges = [
            f"{layout.device}/{item.name} at {item.oid}"
            for layout, scan in self.scans.items()
            for item in scan.gauges(now_ns)
        ]
        if not gauges:
            return report
        warning = (
            f"{first_few(gauges, _NAMED_MAX)}: found a value that rises and falls and has no counter type, "
            "expected a counter: for a gauge, use `type: int` without `rate`"
        )
        return msgspec.structs.replace(report, warning="; ".join(filter(None, (report.warning, warning))))

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return no levels: nothing grows with traffic."""
        return ()

    def offline_reason(self, device: str) -> str:
        """Return why the device is unreachable, or an empty string."""
        if self.state is LinkState.DOWN:
            return self.reason_down
        health = self._polling.devices[device]
        return health.reason if health.is_demoted else ""

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:  # noqa: ARG002
        """Reject a command. The configuration allows no writable tag."""
        return command.result(Outcome.REJECTED, "the SNMP driver only reads")

    async def _scan(self, layout: Layout, columns: tuple[int, ...] | None, take: OnReading) -> None:
        def take_and_recover(reading: Reading) -> None:
            self._on_response()
            take(reading)

        try:
            await self.scans[layout].read(columns, take if self.state is LinkState.UP else take_and_recover)
        except ObjectsTimeoutError:
            self._on_response()
            raise
        except LinkError as error:
            self.state, self.reason_down = LinkState.DOWN, str(error)
            self._log.down(self.reason_down)
            self._polling.link_lost(self.reason_down)
            raise

    def _on_response(self) -> None:
        self.state = LinkState.UP
        self._log.up()
        self._polling.link_up()
