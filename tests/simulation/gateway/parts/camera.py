"""A sender of large values, which fill buffers and complete the journal's files at little cost."""

from __future__ import annotations

import asyncio
import base64
from contextlib import closing, suppress
from math import inf
from random import Random

from tests.simulation.gateway.parts.part import Config, Part
from tests.simulation.gateway.parts.remote import DISCONNECTED
from tests.simulation.gateway.story import Site
from tests.simulation.gateway.trace import SERIALS, Tag, Value

PORT = 8090
TAG = "camera/image"
TOKEN = "0123456789abcdef" * 4
IMAGE_BYTES = 60_000


class Camera(Part):
    """It posts texts to a webhook: a traceable number followed by random padding."""

    name, weight = "camera", 2

    @classmethod
    def episodes(cls, dice: Random, site: Site) -> list[list[str]]:
        return [[f"camera send {dice.choice([3, 15, 40])}"]]

    def configure(self, config: Config) -> None:
        config["links"][self.name] = {"driver": "http", "listen": f"127.0.0.1:{PORT}", "token_file": "token"}
        image = {"at": "image", "type": "string", "attributes": {"group": "bulk"}}
        config["devices"][self.name] = {"link": self.name, "tags": {"image": image}}

    async def start(self) -> None:
        self.trace.tags[TAG] = Tag(self.name, "", 0, inf)
        self._number = len(self.trace.tags) * SERIALS
        self.world.write_secret("token", TOKEN)

    async def do_send(self, count: str) -> None:
        for _ in range(int(count)):
            self._number += 1
            value = self.world.new_value(TAG, self._number)
            with suppress(*DISCONNECTED):
                async with asyncio.timeout(3):
                    await self._post(value)
            if value.acknowledged_s == inf:
                return
            await asyncio.sleep(0.05)

    async def _post(self, value: Value) -> None:
        padding = base64.b64encode(Random(value.number).randbytes(IMAGE_BYTES * 3 // 4))
        body = b'{"image": "%d %s"}' % (value.number, padding)
        head = (
            f"POST /camera HTTP/1.1\r\nHost: gw\r\nX-Api-Key: {TOKEN}\r\nContent-Length: {len(body)}\r\n\r\n"
        )
        reader, writer = await asyncio.open_connection("127.0.0.1", PORT)
        with closing(writer):
            value.size = len(body)
            value.sent_s.append(self.world.now_s())
            writer.write(head.encode() + body)
            if b" 200 " in await reader.readline():
                value.acknowledged_s = self.world.now_s()
