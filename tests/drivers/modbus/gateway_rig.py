"""A whole gateway in virtual time, between a scripted device and a client of its Modbus server."""

from __future__ import annotations

import asyncio
import contextlib
import functools

from drivers.modbus.serving.server import Client, Permission
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from tests.aio.memory import LoopClock
from tests.drivers.modbus.rig import Plc, frame
from tests.support.running import server_of
from tests.support.virtual_time import Outside, run

WRITES = (5, 6, 15, 16, 22)
HEAD = "version: 1\ngateway: {name: g}\nhttp: {listen: '127.0.0.1:0'}\nscan: {normal: 1h}\n"


class LatePlc(Plc):
    """A device with zeroed registers that applies writes `lag_s` after it has confirmed them."""

    def __init__(self, lag_s=0.0):
        super().__init__()
        self.words = self.registers[1] = dict.fromkeys(range(200), 0)
        self.lag_s = lag_s

    def respond(self, unit, pdu):
        if pdu[0] not in WRITES or not self.lag_s:
            return super().respond(unit, pdu)
        asyncio.get_running_loop().call_later(self.lag_s, super().respond, unit, pdu)
        return pdu if pdu[0] == 22 else pdu[:5]

    def writes(self):
        return [pdu.hex(" ", 2) for pdu in self.requests(*WRITES)]

    def disconnect(self):
        self.network.is_listening = False
        self.network.wire.reset()


def in_virtual_time(test):
    @functools.wraps(test)
    def wrapper(**arguments):
        run(test(**arguments), outside=Outside.SOCKETS)

    return wrapper


@contextlib.asynccontextmanager
async def running(folder, text, plc):
    """Run a gateway, and yield it after its first scan."""
    config = folder / "gateway.yaml"
    config.write_text(HEAD + text)
    plc.network.install()
    gateway = Gateway(config, state=folder / "state", clock=LoopClock())
    task = asyncio.create_task(gateway.run(load(config, kinds())))
    try:
        while not gateway._is_started:
            assert not (await asyncio.wait([task], timeout=0.1))[0]
        await asyncio.sleep(1)
        yield gateway
    finally:
        gateway._stop.set()
        assert await task == 0


async def request(gateway, *pdus):
    """Send PDUs in one segment to the server `hmi`, and return the last response."""
    client, woken = Client(server_of(gateway, "hmi"), "127.0.0.1", Permission()), asyncio.Event()
    client.connect(woken.set)
    client.session.receive(b"".join(frame(n, 1, bytes.fromhex(pdu)) for n, pdu in enumerate(pdus)), 0)
    while client.session.is_answering:
        await woken.wait()
        woken.clear()
    data = b"".join(client.session.to_send(0))
    while len(data) > 6 + data[5]:
        data = data[6 + data[5] :]
    return data[7:].hex(" ", 2)
