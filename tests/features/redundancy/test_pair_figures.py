"""A pair has one set of totals, windows and alarm states, on three whole gateways in virtual time."""

from __future__ import annotations

import asyncio
import json

import pytest

from gateway.core import quality as q
from gateway.core.alarms import Alarms
from gateway.features.redundancy.sharing import windows
from tests.features.redundancy.figures_rig import (
    RUNNING,
    link_alarm,
    produce,
    read,
    received,
    site,
    sum_of_spans,
    warnings,
)
from tests.features.redundancy.rig import PLC, PairRig
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]


@pytest.mark.parametrize("is_shared", [True, False])
def test_spans_have_one_result_and_add_up_across_takeovers(tmp_path, monkeypatch, is_shared):
    monkeypatch.setattr(windows, "PAGE_TAGS", 500 if is_shared else 1)

    async def main():
        async with PairRig(tmp_path, site(is_shared=is_shared)) as rig:
            await asyncio.sleep(2)
            rig.registers[RUNNING] = 1
            await asyncio.sleep(2)
            await produce(rig, 100, 7)
            await rig.switch()
            await rig[1].stop()
            await produce(rig, 500, 11)
            await rig[1].start()
            await produce(rig, 20, 10)
            await rig[2].kill()
            await produce(rig, 3, 10)
            rig.registers[RUNNING] = 0
            await rig[2].start()
            await asyncio.sleep(15)
            sums = {tag: sum_of_spans(rig, f"plc/{tag}") for tag in ("used", "late", "batch", "cost")}
            assert sums == {"used": 623, "late": 623, "batch": 623, "cost": 1246}
            assert sum_of_spans(rig, "plc/level")
            assert read(rig, 1, "plant/year")[0] == read(rig, 1, "plc/summed")[0] == 623

    run(main())


def test_a_delivered_count_survives_the_crash_of_all_gateways(tmp_path):
    config = site()
    config["devices"]["plant"]["tags"]["starts"] = {
        "expr": "starts(plc/running > 0)",
        "every": "year",
        "so_far": True,
    }

    async def main():
        async with PairRig(tmp_path, config) as rig:
            for running in (0, 1, 0, 1, 0):
                rig.registers[RUNNING] = running
                await asyncio.sleep(3)
            await asyncio.sleep(8)
            assert received(rig, "plant/starts")[-1]["v"] == 2
            await asyncio.gather(*[rig[member].kill() for member in (1, 2, 3)])
            rig.messages.clear()
            await asyncio.gather(*[rig[member].start() for member in (1, 2, 3)])
            await asyncio.sleep(21)
            assert {body["v"] for body in received(rig, "plant/starts")} - {None} == {2}

    run(main())


def test_state_is_uncertain_until_a_gateway_that_was_off_has_caught_up(tmp_path):
    async def main():
        async with PairRig(tmp_path, site()) as rig:
            await asyncio.sleep(2)
            rig.publish("set", {"id": "a", "device": "orders", "tag": "limit", "v": 1})
            await produce(rig, 454, 4)
            await rig[2].stop()
            rig.publish("set", {"id": "b", "device": "orders", "tag": "limit", "v": 2})
            await produce(rig, 24, 14)
            await asyncio.gather(rig[1].kill(), rig[3].kill())
            rig.messages.clear()
            await rig[2].start()
            await asyncio.sleep(12)
            assert read(rig, 2, "plc/parts") == (478, q.GOOD)
            assert "totals are uncertain" in warnings(rig, 2)
            await produce(rig, 2, 2)
            await rig[3].start()
            await rig.until_active(2)
            await asyncio.sleep(2)
            for topic, old, new in (("plc/made", 456, 480), ("orders/limit", 1, 2)):
                values = [(body["v"], body["q"]) for body in received(rig, topic)]
                assert {quality for value, quality in values if value == old} == {"uncertain"}
                assert values[-1] == (new, "good")

    run(main())


class ConvertedRig(PairRig):
    """A pair whose gateways have first counted `parts`, by member, as single gateways."""

    def __init__(self, folder, parts):
        super().__init__(folder, site())
        self._parts = parts

    async def __aenter__(self):
        server = await asyncio.start_server(self._serve_plc, port=PLC)
        for member, parts in self._parts.items():
            config = {"version": 1, "gateway": {"name": f"north-{member}"}} | site()
            self[member].configure("".join(f"{key}: {json.dumps(value)}\n" for key, value in config.items()))
            await self[member].start()
            await asyncio.sleep(3)
            await produce(self, parts, 2)
            await self[member].stop()
        server.close()
        return await super().__aenter__()


