"""MQTT meters that send one timestamp in separate messages, in a whole simulated gateway."""

from __future__ import annotations

import asyncio

import pytest

from tests.simulation.gateway.message_line import Line, running
from tests.simulation.gateway.oracle.timeline import Timeline
from tests.simulation.gateway.oracle.transit import messages
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]


class Meters(Line):
    def configure(self, config):
        devices = config["devices"]
        for name in ("meter-1", "meter-2"):
            devices[name] = devices["tool"] | {"topic": name, "tags": {"p": {"at": "p", "type": "float"}}}
        peak = {"expr": "max(power)", "every": "10s"}
        devices["site"] = {"tags": {"power": {"expr": "sum(meter-*/p)"}, "peak": peak}}
        config["publish"].append({"uplink": "cloud", "match": "site/*", "topic": "record/{tag}"})

    async def report(self, *powers):
        time_ms = self.now_ms()
        for number, power in enumerate(powers, 1):
            self.session.topic = f"meter-{number}"
            await self.send({"p": power, "time": time_ms}, wait_s=0.03)
        await asyncio.sleep(1)

    def published(self, tag):
        return {item["v"] for _, item in messages(Timeline(self.trace), f"record/{tag}")} - {None}


def test_a_sum_that_stays_the_same_has_no_peak(tmp_path):
    async def story():
        async with running(tmp_path, ("timed",), kind=Meters) as line:
            for _ in range(12):
                await line.report(50, 350)
                await line.report(350, 50)
            assert line.published("power") == line.published("peak") == {400}

    run(story())
