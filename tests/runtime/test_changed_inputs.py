"""Windows, totals and the history of a whole gateway agree on what a meter counted when its input changes."""

import asyncio

import pytest

from gateway.change.packed import unpack
from gateway.config.load import load
from gateway.core.changes.change_plan import Change
from gateway.core.consumption import Doubt
from gateway.pipeline.plan.changes.calculation_changes import calculation_consequences
from gateway.pipeline.plan.changes.change_facts import describe
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.runtime.history_plant import KEEP, A, Plc, device, play, text
from tests.simulation.gateway.network import HOST

pytestmark = [pytest.mark.slow, pytest.mark.integration]

FIGURES = ("year", "sliding", "summed", "total")


def devices(name="energy", port=5030, *, enabled=True, **keys):
    tags = {
        name: A | keys,
        "both": {"expr": f"{name} + idle/a"},
        "year": {"expr": f"delta({name})", "every": "year", "so_far": True},
        "sliding": {"expr": f"delta({name})", "over": "5m"},
        "summed": {"expr": "delta(both)", "every": "year", "so_far": True},
        "total": {"expr": f"prev + {name} - prev({name})", "start": 0},
    }
    return {"idle": device(a=A), "meter": device(**tags) | {"host": f"127.0.0.1:{port}", "enabled": enabled}}


class Meter:
    """A counter that responds on two ports."""

    reading = 12_000

    async def start(self):
        meter = self

        class Connection(Plc):
            def data_received(self, data):
                self.transport.write(data[:4] + bytes([0, 5, data[6], 3, 2]) + meter.reading.to_bytes(2))

        for port in (5030, 5031):
            await asyncio.get_running_loop().create_server(Connection, HOST, port)
        return self

    async def count(self, amount):
        self.reading += amount
        await asyncio.sleep(12)


def figures(plant):
    return {name: plant.gateway._core.read("meter", name).value for name in FIGURES}


async def recorded(plant, name="energy"):
    rows = await plant.rows(f"tag=meter/{name}&from=-5m&every=1h&with=delta")
    return sum(row["more"]["delta"] or 0 for row in rows)


@pytest.mark.diagonal
@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(("change", "used"), [({"scale": 10}, 37), ({"port": 5031}, 10)])
def test_all_figures_leave_out_the_same_step(tmp_path, change, used, restarts):
    async def story(plant):
        meter = await Meter().start()
        await plant.use(**devices())
        await meter.count(7)
        await plant.use(**devices(enabled="scale" in change))
        meter.reading += 0 if "scale" in change else 20_000
        await plant.use(**devices(**change))
        await meter.count(3)
        assert figures(plant) == dict.fromkeys(FIGURES, used)
        assert await recorded(plant) == await recorded(plant, "both") == used

    play(tmp_path, story, restarts=restarts)


def test_the_history_marks_the_restart_of_a_total_over_time(tmp_path):
    site = {"meter": device(power=A, energy={"expr": "prev + power * dt", "start": 0})}

    async def story(plant):
        await plant.use(**site)
        await plant.use(**site)
        rows = await plant.rows("tag=meter/energy&from=-16s&every=4s&with=delta")
        assert sum(row.get("reason") == Doubt.MISSED.value for row in rows) == 1
        assert "reason" not in rows[-1]

    play(tmp_path, story)


def test_another_write_address_costs_no_step(tmp_path):
    async def story(plant):
        meter = await Meter().start()
        await plant.use(**devices())
        for at in ("hr:7", "hr:8"):
            assert await plant.stop() == 0
            await meter.count(5)
            await plant.use(**devices(write={"at": at, "min": 0, "max": 0}))
        assert figures(plant) == dict.fromkeys(FIGURES, 10)
        assert await recorded(plant) == await recorded(plant, "both") == 10

    play(tmp_path, story)


@pytest.mark.parametrize("restarts", [False, True])
def test_a_corrected_unit_adds_nothing_to_what_the_history_converts(tmp_path, restarts):
    async def story(plant):
        meter = await Meter().start()
        await plant.use(**devices())
        await meter.count(7)
        await plant.use(**devices(unit="kW"))
        await meter.count(3)
        counted = [figures(plant)["year"], figures(plant)["sliding"], await recorded(plant)]
        assert counted == pytest.approx([3.007] * 3)
        assert await recorded(plant, "both") == await recorded(plant, "total") == 10  # these have no step

    play(tmp_path, story, restarts=restarts)


LABEL = {"unit": "kW", "corrected_unit": {"from": "W", "to": "kW"}}


@pytest.mark.parametrize("restarts", [False, True])
def test_a_unit_that_was_only_a_wrong_label_converts_nothing(tmp_path, restarts):
    async def story(plant):
        meter = await Meter().start()
        await plant.use(**devices())
        await meter.count(7)
        await plant.use(**devices(**LABEL))
        await meter.count(3)
        assert [figures(plant)["year"], figures(plant)["sliding"], await recorded(plant)] == [10] * 3
        assert await plant.values("meter/energy") >= {("meter/energy", 12_000, "kW")}
        await plant.use(**devices(**LABEL | {"unit": "MW", "scale": 0.001}))
        assert await recorded(plant) == pytest.approx(0.01)

    play(tmp_path, story, restarts=restarts)


