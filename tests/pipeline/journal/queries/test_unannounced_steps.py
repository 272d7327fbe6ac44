"""Nobody tells the gateway about used meters, a new converter or wrong readings: no wrong figure is exact."""

from __future__ import annotations

import json
from bisect import bisect_left
from itertools import accumulate, pairwise

import pytest

from gateway.config.load import load
from gateway.core.consumption import Doubt
from gateway.core.history import RunningEpoch, consumption_query
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.status.recorded_tags import ConfiguredTags, RecordedTags
from tests.pipeline.journal.columnar.compacting import HOUR_NS, CompactingJournal, layout
from tests.pipeline.journal.historian_model import complete_page
from tests.pipeline.journal.meter_model import Building, Make, Meter, S
from tests.pipeline.journal.recorded_building import RecordedBuilding

pytestmark = pytest.mark.slow

UNITS = {"wh": ("Wh", 1), "kwh": ("kWh", 0.001), "water": ("m³", 0.001)}
LEVELS = {"young": 400_000, "old": 8_000_000}  # counts; a meter counts about 6,000 a day
# The new meter's first reading, as a multiple of the old one's last.
EXCHANGES = {"higher": 4, "above": 1.2, "below": 0.93, "lower": 0.6, "third": 0.3, "new": 0}
STORIES = ("wrong", "outage", "burst", "converter", "converter-higher", *EXCHANGES)
SCANS_PER_DAY = 24


