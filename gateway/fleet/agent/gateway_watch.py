"""Monitors the agent's gateway: its condition, its cluster and its network traffic."""

from __future__ import annotations

import asyncio
from datetime import tzinfo
from typing import Final

from gateway.aio.blocking_call import BlockingCall
from gateway.core.clock import Clock
from gateway.fleet.agent.decisions import ClusterSeat
from gateway.fleet.agent.jobs import Gateway
from gateway.fleet.agent.memory import Memory
from gateway.fleet.agent.observation import Observer, Status, Uplink
from gateway.fleet.agent.staging import UNKNOWN_BYTES_PER_S, Line
from gateway.fleet.condition import Condition
from gateway.fleet.report import ClusterPresence

LOOK_S: Final = 60.0


class GatewayWatch:
    """A gateway that does not run stays a member of its cluster, and misses nobody: it is away itself."""

    def __init__(self, gateway: Gateway, memory: Memory, clock: Clock, zone: tzinfo) -> None:
        self._gateway: Final = gateway
        self._memory: Final = memory
        self._clock: Final = clock
        self._zone: Final = zone
        self._call: Final = BlockingCall("gateway status", Observer(gateway.locations).observe)
        self._looking: Final = asyncio.Lock()
        self._uplinks: tuple[Uplink, ...] = ()
        self._counted: tuple[int, int] | None = None  # when, and the bytes of the uplinks until then
        self._seat = ClusterSeat()
        self.condition: Condition | None = None  # as of the last `look`

    @property
    def seat(self) -> ClusterSeat | None:
        """None without a cluster."""
        return self._seat if self._memory.cluster else None

    @property
    def presence(self) -> ClusterPresence | None:
        """None without a cluster."""
        name = self._memory.cluster
        return ClusterPresence(name=name, away=self._seat.away) if name else None

    @property
    def line(self) -> Line:
        """The speed is what the last fetch had, else what the uplinks have found out."""
        settings, known = self._gateway.settings, [one for one in self._uplinks if one.line_bytes_per_s]
        speeds = [max(one.line_bytes_per_s or 0, UNKNOWN_BYTES_PER_S * one.line_at_least) for one in known]
        speed = self._memory.line_bytes_per_s or min(speeds, default=UNKNOWN_BYTES_PER_S)
        budgets = [one.budget for one in self._uplinks if one.budget is not None]
        return Line(
            traffic=self._memory.traffic,
            cheap_minutes=settings.cheap_minutes,
            bytes_per_s=min(speed, settings.bytes_per_s or speed),
            is_congested=any(one.line in {"limited", "bad"} for one in self._uplinks),
            budget_left_bytes=min((one.limit_bytes - one.used_bytes for one in budgets), default=None),
        )

    async def look(self) -> bool:
        """Ask the gateway. True where an hour of traffic was learned, which is worth saving."""
        async with self._looking:
            observation = await self._call.result()
        status, self.condition = observation.status, observation.condition
        self._memory.main_file = observation.main_file or self._memory.main_file
        if status is None:
            self._uplinks, self._counted, self._seat = (), None, ClusterSeat()
            return False
        self._take_cluster(status)
        wanted = self._gateway.settings.line
        self._uplinks = tuple(one for one in status.uplinks if wanted in {"", one.name})
        total_bytes = sum(one.sent_bytes_total + one.received_bytes_total for one in self._uplinks)
        before, self._counted = self._counted, (self._clock.monotonic_ns(), total_bytes)
        if before is None or total_bytes < before[1]:  # the gateway has started anew
            return False
        span_s, now_ms = (self._counted[0] - before[0]) / 1e9, self._clock.wall_ns() // 1_000_000
        return self._memory.traffic.add(now_ms, self._zone, total_bytes - before[1], span_s)

    def _take_cluster(self, status: Status) -> None:
        cluster = status.cluster
        self._memory.cluster = "" if cluster is None else f"{status.site}/{cluster.name}"[-256:]
        if cluster is not None:
            others = [
                one for one in cluster.members if one.number != cluster.member and one.role != "outside"
            ]
            self._seat = ClusterSeat(
                position=sum(one.number < cluster.member for one in others),
                members=len(others) + 1,
                away=tuple(one.number for one in others if not one.is_connected),
            )