def test_a_wrong_label_can_be_declared_afterwards(tmp_path):
    async def story(plant):
        await Meter().start()
        await plant.use(**devices())
        await plant.use(**devices(unit="kW"))
        assert ("meter/energy", 12, "kW") in await plant.values("meter/energy")
        await plant.use(**devices(**LABEL))
        assert await plant.values("meter/energy") == {("meter/energy", 12_000, "kW")}

    play(tmp_path, story, restarts=False)


@pytest.mark.diagonal
@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(
    ("change", "year", "lowest"),
    [
        ({"unit": "kW", "scale": 0.001}, 0.01, 12),
        ({"unit": "kW"}, 3.007, 12),
        (LABEL, 10, 12_000),
        ({"unit": "Wh"}, 10, 12_007),  # only the label was wrong
        ({"unit": "m3", "scale": 2}, 6, 24_014),  # another quantity
    ],
)
def test_a_span_follows_a_new_unit_without_a_history(tmp_path, restarts, change, year, lowest):
    async def use(plant, **keys):
        site = devices(**keys)
        tags = site["meter"]["tags"]
        tags["lowest"] = tags["year"] | {"expr": "min(energy)"}
        tags["late"] = {"expr": "delta(energy)", "every": "1m", "late": "1m"}
        await plant.use(history=None, **site)

    async def story(plant):
        meter = await Meter().start()
        await use(plant)
        await meter.count(7)
        await use(plant, **change)
        await meter.count(3)
        await asyncio.sleep(40)
        results = [plant.gateway._core.read("meter", name).value for name in ("year", "late", "lowest")]
        assert results == pytest.approx([year, year, lowest])

    play(tmp_path, story, restarts=restarts)


@pytest.mark.parametrize("history", [KEEP, None], ids=["history", "only published"])
def test_a_backfill_after_a_crash_leaves_out_the_step(tmp_path, history):
    def site(**change):
        uplinks = '"uplinks": {"cloud": {"kind": "mqtt", "url": "mqtt://127.0.0.1:1883"}}'
        publish = '"publish": [{"uplink": "cloud", "topic": "{device}/{tag}"}]'
        return f"{text(history, **devices(**change))[:-1]}, {uplinks}, {publish}}}"

    async def story(plant):
        meter = await Meter().start()
        plant.configure(site())
        assert not await plant.start()
        await asyncio.sleep(65)  # the spans are saved
        await meter.count(7)
        await plant.kill()
        plant.configure(site(scale=10))
        await asyncio.sleep(3)
        assert not await plant.start()
        await asyncio.sleep(5)
        await meter.count(3)
        assert [figures(plant)[name] for name in ("year", "sliding", "summed")] == [37] * 3

    play(tmp_path, story)


@pytest.mark.parametrize("keys", [{}, {"uid": "energy"}], ids=["by hand", "uid"])
def test_a_rename_is_not_a_change(tmp_path, keys):
    async def story(plant):
        meter = await Meter().start()
        await plant.use(**devices())
        assert await plant.stop() == 0
        await meter.count(7)
        await plant.use(**devices("renamed", description="Main meter", **keys))
        await meter.count(3)
        assert figures(plant)["year"] == figures(plant)["summed"] == await recorded(plant, "both") == 10

    play(tmp_path, story)


@pytest.mark.parametrize("restarts", [False, True])
def test_the_offset_procedure_of_0_5_0_for_a_used_meter_keeps_its_figures(tmp_path, restarts):
    offset = -38_000

    async def story(plant):
        meter = await Meter().start()
        await plant.use(**devices())
        await meter.count(7)
        await plant.use(**devices(enabled=False))
        meter.reading = 50_400  # the offset is not exact
        await plant.use(**devices(scale={"factor": 1, "offset": offset}))
        await meter.count(3)
        await plant.use(**devices())
        await meter.count(1)
        assert figures(plant) == dict.fromkeys(FIGURES, 11)
        assert await recorded(plant) == 11

    play(tmp_path, story, restarts=restarts)


def test_a_total_includes_what_the_meter_counted_during_a_restart(tmp_path):
    async def story(plant):
        meter = await Meter().start()
        await plant.use(**devices())
        await meter.count(7)
        meter.reading += 40
        await plant.use(**devices())
        await meter.count(3)
        assert figures(plant)["total"] == 50

    play(tmp_path, story, restarts=True)


def test_the_plan_names_the_tags_that_leave_out_a_step(tmp_path):
    def description(**change):
        (tmp_path / "gateway.yaml").write_text(text(**devices(**change)))
        return unpack(describe(compile_site(load(tmp_path, kinds()))))

    old = description()
    for change in ({"scale": 10}, {"port": 5031}, {"at": "hr:4"}, {"type": "int16"}):
        [entry] = calculation_consequences(Change(old, description(**change)))
        assert (entry.subject, set(entry.items)) == ("counters", {f"meter/{name}" for name in FIGURES})
    for change in ({"name": "renamed"}, {"deadband": 5}, {"enabled": False}):
        assert not list(calculation_consequences(Change(old, description(**change))))
    plan = {
        entry.subject: entry.items for entry in calculation_consequences(Change(old, description(unit="kW")))
    }
    assert plan["open windows"] == ("meter/sliding",)
    assert plan["window units"] == ("meter/year: an input changes from W to kW (factor 0.001)",)
    rescaled = calculation_consequences(Change(old, description(unit="kW", scale=0.001)))
    assert "window units" not in {entry.subject for entry in rescaled}
