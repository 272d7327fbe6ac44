"""Commands whose senders get no response: a shadow's desired values, and Sparkplug's DCMD."""

from __future__ import annotations

import asyncio
import json
import random
from contextlib import asynccontextmanager

import pytest

from tests.simulation.gateway.oracle.commands import LIMIT
from tests.simulation.gateway.parts.part import Part
from tests.simulation.gateway.runner import perform, start_parts
from tests.simulation.gateway.trace import Trace
from tests.simulation.gateway.world import World
from tests.support.seeds import seeds
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]
SETTLE_S = 40


class Shadow(Part):
    name = "shadow"

    def configure(self, config):
        rule = {"uplink": "cloud", "topic": "shadow/{device}", "both_changed": "newest", "within": "20s"}
        config["sync"] = [{"match": "actuator/sp0", **rule}]

    async def do_desire(self, value):
        message = {"t": self.world.to_ms(self.world.now_s()), "desired": {"sp0": int(value)}}
        assert self.world.parts["cloud"].publish("shadow/actuator/set", json.dumps(message).encode())


@asynccontextmanager
async def running(folder, uplink, seed=0):
    site = {"plc": {"scan": 30}, uplink: {}, "actuator": {"delay": 0.05, "lag": 0.4}, "commands": {}}
    async with World(seed, Trace(site), folder) as world:
        await start_parts(world)
        if uplink == "cloud":
            world.parts["shadow"] = Shadow(world, {})
        await world.start()
        await asyncio.sleep(10)
        yield world


async def writes_after(world, steps):
    world.forget()
    for step in steps:
        await perform(world, step)
    await asyncio.sleep(SETTLE_S)
    return [note.data for note in world.trace.noted("output", "actuator")]


@seeds(1, of=50)
def test_a_shadow_writes_only_desired_values_and_the_last_one_stays(tmp_path, seed):
    dice = random.Random(seed)
    disturbances = [["actuator lose_response"], ["actuator restart", "wait 7", "actuator goes up"]]

    async def main():
        async with running(tmp_path, "cloud", seed) as world:
            actuator = world.parts["actuator"]
            for disturbance in [[]] * 10 + disturbances:
                actuator.options.update(delay=dice.choice([0.002, 0.2]), lag=dice.choice([0, 0.03, 0.4, 1.2]))
                desired = dice.choices(range(3), k=dice.randint(1, 5))  # often what the device still shows
                steps = []
                for value in desired:
                    steps += [f"shadow desire {value}", f"actuator pause {dice.choice([0.003, 0.3, 1.5])}"]
                    steps += dice.choice([[], ["commands send cloud sp1=7 b0=1"]])
                steps[1:1] = disturbance
                written = [value for tag, value in await writes_after(world, steps) if tag == "sp0"]
                unused = iter(desired)
                assert all(value in unused for value in written), (steps, written)
                assert disturbance or actuator._outputs()["sp0"] == desired[-1], (steps, written)

    run(main())


@pytest.mark.parametrize(
    ("before", "values", "outcomes", "written"),
    [
        ([], "sp0=5", "sent", "sp0"),
        ([], "b0=1 b1=1 c0=1 limited=5", "sent sent sent verified", "b0 b1 c0 limited"),
        ([], f"c0=1 sp0={LIMIT + 1} c1=1", "sent rejected rejected", "c0"),  # by the device
        ([], f"c0=1 sp0={2 * LIMIT + 1}", "rejected rejected", ""),  # by the gateway
        ([], f"limited={LIMIT + 1} c0=1", "unknown rejected", "limited"),
        (["actuator lose_response"], "sp0=5 c0=1", "unknown rejected", "sp0"),
        (["actuator restart", "wait 7"], "sp0=5", "rejected", ""),
    ],
)
def test_the_audit_has_the_true_outcome_of_each_sparkplug_metric(tmp_path, before, values, outcomes, written):
    async def main():
        async with running(tmp_path, "scada") as world:
            return await writes_after(world, [*before, f"commands send scada {values}"])

    assert [tag for tag, _ in run(main())] == written.split()
    audited = {
        part.get("tag", record["target"]): part["outcome"]
        for path in sorted(tmp_path.glob("state/audit/*.jsonl"))
        for record in map(json.loads, path.read_text().splitlines())
        if "scada" in record["issuer"]
        for part in record.get("values", [record])
    }
    assert [audited[f"actuator/{text.partition('=')[0]}"] for text in values.split()] == outcomes.split()
