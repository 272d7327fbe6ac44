"""The driver of an SNMP link: polls each device at its scan rates."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, cast

from drivers.snmp.client import UPTIME, Client, RequestError, Response
from drivers.snmp.link_plan import Item, LinkPlan
from drivers.snmp.models import COUNTER_RANGES
from drivers.snmp.rates import Rate, Sample
from drivers.snmp.values import NoValueError, Raw, apply_scale, convert
from gateway.aio.link_log import LinkLog
from gateway.client.device_health import DeviceHealth
from gateway.client.polling import Polling, Reading
from gateway.core import quality as q
from gateway.core.bounded import Level
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.driver import LinkReport, LinkState
from gateway.core.errors import LinkError
from gateway.core.point import Layout, Value
from gateway.core.ports import Sink
from gateway.core.wire_counts import WireCounts

_READ_ONLY: Final = "the SNMP driver only reads"


class SnmpDriver:
    """The `LinkDriver` for one agent. The link is up while any device is read."""

    frames: Final = None  # the library owns the socket, and a version 2c frame contains the community

    def __init__(self, parts: LinkPlan, *, sink: Sink, clock: Clock) -> None:
        self.address: Final = parts.model.peer()
        self.reason_down = "no response yet"
        self.last_values: Final[dict[str, Raw]] = {}  # by OID, for `gateway explain`
        self._client: Final = Client(parts.model, parts.secrets.secrets)
        self.traffic: Final = self._client.traffic
        self._parts: Final = parts
        self._clock: Final = clock
        self._log: Final = LinkLog(parts.link.name, self.address)
        self._turn: Final = asyncio.Lock()
        self._outages = 0  # how often the whole agent has failed
        self._has_failed = False
        self._working: Final[set[str]] = set()  # devices whose last scan succeeded
        self._rates: Final = {
            (layout.device, item.name): Rate(
                COUNTER_RANGES[item.tag.type],
                window_s=item.tag.rate_ns / 1e9,
                gap_max_s=(item.tag.rate_ns + 3 * parts.periods_ns[layout]) / 1e9,
                latency_s=parts.model.timeout_ns / 1e9,
            )
            for layout, items in parts.items.items()
            for item in items
            if item.tag.rate_ns is not None
        }
        devices = {spec.name: DeviceHealth(spec.name, demote=spec.model.demote) for spec in parts.devices}
        self._polling: Final = Polling(parts.periods_ns, self._read, sink=sink, clock=clock, devices=devices)
        self.read_now = self._polling.read_now

    async def run(self) -> None:
        """Poll until cancelled."""
        try:
            await self._polling.run()
        finally:
            self._client.close()

    @property
    def state(self) -> LinkState:
        """The link's state. Without tags there is nothing to request, and so no fault."""
        if self._working or not self._parts.layouts:
            return LinkState.UP
        return LinkState.DOWN if self._has_failed else LinkState.CONNECTING

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - required by the interface
        """Return the link's current status."""
        client = self._client
        counts = WireCounts(requests=client.requests, errors=client.errors, timeouts=client.timeouts)
        return self._polling.report(self, counts)

    def levels(self) -> tuple[Level, ...]:
        """Return no levels: nothing grows with traffic."""
        return ()

    def offline_reason(self, device: str) -> str:
        """Return why the device is unreachable, or an empty string."""
        health = self._polling.devices[device]
        return self.reason_down if self.state is LinkState.DOWN or health.is_demoted else ""

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:  # noqa: ARG002
        """Reject a command. The configuration allows no writable tag."""
        return command.result(Outcome.REJECTED, _READ_ONLY)

    async def _read(self, layout: Layout) -> Reading:
        outages = self._outages
        async with self._turn:
            if outages != self._outages:  # otherwise 48 ports of a dead switch would time out one by one
                raise LinkError(self.reason_down)
            try:
                reading = await self._scan(layout)
            except LinkError as error:
                self.reason_down, self._has_failed = str(error), True
                self._working.discard(layout.device)
                if not isinstance(error, RequestError):
                    self._outages += 1
                    self._working.clear()
                if not self._working:
                    self._log.down(self.reason_down)
                raise
        self._working.add(layout.device)
        self._log.up()
        return reading

    async def _scan(self, layout: Layout) -> Reading:
        results: list[tuple[Value, int]] = []
        reasons = []
        for items in self._parts.requests(layout):
            oids = [oid for item in items for oid in (item.oid, item.discontinuity) if oid]
            response = await self._client.get(oids)
            for item in items:
                try:
                    results.append((self._value(layout.device, item, response), q.GOOD))
                except NoValueError as error:
                    results.append((None, error.quality))
                    if str(error):
                        reasons.append(f"{item.name} at {item.oid}: {error}")
        values, qualities = zip(*results, strict=True)
        reason = reasons[0] + (f"; and {len(reasons) - 1} more" if reasons[1:] else "") if reasons else ""
        return Reading(values=values, quality=qualities if any(qualities) else q.GOOD, reason=reason)

    def _value(self, device: str, item: Item, response: Response) -> Value:
        self.last_values.pop(item.oid, None)
        raw = self.last_values[item.oid] = response.value(item.oid)
        value = convert(item.tag, raw)
        if item.tag.rate_ns is not None:
            ticks = response.values.get(UPTIME)
            sample = Sample(
                cast("int", value), self._clock.monotonic_ns() / 1e9,
                ticks if isinstance(ticks, int) else None, response.values.get(item.discontinuity),
            )  # fmt: skip
            rate = self._rates[device, item.name]
            if (value := rate.add(sample)) is None:
                raise NoValueError(q.NOT_YET_READ, rate.problem)
        return apply_scale(item.tag, value)
