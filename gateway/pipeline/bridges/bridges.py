"""Bridges: a reported change of one point becomes a command to another device, with no broker between.

Only the newest value of each target waits, and each target device is served by itself: one that is slow or
away holds up nobody else.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from gateway.core.batch import Batch, Cause, Kind
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.point import Layout, Value
from gateway.core.ports import AutomaticCommands
from gateway.core.tasks import Launch
from gateway.pipeline.bridges.echo import Echo
from gateway.pipeline.bridges.lane import ActiveRoute, Lane, PendingValue, Read
from gateway.pipeline.bridges.route import Bridge, BridgePlan, Route
from gateway.pipeline.bridges.status import BridgeStatus, bridge_status
from gateway.pipeline.flow.service import FlowService, Subscription

_log = logging.getLogger("gateway.bridge")

STOP_S: Final = 0.3  # at a stop: for commands that are under way
WAITING: Final = Bound(
    noun="bridge_waiting",
    unit="values",
    what="newest values that wait for the targets of bridges, one for each",
    beyond="a newer value replaces the waiting one",
    lost="replaced",
)


class Bridges(FlowService[BridgePlan]):
    """All bridges to devices. Takes reports as an outbox does; what waits is in memory alone."""

    def __init__(self, *, commands: AutomaticCommands, read: Read, clock: Clock, launch: Launch) -> None:
        """`read(device, tag)`: what a target shows. Nothing is written before `open`, nor launched."""
        self._is_open = False
        self._commands = commands
        self._read = read
        self._clock = clock
        self._launch = launch
        self._lanes: dict[str, Lane] = {}
        self._columns: dict[str, dict[Layout, dict[int, tuple[ActiveRoute, ...]]]] = {}
        self.active_routes: dict[Route, ActiveRoute] = {}
        self.lag: Final = 0  # no reader waits for a bridge
        self.is_replaying: Final = False  # nor does a bridge read from the disk

    # As a service

    def connect(self, section: BridgePlan) -> Iterable[Subscription]:
        """As `FlowService.connect`."""
        self.set(section.bridges)
        return [(stream, (self,)) for stream in section.streams]

    async def start(self, section: BridgePlan) -> None:  # noqa: ARG002 - it is connected
        """From now on values are written."""
        self.open()

    async def reload(self, section: BridgePlan) -> bool:  # noqa: ARG002 - as above
        """Nothing is left to do."""
        return True

    async def stop(self) -> None:
        """Write nothing more; commands under way have a moment to end."""
        await self.close(within_s=STOP_S)

    def status(self) -> tuple[BridgeStatus, ...]:
        """For `/v1/status`."""
        return bridge_status(self.of_each())

    # Inside, and for rehearsals

    def open(self) -> None:
        """From now on values are written."""
        self._is_open = True
        for lane in self._lanes.values():
            lane.open()

    async def close(self, *, within_s: float) -> None:
        """Write nothing more; what is under way has so long to end."""
        lanes = list(self._lanes.values())
        self.set(())
        try:
            async with asyncio.timeout(within_s):
                for lane in lanes:
                    await lane.idle.wait()
        except TimeoutError:
            pass  # its outcome is not known then, and is written down as such

    def set(self, bridges: Iterable[Bridge]) -> None:
        """Carry these from now on. A route that stays keeps what waits; each is given another chance."""
        known, self.active_routes = self.active_routes, {}
        self._columns = {
            bridge.name: {
                layout: {
                    column: tuple(self._active_route(route, known) for route in routes)
                    for column, routes in own.items()
                }
                for layout, own in bridge.routes.items()
            }
            for bridge in bridges
        }
        for route, active in known.items():
            if route not in self.active_routes:
                active.lane.forget(active)
                active.state = "gone"
        self._lanes = {
            name: lane for name, lane in self._lanes.items() if lane.waiting or self._leads_to(lane)
        }

    def _active_route(self, route: Route, known: Mapping[Route, ActiveRoute]) -> ActiveRoute:
        device = route.target.device
        lane = self._lanes.get(device)
        if lane is None:
            lane = self._lanes[device] = Lane(
                device,
                commands=self._commands,
                read=self._read,
                clock=self._clock,
                launch=self._launch,
                is_open=self._is_open,
            )
        active = known.get(route) or ActiveRoute(route, lane)
        active.echo = Echo()
        if active.state == "loop":
            active.state = "idle"
        self.active_routes[route] = active
        return active

    def _leads_to(self, lane: Lane) -> bool:
        return any(active.lane is lane for active in self.active_routes.values())

    def take_waiting(self) -> dict[str, Value]:
        """What would be written next, by device/tag; it is not any more."""
        found: dict[str, Value] = {}
        for lane in self._lanes.values():
            found |= {active.route.target.name: pending.value for active, pending in lane.waiting.items()}
            lane.waiting.clear()
        return found

    def of_each(self) -> Iterator[tuple[str, list[ActiveRoute]]]:
        """What became of each bridge."""
        for name, layouts in self._columns.items():
            yield name, [one for columns in layouts.values() for found in columns.values() for one in found]

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        waiting = sum(len(lane.waiting) for lane in self._lanes.values())
        replaced = sum(active.replaced for active in self.active_routes.values())
        return (WAITING.at(waiting, len(self.active_routes), replaced),)

    def offer(self, batch: Batch, stream: str) -> None:
        """Reports of one bridge: changes, heartbeats, events."""
        by_column = self._columns.get(stream, {}).get(batch.layout)
        if by_column is None or batch.cause is Cause.HISTORY:  # nothing is set to what was
            return
        quality = batch.quality
        is_answer = batch.kind is Kind.EVENT and batch.cause is not Cause.EVENT  # what is, not what happened
        for row, column in enumerate(
            batch.columns if batch.columns is not None else range(len(batch.values))
        ):
            for active in by_column.get(column, ()):
                value, own = batch.values[row], quality[row] if isinstance(quality, tuple) else quality
                wanted = active.route.wanted(value, own)
                is_news = not is_answer
                if active.route.shows_quality:  # a heartbeat repeats it, another value does not
                    is_news = batch.kind is Kind.SCAN and value == active.seen
                active.seen = value
                if is_news or wanted != active.last:
                    self._take(active, wanted)

    def _take(self, active: ActiveRoute, wanted: Value) -> None:
        if active.state == "loop":
            return
        if wanted is None:  # what still waits is no longer what the source shows
            active.lane.forget(active)
            active.state = "held"
            return
        now_ns = self._clock.monotonic_ns()
        if wanted != active.last:
            active.last = wanted
            hold_ns = active.echo.changed(now_ns) if active.route.may_circle else 0
            if hold_ns is None:
                self._stop(active)
                return
            active.not_before_ns = now_ns + hold_ns
        active.lane.ask(active, PendingValue(wanted, now_ns))

    def _stop(self, active: ActiveRoute) -> None:
        active.state = "loop"
        active.lane.forget(active)
        facts = {
            "bridge": active.name,
            "expected": "a source that does not depend on the target; a reload starts the bridge again",
        }
        _log.error("a bridge is stopped: what it writes comes back to its source", extra=facts)
