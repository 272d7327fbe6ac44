"""Values and qualities of MQTT, webhook and text tags after a reload, and if they never arrive."""

import asyncio

import pytest

from tests.runtime.pushing_rig import KINDS, OVERDUE, STALE, UNREAD, play

pytestmark = pytest.mark.slow

EVERY_KIND = pytest.mark.parametrize("kind", KINDS)


@EVERY_KIND
def test_other_tags_keep_their_readings_and_deadlines_and_repeat_nothing(tmp_path, kind):
    async def story(tank):
        await tank.send(level=1, flow=2)
        times = tank.reading("tank/level").received_ns, tank.reading("panel/flow").received_ns
        await asyncio.sleep(30)
        for name in ("first", "second"):
            tank.device["tags"] = {name: {"at": name}, **tank.tags}  # the other columns move
            await tank.apply()
            assert tank.shown("tank/level", "results/double", "results/silent", f"tank/{name}") == [
                (10, "good"), (20, "good"), (False, "good"), UNREAD
            ]  # fmt: skip
        assert (tank.reading("tank/level").received_ns, tank.reading("panel/flow").received_ns) == times
        assert (await tank.history("tank/level"), tank.device_state()) == ([10], "ok")
        await asyncio.sleep(30)
        assert tank.shown("tank/level", "results/double", "tank/second") == [STALE, STALE, UNREAD]
        await tank.send(level=3, second=4)
        assert tank.shown("tank/level", "tank/flow", "tank/second") == [(30, "good"), STALE, (4, "good")]

    play(tmp_path, kind, story)


@pytest.mark.parametrize(
    ("tag", "device"),
    [({"at": "other"}, {}), ({"expr": "value * 5"}, {}), ({"uid": "new"}, {}), ({}, {"topic": "other"})],
)
def test_a_tag_that_is_read_differently_loses_its_value(tmp_path, tag, device):
    async def story(tank):
        await tank.send(level=1, flow=2)
        tank.tags["level"] |= tag
        tank.tags["added"] = {"at": "added"}
        tank.device |= device
        await tank.apply()
        assert tank.shown("tank/level", "tank/flow") == [UNREAD, UNREAD if device else (2, "good")]

    play(tmp_path, "mqtt", story)


def test_a_deadband_counts_from_the_published_value_after_a_reload(tmp_path):
    async def story(tank):
        for flow in (0, 0.9):
            await tank.send(flow=flow)
        tank.tags["added"] = {"at": "added"}
        await tank.apply()
        await tank.send(flow=1.8)
        assert await tank.history("tank/flow") == [0, 1.8]

    play(tmp_path, "mqtt", story, lambda tank: tank.tags["flow"].update(deadband=1))


@EVERY_KIND
def test_a_tag_that_never_came_stays_not_yet_read_and_is_a_fault_once_it_is_overdue(tmp_path, kind):
    async def story(tank):
        await asyncio.sleep(50)
        assert (tank.shown("tank/level", "results/silent"), tank.device_state()) == ([UNREAD] * 2, "unknown")
        await asyncio.sleep(15)
        assert tank.shown("tank/level", "results/double") == [OVERDUE] * 2
        assert (tank.shown("results/silent"), tank.device_state()) == ([(True, "good")], "demoted")
        assert await tank.history("tank/level") == await tank.history("results/double") == [None]
        await tank.send(level=1, flow=2)
        assert tank.shown("tank/level", "panel/flow") == [(10, "good"), (2, "good")]

    play(tmp_path, kind, story)
