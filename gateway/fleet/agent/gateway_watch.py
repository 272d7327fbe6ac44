"""What the agent learns from its gateway's status: the cluster, and the traffic on the line."""

from __future__ import annotations

import asyncio
import contextlib
import http.client
import logging
from datetime import tzinfo
from typing import Final

import msgspec

from gateway.aio.blocking_call import BlockingCall
from gateway.api.control_socket import SOCKET
from gateway.core.clock import Clock
from gateway.fleet.agent.decisions import ClusterSeat
from gateway.fleet.agent.jobs import Gateway
from gateway.fleet.agent.memory import Memory
from gateway.fleet.agent.staging import UNKNOWN_BYTES_PER_S, Line
from gateway.fleet.report import ClusterPresence
from gateway.terminal.http_client import SocketConnection

_log = logging.getLogger("gateway.fleet")

LOOK_S: Final = 60.0
ANSWER_S: Final = 5.0


# Of `gateway.api.source` only what is needed here: the gateway may be of another release than its agent.


class _Budget(msgspec.Struct, frozen=True):
    used_bytes: int
    limit_bytes: int


class _Uplink(msgspec.Struct, frozen=True):
    name: str
    sent_bytes_total: int = 0
    received_bytes_total: int = 0
    line: str = "good"
    line_bytes_per_s: float | None = None
    line_at_least: bool = False
    budget: _Budget | None = None


class _Member(msgspec.Struct, frozen=True):
    number: int
    role: str
    is_connected: bool


class _Cluster(msgspec.Struct, frozen=True):
    name: str
    member: int
    members: tuple[_Member, ...] = ()


class _Status(msgspec.Struct, frozen=True):
    site: str = ""
    uplinks: tuple[_Uplink, ...] = ()
    cluster: _Cluster | None = None


class GatewayWatch:
    """A gateway that does not run stays a member of its cluster, and misses nobody: it is away itself."""

    def __init__(self, gateway: Gateway, memory: Memory, clock: Clock, zone: tzinfo) -> None:
        self._gateway: Final = gateway
        self._memory: Final = memory
        self._clock: Final = clock
        self._zone: Final = zone
        self._call: Final = BlockingCall("gateway status", self._read_status)
        self._looking: Final = asyncio.Lock()
        self._uplinks: tuple[_Uplink, ...] = ()
        self._counted: tuple[int, int] | None = None  # when, and the bytes of the uplinks until then
        self._seat = ClusterSeat()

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
            try:
                status = await self._call.result()
            except (OSError, http.client.HTTPException, msgspec.DecodeError) as error:
                _log.debug("the gateway does not tell its status", extra={"reason": str(error)})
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

    def _take_cluster(self, status: _Status) -> None:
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

    def _read_status(self) -> _Status:
        connection = SocketConnection(self._gateway.locations.state / SOCKET, timeout_s=ANSWER_S)
        with contextlib.closing(connection):
            connection.request("GET", "/v1/status")
            with connection.getresponse() as response:
                if response.status != http.client.OK:
                    raise http.client.HTTPException(f"status {response.status}")
                return msgspec.json.decode(response.read(), type=_Status)
