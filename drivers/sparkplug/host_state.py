"""The STATE message of a host application, for edge nodes that wait for their primary host."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.core.clock import Clock
from gateway.kit.mqtt.wire.packets import Will
from gateway.kit.sparkplug.wire.commands import HostState, read_state
from gateway.kit.sparkplug.wire.topics import HostVersion, state_topic


class StateMessages:
    """Builds the will and the birth of each connection, which must have the same timestamp."""

    def __init__(self, host_id: str, version: HostVersion, clock: Clock) -> None:
        self.topic: Final = state_topic(host_id, version)
        self.is_due = False  # the birth must be published
        self._version: Final = version
        self._clock: Final = clock
        self._time_ms = 0

    def will(self) -> Will:
        """Return the will for a new connection."""
        self._time_ms = max(self._time_ms + 1, self._clock.wall_ns() // 10**6)
        return Will(topic=self.topic, payload=self.payload(is_online=False), qos=1, retain=True)

    def payload(self, *, is_online: bool) -> bytes:
        """Return the payload of this connection's birth or will."""
        if self._version == "2.2":
            return b"ONLINE" if is_online else b"OFFLINE"
        return msgspec.json.encode({"online": is_online, "timestamp": self._time_ms})

    def receive(self, payload: bytes) -> None:
        """Schedule the birth again if a message, such as an earlier connection's will, says offline."""
        state = read_state(payload)
        self.is_due |= payload == b"OFFLINE" or (isinstance(state, HostState) and not state.online)
