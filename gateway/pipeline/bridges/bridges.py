"""Bridges turn a reported change of one point into a command to another device, without a broker.

Only the newest value for each target is queued. Each target device is served independently, so a slow or
offline device does not delay the others.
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
from gateway.pipeline.bridges.lane import ActiveRoute, Lane, PendingValue, Read
from gateway.pipeline.bridges.loop_detector import LoopDetector
from gateway.pipeline.bridges.route import Bridge, BridgePlan, Route
from gateway.pipeline.bridges.status import BridgeStatus, bridge_status
from gateway.pipeline.flow.service import FlowService, Subscription

_log = logging.getLogger("gateway.bridge")

STOP_S: Final = 0.3  # grace period at shutdown for commands in flight
WAITING: Final = Bound(
    noun="bridge_waiting",
    unit="values",
    what="values queued for bridge targets, the newest for each",
    beyond="a newer value replaces the queued one",
    lost="replaced",
)


class Bridges(FlowService[BridgePlan]):
    """Runs all bridges to devices. It accepts reports like an outbox, but queues values only in memory."""

    def __init__(self, *, commands: AutomaticCommands, read: Read, clock: Clock, launch: Launch) -> None:
        """`read(device, tag)` returns a target's current reading. No writes or tasks start before `open`."""
        self._is_open = False
        self._commands = commands
        self._read = read
        self._clock = clock
        self._launch = launch
        self._lanes: dict[str, Lane] = {}
        self._columns: dict[str, dict[Layout, dict[int, tuple[ActiveRoute, ...]]]] = {}
        self.active_routes: dict[Route, ActiveRoute] = {}
        self.lag: Final = 0  # a bridge never applies backpressure to readers
        self.is_replaying: Final = False  # a bridge never replays from disk

    # Service interface

    def connect(self, section: BridgePlan) -> Iterable[Subscription]:
        """Install the plan's bridges and subscribe to their streams. Implements `FlowService.connect`."""
        self.set(section.bridges)
        return [(stream, (self,)) for stream in section.streams]

    # `connect` has already applied the plan
    async def start(self, section: BridgePlan) -> None:  # noqa: ARG002
        """Start writing values to the targets."""
        self.open()

    # `connect` has already applied the plan
    async def reload(self, section: BridgePlan) -> bool:  # noqa: ARG002
        """Return True, because `connect` has already applied the new plan."""
        return True

    async def stop(self) -> None:
        """Stop writing, and wait briefly for commands in flight."""
        await self.close(within_s=STOP_S)

    def status(self) -> tuple[BridgeStatus, ...]:
        """Return the status of each bridge for `/v1/status`."""
        return bridge_status(self.routes_by_bridge())

    # Internal methods, also used for dry runs

    def open(self) -> None:
        """Start writing values to the targets."""
        self._is_open = True
        for lane in self._lanes.values():
            lane.open()

    async def close(self, *, within_s: float) -> None:
        """Stop writing, and wait up to `within_s` seconds for commands in flight."""
        lanes = list(self._lanes.values())
        self.set(())
        try:
            async with asyncio.timeout(within_s):
                for lane in lanes:
                    await lane.idle.wait()
        except TimeoutError:
            pass  # the outcome is then unknown, and is audited as such

    def set(self, bridges: Iterable[Bridge]) -> None:
        """Replace the bridges. Unchanged routes keep their queued values, and loop detection is reset."""
        previous, self.active_routes = self.active_routes, {}
        self._columns = {
            bridge.name: {
                layout: {
                    column: tuple(self._active_route(route, previous) for route in routes)
                    for column, routes in by_column.items()
                }
                for layout, by_column in bridge.routes.items()
            }
            for bridge in bridges
        }
        for route, active in previous.items():
            if route not in self.active_routes:
                active.lane.discard(active)
                active.state = "gone"
        in_use = {active.lane for active in self.active_routes.values()}
        self._lanes = {name: lane for name, lane in self._lanes.items() if lane.waiting or lane in in_use}

    def _active_route(self, route: Route, previous: Mapping[Route, ActiveRoute]) -> ActiveRoute:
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
        active = previous.get(route) or ActiveRoute(route, lane)
        active.loop_detector = LoopDetector()
        if active.state == "loop":
            active.state = "idle"
        self.active_routes[route] = active
        return active

    def drain_pending(self) -> dict[str, Value]:
        """Remove and return the queued values, keyed by device/tag."""
        values: dict[str, Value] = {}
        for lane in self._lanes.values():
            values |= {active.route.target.name: pending.value for active, pending in lane.waiting.items()}
            lane.waiting.clear()
        return values

    def routes_by_bridge(self) -> Iterator[tuple[str, list[ActiveRoute]]]:
        """Yield the name and the active routes of each bridge."""
        for name, layouts in self._columns.items():
            yield (
                name,
                [active for columns in layouts.values() for routes in columns.values() for active in routes],
            )

    def levels(self) -> tuple[Level, ...]:
        """Return the number of queued values and its limit."""
        waiting = sum(len(lane.waiting) for lane in self._lanes.values())
        replaced = sum(active.replaced for active in self.active_routes.values())
        return (WAITING.at(waiting, len(self.active_routes), replaced),)

    def offer(self, batch: Batch, stream: str) -> None:
        """Accept a batch of reports (changes, heartbeats or events) for the bridge named `stream`."""
        by_column = self._columns.get(stream, {}).get(batch.layout)
        if by_column is None or batch.cause is Cause.HISTORY:  # historical values are never written
            return
        quality = batch.quality
        # current state, not a change
        is_snapshot = batch.kind is Kind.EVENT and batch.cause is not Cause.EVENT
        for row, column in enumerate(
            batch.columns if batch.columns is not None else range(len(batch.values))
        ):
            for active in by_column.get(column, ()):
                value, row_quality = (
                    batch.values[row],
                    quality[row] if isinstance(quality, tuple) else quality,
                )
                target_value = active.route.target_value(value, row_quality)
                is_update = not is_snapshot
                # rewrite the quality on a heartbeat, but not on a value change
                if active.route.shows_quality:
                    is_update = batch.kind is Kind.SCAN and value == active.seen
                active.seen = value
                if is_update or target_value != active.last:
                    self._enqueue(active, target_value)

    def _enqueue(self, active: ActiveRoute, target_value: Value) -> None:
        if active.state == "loop":
            return
        if target_value is None:  # a queued value no longer matches the source
            active.lane.discard(active)
            active.state = "held"
            return
        now_ns = self._clock.monotonic_ns()
        if target_value != active.last:
            active.last = target_value
            hold_ns = active.loop_detector.record_change(now_ns) if active.route.needs_loop_detection else 0
            if hold_ns is None:
                self._stop(active)
                return
            active.not_before_ns = now_ns + hold_ns
        active.lane.enqueue(active, PendingValue(target_value, now_ns))

    def _stop(self, active: ActiveRoute) -> None:
        active.state = "loop"
        active.lane.discard(active)
        facts = {
            "bridge": active.name,
            "expected": "a source that does not depend on the target; a reload restarts the bridge",
        }
        _log.error("bridge stopped: feedback loop from its target to its source", extra=facts)
