"""The commands that are queued when the gateway stops get their final responses."""

import asyncio
import json
import re
from collections import Counter
from contextlib import closing

import pytest

from gateway.disk.audit.series import Series
from gateway.kit.simulate.mqtt_broker import local_broker
from tests.drivers.modbus.rig import frame
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.network import HOST
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

BURST = 200
SYNC_S = 0.02


class SlowPlc(asyncio.Protocol):
    def __init__(self, written):
        self.written = written

    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        while data:
            end = 6 + int.from_bytes(data[4:6])
            number, request, data = int.from_bytes(data[:2]), data[7:end], data[end:]
            if request[0] == 3:
                size = 2 * int.from_bytes(request[3:5])
                self.transport.write(frame(number, 1, bytes([3, size]) + bytes(size)))
            else:
                self.written.append(str(int.from_bytes(request[-2:])))
                asyncio.get_running_loop().call_later(1, self.transport.write, frame(number, 1, request[:5]))


def site(tags):
    register = {"type": "uint16", "write": {}}
    registers = {f"t{number}": {"at": f"hr:{number}", **register} for number in range(tags)}
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "devices": {"plc": {"host": f"{HOST}:5020", "unit": 1, "tags": registers}},
        "uplinks": {"broker": {"kind": "mqtt", "url": f"mqtt://{HOST}:1883"}},
        "commands": [{"uplink": "broker", "topic": "c/{device}/{tag}", "reply": "r/{device}/{tag}"}],
    }


def command(number, tags):
    topic = f"c/plc/t{number % tags}".encode()
    body = len(topic).to_bytes(2) + topic + json.dumps({"id": str(number), "v": number}).encode()
    return bytes([0x30, len(body)]) + body


def slow_down_syncs(machine, monkeypatch):
    """Let each sync of an audit file delay the next job of a thread."""
    append, syncs = Series.append, []

    def counting(series, line, *, sync):
        syncs.extend([SYNC_S] * sync)
        append(series, line, sync=sync)

    monkeypatch.setattr(Series, "append", counting)
    machine.job_delay_s = lambda _name, _chance: syncs.pop() if syncs else 0.0002


@pytest.mark.parametrize("tags", [4, BURST])
def test_each_command_of_a_burst_gets_a_final_response_despite_a_slow_disk(tmp_path, monkeypatch, tags):
    async def main():
        machine, written = Machine(1, tmp_path), []
        machine.configure(json.dumps(site(tags)))
        slow_down_syncs(machine, monkeypatch)
        plc = await asyncio.get_running_loop().create_server(lambda: SlowPlc(written), HOST, 5020)
        async with local_broker(HOST, 1883):
            await machine.start()
            reader, writer = await asyncio.open_connection(HOST, 1883)
            with closing(plc), closing(writer):
                writer.write(b"\x10\x0d\0\4MQTT\4\2\0\0\0\1x" + b"\x82\x08\0\1\0\3r/#\0")
                await asyncio.sleep(3)
                writer.write(b"".join(command(number, tags) for number in range(BURST)))
                await asyncio.sleep(2)
                assert await machine.stop() == 0
                await asyncio.sleep(1)
                received = await reader.read(10**6)
        responses = map(json.loads, re.findall(rb'\{"[ -z]*\}', received))
        outcomes = {response["id"]: response["outcome"] for response in responses}
        assert (len(outcomes), Counter(outcomes.values())["accepted"]) == (BURST, 0)
        assert written
        assert {name for name, outcome in outcomes.items() if outcome != "rejected"} == set(written)

    run(main())
