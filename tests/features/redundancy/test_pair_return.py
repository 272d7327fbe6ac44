"""Receivers get true alarms and totals when a gateway returns or takes over."""

import asyncio
import copy
import json

import pytest

from gateway.core.alarms import Alarms
from tests.features.redundancy.rig import PLC, SITE, PairRig
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]
HIGH, SILENT, LEVEL = "plc/level:high", "plc:silent", 2


def site(*, is_shared=True):
    config = copy.deepcopy(SITE)
    config["links"]["plc"]["shared"] = is_shared
    config["devices"]["plc"]["alarm"] = {"silent": "12s"}
    config["devices"]["plc"]["tags"] |= {
        "level": {"at": f"hr:{LEVEL}", "type": "uint16", "alarm": {"high": 10}},
        "made": {"expr": "prev + count - prev(count)", "start": 0},
    }
    config["publish"] = [{"uplink": "cloud", "match": "plc/made", "topic": "{device}/{tag}"}]
    return config | {"alarms": {"publish": [{"uplink": "cloud", "topic": "alarms"}]}}


def payloads(rig, topic):
    return [json.loads(message.payload) for message in rig.messages if message.topic == topic]


def alarms(rig, member):
    return rig.ports(member).service(Alarms)


def current(rig):
    """Return the message that a receiver takes as current."""
    return max((m for m in payloads(rig, "alarms") if m["name"] == HIGH), key=lambda m: m["sequence"])


async def acknowledge(rig):
    member, sequence = rig.active(), current(rig)["sequence"]
    assert not await rig[member].call(
        lambda: alarms(rig, member).acknowledge(HIGH, by="a", sequence=sequence)
    )


def test_the_highest_sequence_number_has_the_state_of_the_active_gateway(tmp_path):
    async def main():
        async with PairRig(tmp_path, site()) as rig:
            await rig[1].kill()
            await rig.until_active(2)
            rig.registers[LEVEL] = 20
            await asyncio.sleep(2)
            await acknowledge(rig)
            await rig[1].start()  # it raises the alarm after the acknowledgement
            await asyncio.sleep(14)
            assert current(rig)["state"] == "acknowledged"
            for rig.registers[LEVEL], state in ((0, "normal"), (20, "active")):
                await asyncio.sleep(6)
                assert current(rig)["state"] == state
                await rig.switch()
            await asyncio.sleep(2)
            await acknowledge(rig)
            await asyncio.sleep(2)
            assert current(rig)["state"] == "acknowledged"

    run(main())


def test_a_returning_gateway_sends_no_outdated_total_or_acknowledgement(tmp_path):
    async def main():
        async with PairRig(tmp_path, site() | {"redundancy": {"switch_after": "1h"}}) as rig:
            rig.registers[LEVEL] = 20
            await asyncio.sleep(3)
            await acknowledge(rig)
            await asyncio.sleep(6)
            await rig[2].kill()
            for rig.registers[LEVEL] in (0, 20):
                await asyncio.sleep(4)
            rig.cut(1, PLC)  # so that the standby sends its records
            last, sequence = payloads(rig, "plc/made")[-1], current(rig)["sequence"]
            rig.messages.clear()
            await rig[2].start()
            await asyncio.sleep(14)
            totals = [m["v"] for m in payloads(rig, "plc/made") if m["q"] == "good" and m["t"] > last["t"]]
            assert min(totals) >= last["v"]
            assert not alarms(rig, 2).find(HIGH).is_acknowledged
            assert "acknowledged" not in [
                m["state"] for m in payloads(rig, "alarms") if m["sequence"] > sequence
            ]

    run(main())


def test_an_exclusive_device_is_silent_only_if_the_active_gateway_has_no_values(tmp_path):
    async def main():
        async with PairRig(tmp_path, site(is_shared=False)) as rig:
            await asyncio.sleep(16)
            assert not alarms(rig, 2).current()
            for member in (1, 2):
                rig.cut(member, PLC)
            await rig.until(lambda: alarms(rig, 1).find(SILENT).is_active)
            await rig[1].call(lambda: alarms(rig, 1).acknowledge(SILENT, by="anna"))
            await asyncio.sleep(7)
            await rig.switch()
            await asyncio.sleep(2)
            state = alarms(rig, 2).find(SILENT)
            assert (state.is_active, state.is_acknowledged) == (True, True)

    run(main())
