"""The history of a value that is not polled and has no device time, across a step of the clock."""

import asyncio
import json

import pytest

from tests.runtime.history_plant import play, text
from tests.simulation.gateway.network import HOST

pytestmark = pytest.mark.slow


class Scale(asyncio.Protocol):
    def connection_made(self, transport):
        asyncio.get_running_loop().call_later(5, transport.write, b"12.5\r\n")


@pytest.mark.parametrize("step_s", [600, -100])
def test_a_reported_value_follows_a_step_of_the_clock(tmp_path, step_s):
    async def story(plant):
        await asyncio.get_running_loop().create_server(Scale, HOST, 4001)
        scale = {"link": "line", "stale_after": "never", "tags": {"kg": {"type": "float"}}}
        links = {"line": {"driver": "text", "host": "127.0.0.1:4001"}}
        plant.configure(json.dumps(json.loads(text(scale=scale)) | {"links": links}))
        assert not await plant.start()
        await asyncio.sleep(300)
        plant.clock.step(step_s * 10**9)
        await asyncio.sleep(300)

        async def qualities(from_s, to_s):
            rows = await plant.rows(f"tag=scale/kg&from=-{from_s}s&to=-{to_s}s&every=10s")
            return {row["quality"] for row in rows}

        assert await qualities(180, 20) == {"good"}
        if step_s > 0:
            assert await qualities(880, 320) == set()
        else:
            assert await qualities(280, 220) == {"uncertain/partial"}

    play(tmp_path, story)
