"""Monitors the agent's gateway: its condition, its cluster and its network traffic."""

from __future__ import annotations

import asyncio
from datetime import tzinfo
from typing import Final

from msgspec.structs import replace

from gateway.aio.tasks.blocking_call import BlockingCall
from gateway.core.clock import Clock
from gateway.fleet.agent.boards import Boards
from gateway.fleet.agent.jobs import Gateway
from gateway.fleet.agent.memory import Memory
from gateway.fleet.agent.observation import Observer, Status, Uplink
from gateway.fleet.agent.observed import Observed
from gateway.fleet.agent.situation import ClusterSeat
from gateway.fleet.agent.staging import UNKNOWN_BYTES_PER_S, NetworkLink
from gateway.fleet.condition import Condition
from gateway.fleet.report import ClusterPresence, Report

POLL_INTERVAL_S: Final = 60.0


class GatewayWatch:
    """The agent's view of its gateway.

    A stopped gateway still counts as a member of its cluster, and reports no other member as unreachable.
    """

    def __init__(self, gateway: Gateway, memory: Memory, clock: Clock, zone: tzinfo) -> None:
        self._gateway: Final = gateway
        self._memory: Final = memory
        self._clock: Final = clock
        self._zone: Final = zone
        observer = Observer(gateway.locations)
        self._call: Final = BlockingCall("gateway status", observer.observe)
        self._boards_call: Final = BlockingCall("board status", observer.read_boards)
        self._lock: Final = asyncio.Lock()
        self._uplinks: tuple[Uplink, ...] = ()
        self._last_sample: tuple[int, int] | None = None  # time and total uplink bytes at the last sample
        self._seat = ClusterSeat()
        self.condition: Condition | None = None  # as of the last `poll`
        self.observed = Observed()
        self.boards = Boards()

    @property
    def seat(self) -> ClusterSeat | None:
        """The gateway's position in its cluster, or None without a cluster."""
        return self._seat if self._memory.cluster else None

    @property
    def presence(self) -> ClusterPresence | None:
        """The state of the gateway's cluster for the report, or None without a cluster."""
        name = self._memory.cluster
        return ClusterPresence(name=name, away=self._seat.away) if name else None

    @property
    def line(self) -> NetworkLink:
        """The state of the line.

        Its speed is that of the last download, or else the uplinks' estimate.
        """
        settings, measured = (
            self._gateway.settings,
            [uplink for uplink in self._uplinks if uplink.line_bytes_per_s],
        )
        speeds = [
            max(uplink.line_bytes_per_s or 0, UNKNOWN_BYTES_PER_S * uplink.line_at_least)
            for uplink in measured
        ]
        speed = self._memory.line_bytes_per_s or min(speeds, default=UNKNOWN_BYTES_PER_S)
        budgets = [uplink.budget for uplink in self._uplinks if uplink.budget is not None]
        return NetworkLink(
            traffic=self._memory.traffic,
            cheap_minutes=settings.cheap_minutes,
            bytes_per_s=min(speed, settings.bytes_per_s or speed),
            is_congested=any(uplink.line in {"limited", "bad"} for uplink in self._uplinks),
            budget_left_bytes=min(
                (uplink.limit_bytes - uplink.used_bytes for uplink in budgets), default=None
            ),
        )

    def complete(self, report: Report) -> Report:
        """Return a report with the results of the last `poll`."""
        compared = {replace(item, is_drifted=False): item for item in self.observed.installed}
        return replace(
            report,
            installed=tuple(compared.get(item, item) for item in report.installed),
            boards=self.observed.boards,
            cluster=self.presence,
            condition=self.condition,
        )

    async def poll_boards(self) -> bool:
        """Sample only the boards, and return whether their state has changed."""
        async with self._lock:
            before, self.boards = self.boards, await self._boards_call.result()
        return before != self.boards

    async def poll(self) -> bool:
        """Sample the gateway's status.

        Return True if an hour of traffic statistics was completed and should be saved.
        """
        async with self._lock:
            observation = await self._call.result()
        status, self.condition = observation.status, observation.condition
        self.observed, self.boards = observation.observed, observation.boards
        self._memory.main_file = observation.main_file or self._memory.main_file
        if status is None:
            self._uplinks, self._last_sample, self._seat = (), None, ClusterSeat()
            return False
        self._update_cluster(status)
        uplink_name = self._gateway.settings.line
        self._uplinks = tuple(uplink for uplink in status.uplinks if uplink_name in {"", uplink.name})
        total_bytes = sum(uplink.sent_bytes_total + uplink.received_bytes_total for uplink in self._uplinks)
        before, self._last_sample = self._last_sample, (self._clock.monotonic_ns(), total_bytes)
        if before is None or total_bytes < before[1]:  # the gateway has restarted
            return False
        span_s, now_ms = (self._last_sample[0] - before[0]) / 1e9, self._clock.wall_ns() // 1_000_000
        return self._memory.traffic.add(now_ms, self._zone, total_bytes - before[1], span_s)

    def _update_cluster(self, status: Status) -> None:
        cluster = status.cluster
        self._memory.cluster = "" if cluster is None else f"{status.site}/{cluster.name}"[-256:]
        if cluster is not None:
            others = [
                member
                for member in cluster.members
                if member.number != cluster.member and member.role != "outside"
            ]
            self._seat = ClusterSeat(
                position=sum(member.number < cluster.member for member in others),
                members=len(others) + 1,
                away=tuple(member.number for member in others if not member.is_connected),
            )
