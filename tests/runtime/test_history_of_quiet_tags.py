"""A value that never changes stays in the history after its first record has expired."""

import asyncio

import pytest
from msgspec.structs import replace

from gateway.runtime import store
from tests.runtime.history_plant import A, device, play

pytestmark = pytest.mark.slow


def test_an_unchanged_value_outlasts_keep(tmp_path, monkeypatch):
    settings = store._settings
    monkeypatch.setattr(store, "_settings", lambda site: replace(settings(site), segment_age_ms=20_000))

    async def story(plant):
        await plant.use(
            {"keep": "2m"}, meter=device(a=A), clock={"tags": {"t": {"expr": "now", "scan": "1s"}}}
        )
        await asyncio.sleep(400)
        assert not await plant.rows("tag=clock/t&from=-10m&to=-5m")
        rows = await plant.rows("tag=meter/a&from=-1m&every=10s&with=delta")
        assert len(rows) >= 6
        assert {(row["last"], row["good"], row["more"]["delta"]) for row in rows} == {(1000, 1, 0)}

    play(tmp_path, story)


def test_a_young_history_has_no_repeated_values(tmp_path):
    async def story(plant):
        await plant.use(meter=device(a=A))
        await asyncio.sleep(100)
        assert len(await plant.rows("tag=meter/a")) == 1

    play(tmp_path, story)


@pytest.mark.parametrize("step_s", [600, -100])
def test_an_unchanged_value_follows_a_step_of_the_clock(tmp_path, step_s):
    async def story(plant):
        await plant.use(meter=device(a=A))
        await asyncio.sleep(300)
        plant.clock.step(step_s * 10**9)
        await asyncio.sleep(300)

        async def qualities(from_s, to_s):
            rows = await plant.rows(f"tag=meter/a&from=-{from_s}s&to=-{to_s}s&every=10s")
            return {row["quality"] for row in rows}

        assert await qualities(180, 20) == {"good"}
        if step_s > 0:
            assert await qualities(880, 320) == set()
        else:
            assert await qualities(280, 220) == {"uncertain/partial"}

    play(tmp_path, story)


@pytest.mark.parametrize("is_synchronised", [True, False])
def test_a_boot_without_a_clock_repeats_no_time(tmp_path, is_synchronised):
    async def story(plant):
        await plant.use(meter=device(a=A))
        await asyncio.sleep(100)
        await plant.stop()
        await asyncio.sleep(60)  # a simulated boot takes no time, but counts as uptime
        plant.boot(has_clock=False)
        await plant.use(meter=device(a=A))
        plant.clock.synchronise() if is_synchronised else plant.clock.step(-plant.clock.error_ns)
        for _ in range(2):  # during that run, and after it
            await asyncio.sleep(5)
            rows = await plant.rows("tag=meter/a&from=-170s&to=-110s&every=10s")
            assert {row["quality"] for row in rows} == {"good"}
            await plant.use(meter=device(a=A))

    play(tmp_path, story)
