"""Starting a gateway of a pair with outdated state."""

from __future__ import annotations

import asyncio

import pytest

from gateway.core import quality as q
from gateway.core.clock import NS_PER_S
from tests.features.redundancy.figures_rig import produce, read, received, site
from tests.features.redundancy.rig import PLC, PairRig
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]
DAY_NS = 86_400 * NS_PER_S


@pytest.mark.parametrize(
    ("source", "behind"),
    [
        ("partner", 2),
        ("store", 1),
        pytest.param("partner", 1, marks=pytest.mark.long),
        pytest.param("store", 2, marks=pytest.mark.long),
    ],
)
def test_a_wrong_clock_does_not_make_an_old_total_win(tmp_path, behind, source):
    async def main():
        rig = PairRig(tmp_path, site())
        rig[behind].clock.step(-DAY_NS)
        async with rig:
            await asyncio.sleep(2)
            await produce(rig, 100, 4)
            await rig[1].stop()
            await produce(rig, 1000, 14)
            if source == "store":
                await asyncio.gather(rig[2].kill(), rig[3].kill())
            await rig[1].start()
            if source == "store":
                await asyncio.sleep(20)
                await rig[3].start()
                await rig.until_active(1)
            await asyncio.sleep(5)
            assert read(rig, 1, "plc/made") == (1100, q.GOOD)

    run(main())


def test_a_standby_does_not_send_the_uncertain_state_of_its_start(tmp_path):
    async def main():
        async with PairRig(tmp_path, site() | {"redundancy": {"switch_after": "1h"}}) as rig:
            await asyncio.sleep(2)
            rig.publish("set", {"id": "a", "device": "orders", "tag": "limit", "v": 1})
            await produce(rig, 100, 4)
            await rig[2].stop()
            await produce(rig, 20, 4)
            rig.cut(1, PLC)  # so the standby has to send what it calculates
            rig.messages.clear()
            rig.cut(1, 2)
            await rig[2].start()
            await asyncio.sleep(2)
            rig.heal()
            rig.cut(1, PLC)
            await asyncio.sleep(20)
            rig.messages[:] = [each for each in rig.messages if each.member == 2]
            sent = {
                (each["v"], each["q"]) for tag in ("plc/made", "orders/limit") for each in received(rig, tag)
            }
            assert sent - {(1, "good")} == {(120, "good")}

    run(main())