@pytest.mark.parametrize("established", [pytest.param(1, marks=pytest.mark.long), 2])
def test_established_totals_and_windows_win_whichever_gateway_is_active(tmp_path, established):
    async def main():
        async with ConvertedRig(tmp_path, {established: 5000}) as rig:
            await asyncio.sleep(6)
            await produce(rig, 7, 12)
            for member in (1, 2):
                assert read(rig, member, "plc/made") == (5007, q.GOOD)
                assert read(rig, member, "plant/year")[0] == 5007
                assert "total" not in warnings(rig, member)
            live = [m for m in rig.messages if (m.member, m.topic) == (3 - established, "plc/made")]
            assert not [m for m in live if b'"good"' in m.payload and json.loads(m.payload)["v"] < 5000]

    run(main())


def test_two_established_totals_are_kept_until_the_operator_chooses(tmp_path):
    async def main():
        async with ConvertedRig(tmp_path, {1: 30, 2: 5000}) as rig:
            await asyncio.sleep(6)
            assert "plc/made (30.0 here, 5000.0 there)" in warnings(rig, 1)
            assert "plc/made (5000.0 here, 30.0 there)" in warnings(rig, 2)
            await rig[1].stop()
            (rig[1].state / "features/redundancy/shared-origins").unlink()
            await rig[1].start()
            await asyncio.sleep(10)
            for member in (1, 2):
                assert read(rig, member, "plc/made") == (5000, q.GOOD)
                assert "total" not in warnings(rig, member)

    run(main())


@pytest.mark.parametrize("is_repaired", [pytest.param(True, marks=pytest.mark.long), False])
def test_an_alarm_of_the_former_active_gateway_ends_only_with_its_condition(tmp_path, is_repaired):
    async def main():
        async with PairRig(tmp_path, site(is_shared=False)) as rig:
            rig.cut(1, PLC)
            rig.cut(2, PLC)
            await rig.until(lambda: link_alarm(rig), 90)
            await rig.switch()
            if is_repaired:
                rig.heal()
            await asyncio.sleep(45)
            assert not link_alarm(rig)[-1] if is_repaired else all(link_alarm(rig))

    run(main())


def test_a_restart_keeps_the_end_of_an_alarm_that_is_still_to_be_passed_on(tmp_path):
    async def main():
        async with PairRig(tmp_path, site(is_shared=False)) as rig:
            rig.cut(1, PLC)
            rig.cut(2, PLC)
            await rig.until(lambda: link_alarm(rig), 90)
            await rig.switch()
            standby = 3 - rig.active()
            alarms = rig.ports(standby).service(Alarms)
            await asyncio.sleep(1)
            rig.heal()
            rig.isolate(standby)
            await rig.until(lambda: not alarms.find("link plc:down").is_active)
            await rig[standby].stop()
            assert all(link_alarm(rig))
            rig.heal()
            await rig[standby].start()
            await rig.until(lambda: not link_alarm(rig)[-1], 20)

    run(main())


def test_a_total_of_spans_is_uncertain_until_it_has_caught_up(tmp_path):
    config = site()
    config["devices"]["plc"]["tags"] |= {
        "peak": {"expr": "max(parts)", "every": "2s"},
        "peaks": {"expr": "prev + peak", "start": 0},
    }

    async def main():
        async with PairRig(tmp_path, config) as rig:
            await asyncio.sleep(4)
            await rig[2].stop()
            await produce(rig, 100, 3)
            await produce(rig, -100, 16)
            total = read(rig, 1, "plc/peaks")[0]
            assert total >= 200
            await asyncio.gather(rig[1].kill(), rig[3].kill())
            await rig[2].start()
            await asyncio.sleep(14)
            assert read(rig, 2, "plc/peaks") == (0, q.UNCERTAIN)
            await rig[3].start()
            await rig.until_active(2)
            await asyncio.sleep(5)
            assert read(rig, 2, "plc/peaks") == (total, q.GOOD)

    run(main())


@pytest.mark.parametrize("is_shared", [True, False])
def test_a_sliding_window_continues_on_a_gateway_that_has_not_read_its_past(tmp_path, is_shared):
    config = site(is_shared=is_shared)
    config["devices"]["plc"]["tags"] |= {
        "recent": {"expr": "delta(parts)", "over": "30s"},
        "lowest": {"expr": "min(parts)", "over": "30s"},
    }

    async def main():
        async with PairRig(tmp_path, config) as rig:
            await rig[2].stop()
            await produce(rig, 7, 33)
            await produce(rig, 100, 2)
            await rig[2].start()
            await produce(rig, 20, 10)
            await rig.switch()
            await produce(rig, 3, 5)
            quality = q.GOOD if is_shared else q.UNCERTAIN | q.PARTIAL
            assert read(rig, 2, "plc/recent") == (123, quality)
            assert read(rig, 2, "plc/lowest") == (7, quality)
            await asyncio.sleep(30)
            assert read(rig, 2, "plc/recent") == (0, q.GOOD)

    run(main())
