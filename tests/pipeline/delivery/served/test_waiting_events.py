"""Events arrive at the address, and with the meaning, that they had when accepted, or are set aside."""

from __future__ import annotations

import asyncio
from unittest.mock import patch

import pytest

from gateway.pipeline.delivery.served import set_aside
from tests.pipeline.delivery.served.rig import play, point, text
from tests.support.running import server_of

pytestmark = pytest.mark.slow

DRIVERS = pytest.mark.parametrize("driver", ["iec104", "dnp3"])
HOW = pytest.mark.parametrize("how", ["reload", "restart"])


def explicit(driver, names, **keys):
    return {f"{name}/sp": point(driver, at, **keys) for at, name in enumerate(names, 1)}


@pytest.mark.diagonal
@DRIVERS
@HOW
def test_events_keep_their_address_through_renames_and_swaps(tmp_path, driver, how):
    async def story(site):
        await site.begin(text(driver))
        for names in ("213", "a31", "b13", "c21", "d12", "321"):
            pumps = {f"p{name}": unit for unit, name in enumerate(names, 1)}
            await site.change(text(driver, pumps, server=f"s{names}"), how)
        await site.visit(driver)
        assert [site.received(at) for at in (1, 2, 3)] == [site.series(1000 * at) for at in (1, 2, 3)]

    play(tmp_path, story)


@pytest.mark.diagonal
@HOW
@pytest.mark.parametrize("classes", [(1, 3), (3, 1)])
def test_events_survive_a_change_of_class(tmp_path, how, classes):
    before, after = (text("dnp3", points=explicit("dnp3", ["p1"], event_class=number)) for number in classes)

    async def story(site):
        await site.begin(before)
        await site.change(after, how)
        await site.visit("dnp3")
        assert sorted(site.received(1)) == site.series(1000)
        assert site.events[1][-1] == 1000 + site.step

    play(tmp_path, story)


@pytest.mark.diagonal
@DRIVERS
@HOW
@pytest.mark.parametrize("reason", ["another field point", "in W instead of kW", "another type, scale"])
def test_events_are_set_aside_until_their_address_has_its_meaning_again(tmp_path, driver, how, reason):
    before = text(driver, points=explicit(driver, ["p1"]))
    after = text(
        driver,
        points=explicit(driver, ["p2" if "field" in reason else "p1"], scale=0.1 if "scale" in reason else 1),
        tag={"unit": "W", "scale": 1000} if "kW" in reason else {},
    )

    async def story(site):
        await site.begin(before)
        assert reason in await site.review(after)
        await site.change(after, how)
        await site.visit(driver)
        assert {1000, 10_000, 1_000_000}.isdisjoint(site.events[1])  # the first value, in any scale
        await site.change(after, "restart")
        assert await site.total("set_aside") == 2
        assert reason in str((await site.health())["notices"])
        await site.visit(driver)
        site.events.clear()
        await site.change(before, how)
        await site.visit(driver)
        assert site.received(1)[:2] == [1000, 1001]
        assert site.events[1][-1] == 1004
        assert await site.total("set_aside") == 0
        assert not list((site.state / "served-events").iterdir())

    play(tmp_path, story)


@DRIVERS
def test_each_address_of_a_tag_has_its_own_outcome(tmp_path, driver):
    def twice(first, second):
        return text(driver, points={"p1/sp": point(driver, first), "p1/s*": point(driver, second)})

    async def story(site):
        await site.begin(twice(1, 2))
        await site.change(twice(3, 1), "restart")
        await site.visit(driver)
        assert [site.received(at) for at in (1, 2, 3)] == [site.series(1000), [], [1001, 1002]]
        assert await site.total("set_aside") == 2
        await site.change(twice(1, 2))
        await site.visit(driver)
        assert (site.events[1].count(1000), site.events[2].count(1000)) == (1, 1)

    play(tmp_path, story)


@DRIVERS
def test_a_long_backlog_is_set_aside_and_restored_in_order(tmp_path, monkeypatch, driver):
    monkeypatch.setattr(set_aside, "_FILE_VALUES", 3)

    async def story(site):
        await site.begin(text(driver))
        for _ in range(20):
            await site.advance()
        await site.change(text(driver, {"p1": 1, "p2": 2}))
        await site.visit(driver)
        assert (site.received(2), site.received(3)) == (site.series(2000), [])
        await site.change(text(driver), "restart")
        await site.visit(driver)
        assert site.received(3) == site.series(3000)

    play(tmp_path, story)


def test_events_that_stay_aside_expire_as_a_reported_loss(tmp_path):
    async def story(site):
        await site.begin(text("dnp3"))
        await site.change(text("dnp3", {"p1": 1, "p2": 2}))
        await site.visit("dnp3")
        site.clock.boot_ns -= 31 * 86_400 * 10**9
        await site.advance()
        assert "lost 2 records" in str(await site.health())
        await site.change(text("dnp3"), "restart")
        assert await site.total("set_aside") == 0

    play(tmp_path, story)


@pytest.mark.parametrize(
    ("before", "expected"), [({"p1": 1}, [1000, 1001, 2001, 2002]), ({"p1": 1, "p2": 2}, [2001, 2002])]
)
def test_events_in_memory_are_set_aside_only_if_their_input_becomes_another_tag(tmp_path, before, expected):
    points = explicit("dnp3", ["p1"], expr="value + 0")

    async def story(site):
        await site.begin(text("dnp3", before, points))
        source = text("dnp3", {"p1": 2}, points)
        await site.change(source.replace("  p1:\n", "  p1:\n    uid: p2\n") if "p2" in before else source)
        await site.visit("dnp3")
        assert site.received(1) == expected

    play(tmp_path, story)


def test_events_wait_while_they_cannot_be_set_aside(tmp_path):
    before, after = (text("iec104", points=explicit("iec104", [pump])) for pump in ("p1", "p2"))

    async def story(site):
        await site.begin(before)
        with patch.object(set_aside.SetAsideEvents, "_write", side_effect=OSError("no space")):
            await site.change(after)
            await site.visit("iec104")
            assert "cannot set events aside: no space" in str(await site.health())
            assert await site.total("set_aside") == 0
        await site.advance()
        assert "cannot set" not in str(await site.health())
        site.events.clear()
        await site.change(before)
        await site.visit("iec104")
        assert site.received(1)[:2] == [1000, 1001]

    play(tmp_path, story)


def test_restored_events_that_a_server_returns_are_resent_before_newer_ones(tmp_path):
    """No bundled server calls `send_again`, so the test takes the place of a plug-in."""

    async def take(feed):
        while (entry := feed.take()) is None:  # noqa: ASYNC110 - virtual time
            await asyncio.sleep(0.1)
        return entry

    async def consume(feed):
        feed.relay.wake = lambda: wakes.append(True)
        feed.online()
        first, second = await take(feed), await take(feed)
        wakes.clear()
        feed.send_again([first, second])
        assert feed.take() is first
        feed.send_again([first])  # the next connection is lost too
        was_woken, values = bool(wakes), []
        for _ in range(3):
            values += (entry := await take(feed)).batch.values
            entry.delivered()
        return values, was_woken

    async def story(site):
        await site.begin(text("iec104"))
        await site.advance()
        await site.change(text("iec104", {"p1": 1, "p2": 2}))
        await site.visit("iec104")
        await site.change(text("iec104"))
        (feed,) = server_of(site.gateway, "s").feeds.values()
        assert await site.call(lambda: consume(feed)) == ([3000, 3001, 3002], True)

    wakes = []
    play(tmp_path, story)
