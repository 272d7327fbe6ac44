"""A minimal DNP3 master that counts and confirms events without checking their content.

    python -m bench.telecontrol.dnp3_centre PORT

It prints the number of events received ten times a second.
"""

from __future__ import annotations

import asyncio
import sys
import time
from typing import Any, Final

import msgspec

from drivers.dnp3.wire import requests
from drivers.dnp3.wire.channel import Channel
from drivers.dnp3.wire.events import Received, ResponseComplete
from drivers.dnp3.wire.master import MasterSession
from gateway.aio.host.loop import run

MASTER: Final = 1
OUTSTATION: Final = 10
EVERY_S: Final = 0.1


class MasterConnection(asyncio.Protocol):
    """The master's side of one connection."""

    def __init__(self) -> None:
        self.values = 0
        self._session = MasterSession()
        self._channel = Channel()
        self._channel.join(self._session, local=MASTER, remote=OUTSTATION, now_ns=time.monotonic_ns())

    def connection_made(self, transport: Any) -> None:
        """Enable unsolicited responses for all event classes."""
        self._transport = transport
        self._channel.on_connect(time.monotonic_ns())
        self._session.submit(requests.enable_unsolicited(), token=self)
        self._send_pending_frames()

    def data_received(self, data: bytes) -> None:
        """Count the objects in each response."""
        for _session, event in self._channel.receive(data, time.monotonic_ns()):
            if isinstance(event, Received):
                self.values += sum(len(block.indexes) for block in event.objects)
            elif isinstance(event, ResponseComplete) and event.rejection:
                raise SystemExit(f"rejected: {event.indications!r}")
        self._send_pending_frames()

    def _send_pending_frames(self) -> None:
        self._transport.write(b"".join(self._channel.to_send(time.monotonic_ns())))


async def main() -> None:
    """Connect and print the event count until terminated."""
    _, centre = await asyncio.get_running_loop().create_connection(
        MasterConnection, "127.0.0.1", int(sys.argv[1])
    )
    while True:
        await asyncio.sleep(EVERY_S)
        line = msgspec.json.encode({"values": centre.values, "t_ns": time.monotonic_ns()})
        sys.stdout.write(line.decode() + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    run(main())
