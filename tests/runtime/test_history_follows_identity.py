"""The history of a whole gateway, when names, units and limits change."""

import asyncio

import msgspec
import pytest

from gateway.api.ports import Configuration
from gateway.cli.history import query_journal
from gateway.core.point import Priority
from gateway.runtime import probation_monitor
from tests.runtime.history_plant import KEEP, A, B, device, play, text

pytestmark = pytest.mark.slow


def scenario(story):
    @pytest.mark.parametrize("restarts", [False, True])
    def test(tmp_path, restarts):
        play(tmp_path, story, restarts=restarts)

    return test


@scenario
async def test_a_swap_in_a_renamed_device_and_its_rollback(plant):
    await plant.use(old=device(a=A, b=B))
    await plant.use(new=device("old", b=A | {"uid": "a"}, a=B | {"uid": "b"}))
    assert await plant.values() == {("new/b", 1000, "W"), ("new/a", 2000, "W")}
    assert await plant.seconds("new/a") > 17
    await plant.use(old=device(a=A, b=B))
    assert await plant.values() == {("old/a", 1000, "W"), ("old/b", 2000, "W")}
    assert await plant.seconds("old/a") > 26


@scenario
async def test_a_late_uid_collects_what_was_recorded_meanwhile(plant):
    await plant.use(first=device(a=A))
    await plant.use(second=device(a=A))
    await plant.use(second=device(c=A))
    assert await plant.seconds("first/a") == pytest.approx(10, abs=2)
    assert "first/a" in plant.notices()
    await plant.use(second=device("first", c=A | {"uid": "a"}))
    assert await plant.values() == {("second/c", 1000, "W")}
    assert await plant.seconds("second/c") > 35
    assert not plant.notices()


@scenario
async def test_a_reused_name_does_not_inherit_the_history(plant):
    await plant.use(plc=device(a=A, b=B))
    await plant.use(plc=device(a=B | {"uid": "b"}))
    assert await plant.values() == {("plc/a", 2000, "W"), ("plc/a-removed", 1000, "W")}
    assert not plant.notices()


@scenario
async def test_units_are_converted_or_kept_apart(plant):
    await plant.use(plc=device(a=A, b=B))
    await plant.use(plc=device(a=A | {"scale": 0.001, "unit": "kW"}, b=B | {"scale": 2, "unit": "bar"}))
    expected = {("plc/a", 1, "kW"), ("plc/b", 2000, "W"), ("plc/b", 4000, "bar")}
    assert await plant.values() == expected
    spans = await plant.rows("tag=plc/*&every=1h")
    assert {(row["name"], row["mean"], row["unit"]) for row in spans} == expected
    assert {row["unit"] for row in spans if row.get("recorded_type") == "int"} == {"W"}
    assert await plant.seconds("plc/b") < 22


def test_a_stopped_gateway_has_the_same_history(tmp_path, monkeypatch):
    async def story(plant):
        await plant.use(old=device(a=A))
        await plant.use(new=device("old", c=A | {"uid": "a", "scale": 0.001, "unit": "kW"}))
        online = await plant.rows("tag=new/c")
        await plant.stop()
        monkeypatch.setattr("gateway.cli.history.time.time_ns", plant.clock.wall_ns)
        (page,) = query_journal(plant.state, ["new/c"], {})
        assert len(online) == 2
        assert [row for row in msgspec.to_builtins(page.rows) if row.get("quality") == "good"] == online

    play(tmp_path, story)


@pytest.mark.parametrize("is_confirmed", [False, True])
@pytest.mark.parametrize("lower", [None, {"keep": "1m"}, {"keep": "1m", "keep_aggregates": "30d"}])
def test_history_is_deleted_only_after_confirmation(tmp_path, monkeypatch, lower, is_confirmed):
    async def story(plant):
        await plant.use(plc=device(a=A))
        plant.gateway._store.journal.seal(Priority.NORMAL)
        await asyncio.sleep(70)
        monkeypatch.setattr(probation_monitor, "is_on_probation", lambda: True)
        await plant.use(lower, plc=device(b=B))
        await asyncio.sleep(70)
        assert await plant.values("plc/a")
        if not is_confirmed:
            plant.configure(text(plc=device(b=B)))
            await plant.reload()
        monkeypatch.setattr(probation_monitor, "is_on_probation", lambda: False)
        await asyncio.sleep(130)
        assert bool(await plant.values("plc/a")) is not is_confirmed

    play(tmp_path, story)


def test_the_plan_lists_what_expires_and_what_is_converted(tmp_path):
    async def story(plant):
        async def items(history, tag):
            files = {"gateway.yaml": text(history, plc=device(a=tag)).encode()}
            result = await plant.call(lambda: plant.gateway._ports.host(Configuration).try_out(files))
            plan = result.effect.plan
            return " ".join(
                f"{entry.impact} {entry.items[0]}" for entry in plan if entry.subject == "history"
            )

        await plant.use(plc=device(a=A))
        assert (await items(None, A)).startswith("warning all of it")
        assert (await items({"keep": "6m"}, A)).startswith("warning values older than 6")
        assert (await items({"max": "20MB"}, A)).startswith("warning the oldest values beyond")
        assert await items(KEEP, A | {"unit": "kW"}) == "note plc/a (W -> kW)"
        assert await items(KEEP, A | {"unit": "bar"}) == "warning plc/a (int in W -> int in bar)"
        assert not await items({"keep": "60d"}, A)

    play(tmp_path, story)


@scenario
async def test_a_tag_has_no_value_while_it_is_removed(plant):
    for _ in range(2):
        await plant.use(plc=device(a=A, b=B))
        await plant.use(plc=device(a=A))
    await plant.use(plc=device(a=A, b=B))
    assert await plant.seconds("plc/b") == pytest.approx(30, abs=3)
    assert not await plant.rows("tag=plc/b&from=-18s&to=-13s&every=1s")