class EventfulBuilding(Building):
    """Each meter has one story, which begins at its `event_at`."""

    def __init__(self, seed):
        super().__init__(seed, "2025-05-01", 12, scan_s=86_400 // SCANS_PER_DAY)
        self.meters = {}
        self.moved_at = 6 * SCANS_PER_DAY + self._dice.randrange(SCANS_PER_DAY)
        self.off = set(range(30, 30 + self._dice.randrange(30)))
        for story in STORIES:
            for age, level in LEVELS.items():
                for tag, (unit, per_count) in UNITS.items():
                    make = Make(f"{story}-{age}/{tag}", unit, per_count, level, 500)
                    self.meters[make.name] = self._with_story(make, story)

    def _with_story(self, make, story):
        dice, count = self._dice, len(self.times_ns)
        at = self.moved_at if "converter" in story else dice.randrange(5 * SCANS_PER_DAY, 8 * SCANS_PER_DAY)
        steps = [dice.randint(1, make.pace) for _ in range(count)]
        if story == "burst":
            steps[at] = 2 * make.level
        totals = list(accumulate(steps, initial=0))
        levels = [make.level + total for total in totals[1:]]
        meter = Meter(make, totals, [], event_at=at)
        if (factor := EXCHANGES.get(story.removeprefix("converter-"))) is not None:
            base = round(levels[at] * factor)
            levels[at:] = [base + level - levels[at] for level in levels[at:]]
        if story == "wrong":  # one of them is the last reading of a day
            midnight = bisect_left(self.times_ns, self.days_ns[4]) - 1
            meter.wrong = {midnight, *range(at, count - 5, 17)}
            for scan in meter.wrong:
                levels[scan] = round(levels[scan] * dice.choice([0, 0.3, 0.8, 1.06, 1.5, 20, 3000]))
        meter.readings = [level * make.per_count for level in levels]
        away = {"wrong": 0, "burst": 0, "outage": 50}.get(story, dice.choice([0, 1, 30]))
        meter.readings[at - away : at] = [None] * away
        return meter


def config(building, host):
    devices = {}
    for name, meter in building.meters.items():
        device, tag = name.split("/")
        link = "moved" if "converter" in device else "bus"
        tags = devices.setdefault(device, {"link": link, "unit": len(devices) + 1, "tags": {}})["tags"]
        tags[tag] = {"at": f"hr:{2 * len(tags)}", "type": "uint32", "unit": meter.make.unit}
        tags[tag] |= {} if meter.make.per_count == 1 else {"scale": meter.make.per_count}
    links = {"bus": {"driver": "modbus", "host": "127.0.0.1"}, "moved": {"driver": "modbus", "host": host}}
    site = {"version": 1, "gateway": {"name": "gw"}, "journal": {"history": {}}}
    return site | {"links": links, "devices": devices}


@pytest.fixture(
    scope="module",
    params=[(1, 30), (2, 2), *(pytest.param((seed, seed), marks=pytest.mark.long) for seed in range(3, 12))],
    ids=str,
)
def past(request, tmp_path_factory):
    seed, keep_days = request.param
    building, folder = EventfulBuilding(seed), tmp_path_factory.mktemp("site")
    recorded = RecordedBuilding(building, keep_days=keep_days)
    file = RecordedTags(RealFileSystem(), tmp_path_factory.mktemp("state"))
    for host, scan in (("127.0.0.2", 0), ("127.0.0.3", building.moved_at)):
        (folder / "gateway.yaml").write_text(json.dumps(config(building, host)))
        compiled = compile_site(load(folder, kinds()))
        tags = ConfiguredTags(compiled.site, compiled.journal_layouts, compiled)
        lineage = file.update(tags, building.times_ns[scan] - S, may_create=True)
    recorded.historian.use_names(tags.names(lineage))
    return recorded


def figures(past, boundaries_ns):
    """Yield the name, the result and the true consumption of each meter and period."""
    results = past.page(consumption_query(past.building.meters, boundaries_ns)).consumption
    for name, periods in results.items():
        for period in periods:
            yield name, period, past.building.consumed(name, period.start_ns, period.end_ns)


def whole_range(past, *stories):
    days_ns = past.building.days_ns
    rows = [row for row in figures(past, [days_ns[0], days_ns[-1]]) if row[0].rpartition("-")[0] in stories]
    assert len(rows) == 6 * len(stories)
    return rows


def test_no_wrong_figure_is_exact(past):
    days_ns = past.building.days_ns
    wrong = {
        name
        for boundaries_ns in (days_ns, days_ns[::4], *pairwise(days_ns))
        for name, period, true in figures(past, boundaries_ns)
        if period.doubt is None and period.amount != pytest.approx(true, abs=1e-6)
    }
    assert not sorted(wrong)


def test_a_day_without_an_event_is_exact(past):
    building = past.building
    marked = {
        (name, period.doubt)
        for name, period, _ in figures(past, building.days_ns)
        if period.doubt and "wrong" not in name and building.is_knowable(name, period.start_ns, period.end_ns)
    }
    assert not marked


def test_a_wrong_reading_counts_nothing(past):
    for name, period, true in whole_range(past, "wrong"):
        assert period.amount == pytest.approx(true), name
    for name, period, true in figures(past, past.building.days_ns):
        if "wrong" in name and period.doubt in {None, Doubt.JUMP}:
            make = past.building.meters[name].make
            assert period.amount == pytest.approx(true, abs=make.pace * make.per_count) or (
                Doubt.START in period.doubts or Doubt.END in period.doubts
            ), name


def test_a_burst_pipe_and_a_long_outage_count(past):
    for name, period, true in whole_range(past, "burst", "outage"):
        assert period.amount == pytest.approx(true), name
        assert period.doubt is (Doubt.TOO_FAST if "burst" in name else None), name


def test_the_same_meters_behind_a_new_converter_keep_what_they_counted_meanwhile(past):
    for name, period, true in whole_range(past, "converter"):
        assert period.amount == pytest.approx(true), name
        assert period.doubts == (Doubt.MOVED,), name


def test_the_step_to_another_meter_is_left_out_if_the_readings_or_the_address_show_it(past):
    for name, period, true in whole_range(past, "converter-higher", "below", "lower", "third", "new"):
        assert true * 0.8 < period.amount <= true * 1.000_001, name
        assert period.doubt is (Doubt.REDEFINED if "converter" in name else Doubt.JUMP), name


@pytest.mark.parametrize(("is_set", "doubt"), [(True, None), (False, Doubt.UNSYNCHRONISED)])
def test_a_clock_that_was_never_synchronised_gives_an_estimate(is_set, doubt):
    site = CompactingJournal()
    site.clock.is_set, start_ns = is_set, site.clock.wall_ns()
    for hour in range(8):
        site.put(layout("flat", ("energy",), "kWh"), [8000.0 + hour])
        site.wait(HOUR_NS)
    site.journal.commit()
    query = consumption_query(["flat/energy"], [start_ns + S, start_ns + 5 * HOUR_NS + S])
    for _ in ("rows", "columns"):
        now = RunningEpoch(site.clock.wall_ns(), site.journal.epoch)
        [period] = complete_page(site.journal.historian().query(query, now)).consumption["flat/energy"]
        assert (period.amount, period.doubt) == (5, doubt)
        site.seal()
        site.compact()
