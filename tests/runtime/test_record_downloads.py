"""A record's handshake across a program download, a reinitialised block and a disabled device."""

import asyncio
import json

import pytest

from tests.runtime.s7_cell import handshake_site, play

pytestmark = pytest.mark.slow


async def status(cell):
    return (await cell.get("/v1/status"))["services"]["records"][0]


@pytest.mark.diagonal
@pytest.mark.parametrize("ack_scan", ["fast", "slow"])
@pytest.mark.parametrize(("on", "moved"), [("change", 900), ("rise", 0)])
def test_a_download_that_moves_the_tags_causes_no_write_and_no_record(tmp_path, ack_scan, on, moved):
    async def story(cell):
        await cell.load(1, None, 10)
        assert cell.words[:3] == [1, 1, 10]
        await cell.load(moved, 60, 1, 1, 10)
        assert cell.words[:5] == [moved, 60, 1, 1, 10]
        await cell.load(901)
        assert await cell.alarms() == {"gw:record cycle": ("active", "high")}
        record = await status(cell)
        assert (cell.words[1], record["stored_total"]) == (60, 1)
        assert "paused: found the number 60 in press/ack" in record["problem"]
        tags = cell.site["devices"]["press"]["tags"]
        for tag, offset in zip(tags.values(), (4, 6, 8), strict=True):
            tag["at"] = f"DB1.DBW{offset}"
        await cell.apply()
        await cell.load(None, None, 0 if on == "rise" else 1)
        await cell.load(None, None, 2, None, 20)
        assert cell.words[:4] == [901, 60, 2, 2 if on == "change" else 1]
        assert (cell.read("cycle/force"), await cell.alarms()) == ((20, "good"), {})

    play(tmp_path, handshake_site(ack_scan, on), story)


@pytest.mark.parametrize("remedy", ["zero", "reload", "restart"])
def test_a_paused_handshake_resumes(tmp_path, remedy):
    async def story(cell):
        await cell.load(5, 60, 10)
        await cell.call(lambda: cell.gateway._reloader.reload(is_discovery=True))
        cell.configure("version: [")
        assert await cell.reload()
        await asyncio.sleep(3)
        assert cell.words[:2] == [5, 60]
        if remedy == "zero":
            await cell.load(None, 0)
        elif remedy == "reload":
            await cell.apply()
        else:
            await cell.stop()
            cell.configure(json.dumps(cell.site))
            await cell.start()
            await asyncio.sleep(3)
        record = await status(cell)
        assert (cell.words[:2], record["stored_total"], record["problem"]) == ([5, 5], 1, "")

    play(tmp_path, handshake_site(), story)


def test_an_operator_may_write_the_acknowledgement(tmp_path):
    async def story(cell):
        await cell.load(1)
        result = await cell.call(
            lambda: cell.gateway._core.commands.command("press", "ack", 77, issuer="anna")
        )
        assert result.outcome.is_confirmed
        await cell.load()
        await cell.load(2)
        assert (cell.words[:2], (await status(cell))["problem"]) == ([2, 2], "")

    play(tmp_path, handshake_site(), story)


@pytest.mark.parametrize("ack_scan", ["fast", "slow"])
def test_a_reinitialised_block_makes_no_record_but_a_counter_that_wraps_does(tmp_path, ack_scan):
    async def story(cell):
        await cell.load(900, None, 10)
        await cell.load(0, 0, 0)
        assert ((await status(cell))["stored_total"], cell.read("cycle/force")) == (1, (10, "good"))
        await cell.load(65535, None, 20)
        await cell.load(0, None, 30)
        record = await status(cell)
        assert (record["stored_total"], record["problem"], cell.words[:3]) == (3, "", [0, 0, 30])

    play(tmp_path, handshake_site(ack_scan), story)


@pytest.mark.parametrize("trigger", ["press/count", "press/twice"])
def test_the_record_of_a_disabled_device_is_neutral(tmp_path, trigger):
    config = handshake_site(on="rise")
    config["devices"]["press"]["tags"]["twice"] = {"expr": "2 * count"}
    config["records"][0]["trigger"] = trigger

    async def story(cell):
        cell.site["devices"]["press"]["enabled"] = False
        await cell.apply()
        assert (await cell.alarms(), (await status(cell))["problem"]) == ({}, "")
        causes = (await cell.get("/v1/status"))["attention"]["causes"]
        assert [cause["name"] for cause in causes] == ["cloud"]  # which has no broker
        cell.site["devices"]["press"]["enabled"] = True
        await cell.apply()
        await cell.load(1, None, 10)
        assert (cell.words[:2], cell.read("cycle/force")) == ([1, 1], (10, "good"))

    play(tmp_path, config, story)
