"""A simulated machine with a configuration of its own, and a broker that retains messages."""

from __future__ import annotations

import asyncio
import json
from contextlib import asynccontextmanager, closing, suppress

from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.network import Network
from tests.simulation.gateway.peers.broker import CONNECT, SUBSCRIBE, BrokerConnection

STATUS = "gateway/gw/status"


class RetainingBroker:
    """`messages` has all but the status. `may_read_status` is its access rule."""

    def __init__(self):
        self.retained, self.messages, self.may_read_status = {}, [], True
        self._connection = self._will = None

    async def serve(self, reader, writer):
        connection = self._connection = BrokerConnection(writer, self._on_message)
        connection.after_packet = self._after_packet
        with closing(writer), suppress(EOFError, OSError):
            while True:
                await connection.serve_packet(reader)

    def disconnect(self, *, loses_retained):
        self.retained = {} if loses_retained else self.retained | {STATUS: self._will}
        self._connection.writer.close()

    def _on_message(self, topic, payload):
        if self._connection.is_retained:
            self.retained[topic] = payload
        if topic != STATUS:
            self.messages.append((topic, json.loads(payload)))
        return True

    def _after_packet(self, kind, body):
        if kind == CONNECT:
            self._will = body[body.find(b'{"state"') :]
        if kind == SUBSCRIBE and self.may_read_status and STATUS in self.retained:
            self._connection.publish(STATUS, self.retained[STATUS], retain=True)


class SmallSite:
    def __init__(self, directory, config):
        self.machine, self.broker = Machine(1, directory, network=Network("small site")), RetainingBroker()
        site = {"version": 1, "gateway": {"name": "gw"}, **config}
        self.machine.configure("".join(f"{key}: {json.dumps(value)}\n" for key, value in site.items()))

    @asynccontextmanager
    async def running(self, servers):
        """`servers` has the handler of each port."""
        for port, handler in {1883: self.broker.serve, **servers}.items():
            await asyncio.start_server(handler, port=port)
        await self.machine.start()
        try:
            await asyncio.sleep(3)
            yield self
        finally:
            await self.machine.stop()

    async def restart(self, how):
        await getattr(self.machine, how)()
        await self.machine.start()
        await asyncio.sleep(4)

    async def losses(self):
        status = (await self.machine.request("GET", "/v1/status")).json()
        return [(loss["kind"], loss["reason"]) for loss in status.get("losses", ())]


class LineDevice:
    """A text device that sends what the test writes."""

    async def serve(self, reader, writer):
        self.writer = writer
        with closing(writer), suppress(OSError):
            await reader.read()

    async def send(self, line, wait_s=1):
        self.writer.write(f"{line}\r\n".encode())
        await asyncio.sleep(wait_s)
