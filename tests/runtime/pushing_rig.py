"""A simulated gateway with one MQTT, webhook or text device."""

import asyncio
import json
from contextlib import asynccontextmanager, closing

from gateway.core.quality import describe
from gateway.kit.simulate.mqtt_broker import local_broker
from tests.drivers.http.http_rig import TOKEN
from tests.drivers.http.webhook_sender import read_response, request
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.network import HOST
from tests.support.virtual_time import run

PORT = 1883
MQTT = {"driver": "mqtt", "url": f"mqtt://{HOST}:{PORT}"}
KINDS = {
    "mqtt": (MQTT, {"topic": "tank"}),
    "gateway": (MQTT, {"topic": "tank", "format": "gateway"}),
    "webhook": ({"driver": "http", "listen": f"{HOST}:{PORT}", "token_file": "token"}, {}),
    "text": ({"driver": "text", "host": f"{HOST}:{PORT}"}, {}),
}
UNREAD, STALE, OVERDUE = ((None, f"bad/{why}") for why in ("not-yet-read", "stale", "stale+not-yet-read"))


class Tank(Machine):
    """A gateway with the device `tank`, whose values are stale after a minute."""

    def __init__(self, folder, kind):
        super().__init__(1, folder)
        self.kind, self.lines, self.number = kind, [], 0
        link, keys = KINDS[kind]
        self.tags = {"level": {"at": "level", "expr": "value * 10"}, "flow": {"at": "flow"}}
        self.device = {"link": "in", "stale_after": "60s", "tags": self.tags, **keys}
        results = {
            "double": {"expr": "2 * tank/level", "alarm": {"high": 5}},
            "silent": {"expr": "not good(tank/level)"},
        }
        panel = {"link": "memory", "tags": {"flow": {"type": "float", "write": {}}}}
        self.site = {
            "version": 1,
            "gateway": {"name": "gw"},
            "journal": {"history": {"keep": "1d"}},
            "links": {"in": link, "memory": {"driver": "memory"}},
            "devices": {"tank": self.device, "results": {"tags": results}, "panel": panel},
            "bridge": [{"from": "tank/flow", "to": "panel/flow"}],
        }
        self.configure(json.dumps(self.site))
        (self.config / "token").touch(0o600)
        (self.config / "token").write_text(TOKEN)

    async def send(self, **values):
        if self.kind == "text":
            self.lines[-1].write(json.dumps(values).encode() + b"\n")
        else:
            reader, writer = await asyncio.open_connection(HOST, PORT)
            with closing(writer):
                if self.kind == "webhook":
                    writer.write(request(values))
                    assert (await read_response(reader))[0] == 200
                else:
                    writer.write(b"\x10\x0d\0\4MQTT\4\2\0\0\0\1x" + self._publish_packet(values))
                    await asyncio.sleep(0.5)
        await asyncio.sleep(1)

    def _publish_packet(self, values):
        self.number += 1
        if self.kind == "gateway":
            now_ms = self.clock.wall_ns() // 10**6
            values = {"v": values, "t": now_ms, "ts": "gateway", "e": 1, "n": self.number}
        body = b"\0\4tank" + json.dumps(values).encode()
        return bytes([0x30, len(body)]) + body

    async def apply(self):
        self.configure(json.dumps(self.site))
        assert await self.reload() == ()
        await asyncio.sleep(1)

    def reading(self, name):
        return self.gateway._core.read(*name.split("/"))

    def shown(self, *names):
        return [(reading.value, describe(reading.quality)) for reading in map(self.reading, names)]

    def device_state(self):
        [device] = self.gateway._core.links.driver_of("tank").report(self.clock.monotonic_ns()).devices
        return device.state

    async def history(self, name):
        rows = (await self.request("GET", f"/v1/history?tag={name}")).json()["rows"]
        return [row.get("value") for row in rows]


@asynccontextmanager
async def peer_of(tank):
    if tank.kind == "text":
        with closing(await asyncio.start_server(lambda _, writer: tank.lines.append(writer), HOST, PORT)):
            yield
    elif tank.kind == "webhook":
        yield
    else:
        async with local_broker(HOST, PORT):
            yield


def play(folder, kind, story, prepare=lambda tank: None):
    async def main():
        tank = Tank(folder, kind)
        prepare(tank)
        tank.configure(json.dumps(tank.site))
        async with peer_of(tank):
            await tank.start()
            try:
                await asyncio.sleep(3)
                await story(tank)
            finally:
                await tank.stop()
                for writer in tank.lines:
                    writer.close()

    run(main())
