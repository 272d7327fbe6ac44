"""Missing fields and calculated tags of MQTT, webhook and text devices across a reload."""

import asyncio

import pytest

from tests.runtime.pushing_rig import OVERDUE, UNREAD, play

pytestmark = pytest.mark.slow

KINDS = pytest.mark.parametrize("kind", ["mqtt", "webhook", "text"])


@KINDS
@pytest.mark.parametrize(
    ("first", "quality"), [({"flow": 2}, "good"), ({}, "uncertain/config-fault")], ids=["seen", "unseen"]
)
def test_a_reload_remembers_which_fields_the_messages_had(tmp_path, kind, first, quality):
    async def story(tank):
        await tank.send(level=1, **first)
        for name in ("first", "second"):
            tank.tags[name] = {"at": name}
            await tank.apply()
        assert tank.device_state() == "degraded"
        await asyncio.sleep(65)
        assert tank.shown("tank/absent", "tank/first") == [(None, "bad/no-such-address"), OVERDUE]
        await tank.send(level=2)
        assert tank.shown("tank/level") == [(20, quality)]

    def prepare(tank):
        tank.tags["flow"]["required"] = True
        tank.tags["absent"] = {"at": "absent"}

    play(tmp_path, kind, story, prepare)


def rescale(tank):
    tank.tags["flow"]["scale"] = 10


def convert(tank):
    tank.tags["flow"]["expr"] = "value + 1"
    tank.tags["added"] = {"at": "added"}


def rename(tank):
    tank.tags["rate"] = {**tank.tags.pop("flow"), "uid": "flow"}
    tank.tags["sum"] = {"expr": "level + rate"}
    del tank.site["bridge"]


def rescale_and_add_a_result(tank):
    rescale(tank)
    tank.tags["other"] = {"expr": "flow * 3"}


@pytest.mark.parametrize("edit", [rescale, convert, rename, rescale_and_add_a_result])
def test_a_calculated_tag_loses_its_value_with_its_input(tmp_path, edit):
    async def story(tank):
        await tank.send(level=1, flow=2)
        edit(tank)
        for _ in range(2):
            await tank.apply()
            assert tank.shown("tank/sum", "tank/outer", "results/double") == [UNREAD, UNREAD, (20, "good")]
        assert await tank.history("tank/sum") == [12, None]
        assert await tank.history("tank/outer") == [24, None]
        await tank.send(flow=0)
        assert tank.shown("tank/sum") == [(10 + (edit is convert), "good")]

    def prepare(tank):
        tank.tags.update(sum={"expr": "level + flow"}, outer={"expr": "sum * 2"})

    play(tmp_path, "mqtt", story, prepare)


def test_an_edited_expression_shows_its_result_without_a_message_and_a_total_adds_nothing(tmp_path):
    async def story(tank):
        await tank.send(level=1, flow=2)
        tank.tags["sum"]["expr"] = "level - flow"
        await tank.apply()
        assert tank.shown("tank/sum", "tank/total") == [(8, "good"), (2, "good")]
        tank.tags["level"]["scale"] = 2
        await tank.apply()
        await tank.send(level=1, flow=2)
        assert tank.shown("tank/sum", "tank/total") == [(18, "good"), (4, "good")]

    def prepare(tank):
        tank.tags.update(sum={"expr": "level + flow"}, total={"expr": "prev + flow", "start": 0})

    play(tmp_path, "mqtt", story, prepare)
