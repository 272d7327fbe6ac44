"""Notes each time that a Modbus write leaves a gateway's machine, whether or not it arrives."""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Final

from tests.simulation.gateway.network import Network
from tests.simulation.gateway.oracle.late_writes import Departure
from tests.simulation.gateway.stream import Stream

_HEAD: Final = struct.Struct(">2xHHBBHH")  # protocol, length, unit, function, address and first word
_WRITES: Final = {5: "co", 15: "co", 6: "hr", 16: "hr", 22: "hr"}


def tap_writes(network: Network, note: Callable[[str, Departure], None]) -> None:
    """Call `note` with the kind `departure` for each transmission of a write."""

    def on_departure(stream: Stream, data: bytes, written_ns: int) -> None:
        if not stream.is_of_machine or stream.peer.address[1:] != (stream.port,) or len(data) < _HEAD.size:
            return
        protocol, length, unit, function, address, word = _HEAD.unpack_from(data)
        if (protocol, length) == (0, len(data) - 6) and function in _WRITES:
            output, age_s = f"{_WRITES[function]}:{address}", (network.loop.now_ns - written_ns) / 1e9
            source = stream.host, stream.address[1]
            note("departure", Departure(*source, stream.port, unit, output, word, age_s, stream.is_closing()))

    network.on_departure = on_departure
