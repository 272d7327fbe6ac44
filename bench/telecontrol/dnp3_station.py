"""A DNP3 outstation that sends unsolicited analog events, each response as soon as the previous one is
confirmed.

    python -m bench.telecontrol.dnp3_station POINTS

The responses are built in advance and filled with timestamped floats (g32v7). Any other request gets an empty
response. It prints its port, then the number of confirmed events ten times a second.
"""

from __future__ import annotations

import asyncio
import sys
import time
from typing import Any, Final

import msgspec

from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.link import DIR, PRM, Deframer, Frame, encode
from drivers.dnp3.wire.terms import Function, Primary, Secondary
from drivers.dnp3.wire.transport import segments
from gateway.aio.host.loop import run
from tests.drivers.dnp3.link_frames import data_frame

MASTER: Final = 1
STATION: Final = 10
EVENTS_PER_RESPONSE: Final = 155  # events that fit into 2048 bytes
RESPONSES: Final = 16  # one response per sequence number
EVERY_S: Final = 0.1
_WHEN_MS: Final = time.time_ns() // 1_000_000  # an old timestamp would count as a wrong clock


class OutstationTotals(msgspec.Struct):
    """The running totals that the outstation prints."""

    port: int = 0
    acknowledged: int = 0  # number of confirmed events
    t_ns: int = 0


def encode_frames(fragment: Fragment) -> bytes:
    """Encode a fragment as link-layer frames."""
    cut = segments(fragments.encode(fragment), 0)
    return b"".join(
        data_frame(from_master=False, destination=MASTER, source=STATION, segment=segment) for segment in cut
    )


def build_responses(points: int) -> list[bytes]:
    """Build the encoded responses, with events for all points in rotation."""
    encoded = []
    for sequence in range(RESPONSES):
        indexes = [
            (sequence * EVENTS_PER_RESPONSE + number) * 7 % points for number in range(EVENTS_PER_RESPONSE)
        ]
        values = [index + sequence / 4 for index in indexes]
        events = codec.indexed_objects(
            32, 7, [*indexes], [1] * EVENTS_PER_RESPONSE, values, [_WHEN_MS] * EVENTS_PER_RESPONSE
        )
        octets = codec.encode_one(events)
        encoded.append(
            encode_frames(
                Fragment(Function.UNSOLICITED_RESPONSE, sequence, octets, confirm=True, unsolicited=True)
            )
        )
    return encoded


class OutstationConnection(asyncio.Protocol):
    """The outstation's side of one connection."""

    def __init__(self, counts: OutstationTotals, made: list[bytes]) -> None:
        self._counts, self._responses = counts, made
        self._deframer = Deframer()
        self._next = 0
        self._is_enabled = False

    def connection_made(self, transport: Any) -> None:
        """Store the transport. Nothing is sent until the master enables unsolicited responses."""
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        """Handle requests and confirmations, each of which fits into one frame."""
        frames: list[Frame] = []
        self._deframer.feed(data, frames)
        for frame in frames:
            if frame.data:
                self._handle_fragment(frame.data[1:])
            elif frame.function in {Primary.REQUEST_STATUS, Primary.RESET_LINK} and frame.control & PRM:
                kind = Secondary.STATUS if frame.function == Primary.REQUEST_STATUS else Secondary.ACK
                self._transport.write(encode(Frame(kind & ~DIR, MASTER, STATION)))

    def _handle_fragment(self, octets: bytes) -> None:
        request = fragments.decode(octets)
        if request.function != Function.CONFIRM:
            self._transport.write(encode_frames(Fragment(Function.RESPONSE, request.sequence)))
            if request.function == Function.ENABLE_UNSOLICITED and not self._is_enabled:
                self._is_enabled = True
                self._transport.write(self._responses[self._next])
        elif request.unsolicited and request.sequence == self._next:
            self._counts.acknowledged += EVENTS_PER_RESPONSE
            self._next = (self._next + 1) % RESPONSES
            self._transport.write(self._responses[self._next])


async def run_outstation(points: int) -> None:
    """Serve masters and print the totals until terminated."""
    counts, encoded = OutstationTotals(), build_responses(points)
    server = await asyncio.get_running_loop().create_server(
        lambda: OutstationConnection(counts, encoded), "127.0.0.1", 0
    )
    counts.port = server.sockets[0].getsockname()[1]
    while True:
        counts.t_ns = time.monotonic_ns()
        print(msgspec.json.encode(counts).decode(), flush=True)
        await asyncio.sleep(EVERY_S)


if __name__ == "__main__":
    run(run_outstation(int(sys.argv[1])))
