"""A server's own report of its condition: ServerState (Part 5) and ServiceLevel (Part 4, 6.6.2.4)."""

from __future__ import annotations

from typing import Final, NamedTuple

from drivers.opcua.client.connection.session import ServerSession
from drivers.opcua.wire.status_codes import BAD
from drivers.opcua.wire.values import DataValue, NodeId

_STATE: Final = NodeId(0, 2259)
_SERVICE_LEVEL: Final = NodeId(0, 2267)
_HEALTHY: Final = 200  # the lowest healthy level
_WITHOUT_DATA: Final = {1: "Failed", 2: "NoConfiguration", 3: "Suspended", 4: "Shutdown"}
_IMPAIRED: Final = {5: "Test", 6: "CommunicationFault"}
_LEVELS: Final = {0: "maintenance", 1: "no data"}


class ServerCondition(NamedTuple):
    """The state and level of a server. Each is None if the server does not provide it."""

    state: int | None = None
    level: int | None = None

    @property
    def has_data(self) -> bool:
        """Whether the server's values can be current in this state."""
        return self.state not in _WITHOUT_DATA

    @property
    def rank(self) -> tuple[bool, bool, int]:
        """A key that is greater for the better server, and equal for all healthy ones."""
        level = _HEALTHY if self.level is None else min(self.level, _HEALTHY)
        return self.has_data, self.state not in _IMPAIRED and level not in _LEVELS, level

    def describe_fault(self) -> str:
        """Return what is wrong with the server, or an empty string if it is healthy."""
        if name := (_WITHOUT_DATA | _IMPAIRED).get(self.state or 0):
            return f"ServerState {name}"
        if self.level is None or self.level >= _HEALTHY:
            return ""
        return f"ServiceLevel {self.level} ({_LEVELS.get(self.level, 'degraded')})"


async def read_condition(session: ServerSession) -> ServerCondition:
    """Read the condition of a session's server."""
    return ServerCondition(*map(_number, await session.read([_STATE, _SERVICE_LEVEL])))


def _number(data: DataValue) -> int | None:
    return data.content if isinstance(data.content, int) and not data.status & BAD else None
