"""Entries, tenants and ranges in particular cases. `test_tenant_bills.py` checks their combinations."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from gateway.config.load import load
from gateway.core.consumption import Doubt, MeterFacts
from gateway.core.history import RunningEpoch
from gateway.core.meter_entries import MeterEntry
from gateway.core.point import Layout
from gateway.core.quality import BAD, COMM_LOST, GOOD
from gateway.disk.filesystem import RealFileSystem
from gateway.features.consumption.entries_api import ENTRIES_MAX
from gateway.pipeline.journal.columnar.policy import HistoryLimits
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.presentation import with_current_uids
from gateway.pipeline.status.entry_book import FILE, EntryBook, entry_id
from gateway.pipeline.status.recorded_tags import ConfiguredTags, RecordedTags
from tests.features.consumption.consumption_rig import ConsumptionRoutes
from tests.pipeline.journal.columnar.compacting import HOUR_NS, CompactingJournal, SettableClock
from tests.pipeline.journal.historian_model import complete_page
from tests.support.declared_limits import reaches

DAY_NS = 24 * HOUR_NS
START_NS = 1_767_225_600 * 10**9  # 2026-01-01 UTC
METER = {"unit": "kWh", "meter": {"medium": "energy"}}
READINGS = {  # at noon of each day, from 31 December as day 0 to 14 February
    "main": lambda day: 300_000 + 100 * day,
    "used": lambda day: 8000 + 10 * day if day < 15 else 38_000 + 10 * (day - 14),
    "silent": lambda day: None if 28 <= day < 34 else 5000 + 10 * day,
    "swapped": lambda day: (700 + 2 * day) * (65_536 if day < 4 else 1),
    "unread": lambda _: None,
    "export": lambda _: 3,
    "vacant": lambda _: 1200,
    "late": lambda day: None if 7 <= day < 12 else 8000 + 10 * day if day < 7 else 10 * (day - 7) + 5,
    "geared": lambda day: (8000 + 10 * day) * (1 if day <= 12 else 40),
    "unused": lambda _: 0,
    "frozen": lambda day: 8000 + 10 * min(day, 7) if day < 15 else 10 * (day - 14),
    "idle": lambda day: 1200 if day < 15 else 1204 if day == 15 else 10 * (day - 15),
    "fine": lambda day: 8070.75 if day < 15 else 500.5 if day < 28 else None if day < 34 else 507.5,
}
JANUARY = {"date": "2026-01"}
USED = {"kind": "replaced", "tag": ["d/used"], "day": "2026-01-15", "old_reading": 8145, "reading": 38_005}


def config(description="Former", device="d"):
    tags = {name: {"at": f"hr:{2 * n}", "type": "uint32", **METER} for n, name in enumerate(READINGS)}
    tags["export"] |= {"meter": {"medium": "energy", "direction": "export"}}
    tags["fine"] |= {"type": "float32"}
    tags["main"] |= {"description": "Mains"}
    tags["rest"] = {"expr": "main - used", **METER}
    uid = {} if device == "d" else {"uid": "d"}
    return {
        "version": 1,
        "gateway": {"name": "gw", "time_zone": "UTC"},
        "journal": {"history": {}},
        "links": {"bus": {"driver": "modbus", "host": "127.0.0.1"}},
        "devices": {device: {"link": "bus", "unit": 1, "description": description, "tags": tags, **uid}},
    }


@pytest.fixture(scope="module")
def journal(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    (folder / "gateway.yaml").write_text(json.dumps(config()))
    points = [spec.point for spec in load(folder, kinds()).devices["d"].tags.values()]
    limits = HistoryLimits(keep_ns=100 * DAY_NS, max_bytes=1 << 30)
    site = CompactingJournal(None, limits=limits, clock=SettableClock(wall_ns=START_NS - DAY_NS))
    layouts = [Layout(device="d", scan="normal", points=[point]) for point in points]
    for day in range(46):
        site.wait(START_NS + day * DAY_NS - 12 * HOUR_NS - site.clock.wall_ns())
        now = {name: reading(day) for name, reading in READINGS.items()}
        now["rest"] = now["main"] - now["used"]
        for layout, point in zip(layouts, points, strict=True):
            value = (
                now[point.tag]
                if point.type.value == "int" or now[point.tag] is None
                else float(now[point.tag])
            )
            site.put(layout, [value], quality=BAD | COMM_LOST if value is None else GOOD)
    site.journal.commit()
    return site


@pytest.fixture
def edited(journal, tmp_path):
    """Return the routes after some configurations, each given with its day of January."""

    def apply(*edits):
        file, book = RecordedTags(RealFileSystem(), tmp_path), EntryBook(RealFileSystem(), tmp_path)
        for day, text in edits:
            (tmp_path / "gateway.yaml").write_text(json.dumps(text))
            compiled = compile_site(load(tmp_path, kinds()))
            layouts = [with_current_uids(layout, compiled.site) for layout in compiled.journal_layouts]
            tags = ConfiguredTags(compiled.site, layouts, compiled)
            now_ns = START_NS + day * DAY_NS - 9 * HOUR_NS
            names = tags.names(file.update(tags, now_ns, may_create=True, entries=book))
        historian, epoch = (
            journal.journal.historian(),
            RunningEpoch(journal.clock.wall_ns(), journal.journal.epoch),
        )
        historian.use_names(names)
        past = SimpleNamespace(
            site=journal, names=names, page=lambda query: complete_page(historian.query(query, epoch))
        )
        return ConsumptionRoutes(past, tmp_path, text, names.removed_meters())

    return apply


@pytest.fixture
def routes(edited):
    return edited((0, config()))


def figure(routes, tag, **query):
    [row] = routes.table(tag=tag, **(query or JANUARY))["meters"]
    return row["current"]


def split(routes, tag="d/main", **query):
    rows = routes.table(tag=tag, tenants=True, **(query or JANUARY))["meters"]
    return {row["description"]: row["current"]["consumption"] for row in rows}


def listed(routes):
    return json.loads(routes.get("/entries").body)["entries"]


def test_a_replacement_counts_both_meters_and_can_be_withdrawn(routes):
    before = figure(routes, "d/used")
    key = routes.add(**USED, number="4711")
    entered = figure(routes, "d/used")
    text = "Replaced on 15 January 2026: the old meter ended at 8\u202f145.00 kWh, "
    text += "and meter 4711 began at 38\u202f005.00 kWh"
    assert (entered["consumption"], entered["state"], entered["entries"]) == (310, "exact", [text])
    assert routes.csv_rows(tag="d/used", **JANUARY)[0]["reason"] == text
    assert figure(routes, "d/used", date="2026-01-16")["state"] == "exact"
    assert (figure(routes, "d/rest")["consumption"], figure(routes, "d/rest")["state"]) == (2790, "exact")
    assert routes.change("DELETE", f"/{key}").code == 200
    assert figure(routes, "d/used") == before != entered
    assert routes.audited == [
        ("anna", f"{verb} meter entry", f"d/used: {text}") for verb in ("add", "withdraw")
    ]
    assert routes.change("DELETE", f"/{key}").code == 404


def rejection(routes, **entry):
    response = routes.change("POST", **entry)
    assert (response.code, listed(routes), routes.audited) == (409, [], [])
    return json.loads(response.body)["detail"].replace("\u202f", "")


@pytest.mark.parametrize(
    "mistake",
    [
        {"day": "2026-01-14"},
        {"day": "2026-01-16"},
        {"old_reading": 814},
        {"reading": 380_050},
        {"old_reading": 38_005, "reading": 8145},
        {"old_reading": 8145 / 30, "reading": 38_005 / 30},
    ],
)
def test_a_replacement_that_contradicts_the_readings_is_rejected_and_never_used(routes, mistake):
    before, message = figure(routes, "d/used"), rejection(routes, **USED | mistake)
    assert ("It would fit on 15 January 2026" in message) == ("day" in mistake)
    routes.add(**USED | mistake, confirm=True)
    after = figure(routes, "d/used")
    assert after["consumption"] == before["consumption"]
    assert "an entry does not fit the recorded readings" in after["reason"]


@pytest.mark.parametrize("old_reading", [8645, 81_452])
def test_an_old_reading_far_above_the_recorded_one_needs_a_confirmation(routes, old_reading):
    message = rejection(routes, **USED | {"old_reading": old_reading})
    assert "8140.00 kWh on 2026-01-15 at 00:00 and 38010.00 kWh on 2026-01-16 at 00:00" in message
    routes.add(**USED | {"old_reading": old_reading}, confirm=True)
    assert figure(routes, "d/used")["consumption"] == old_reading - 8145 + 310


def test_the_form_gets_the_day_of_a_jump_and_the_readings_around_a_day(routes):
    def nearby(**query):
        body = json.loads(routes.get("/readings", **query).body)
        return body["day"], [value for _, value in body["readings"]]

    assert nearby(tag="d/frozen") == ("2026-01-15", [8070, 10])
    assert nearby(tag="d/main") == ("", [])
    assert nearby(tag="d/main", day="2026-01-03") == ("2026-01-03", [300_200, 300_300])


def test_an_outage_at_a_boundary_gives_the_nearest_reading_with_its_time(routes):
    for last, amount, time in (("01-29", 270, "2026-01-28T12"), ("01-31", 340, "2026-02-03T12")):
        row = figure(routes, "d/silent", **{"from": "2026-01-01", "to": f"2026-{last}"})
        assert (row["consumption"], row["last_time"][:13], row["state"]) == (amount, time, "estimate")
    assert figure(routes, "d/silent", date="2026-02")["first"] == 5340


@pytest.mark.parametrize(
    ("tag", "time", "reading", "amount"),
    [
        ("d/silent", None, 5310, 310),
        ("d/silent", "09:00", 5314, 314),
        ("d/main", None, 303_100, 3100),
        ("d/main", None, 303_150, 3150),
        ("d/main", None, 303_099.5, 3099.5),
        ("d/main", "11:00", 303_190, 3190),
    ],
)
def test_the_entered_reading_of_its_day_is_that_of_a_boundary(routes, tag, time, reading, amount):
    routes.add(kind="reading", tag=[tag], day="2026-02-01", time=time, reading=reading)
    january, february = figure(routes, tag), figure(routes, tag, date="2026-02")
    assert (january["consumption"], january["last"], february["first"]) == (amount, reading, reading)
    assert january["last_time"] == february["first_time"] == f"2026-02-01T{time or '00:00'}:00+00:00"
    assert (january["state"], february["state"], len(january["entries"])) == ("exact", "exact", 1)
    both = figure(routes, tag, **{"from": "2026-01-01"})
    assert both["consumption"] == january["consumption"] + february["consumption"]


@pytest.mark.parametrize(
    ("tag", "reading"), [("d/vacant", 1258), ("d/main", 5310), ("d/silent", 531), ("d/silent", 106_200)]
)
@pytest.mark.parametrize("date", ["2026-01", "2026-02"])
def test_a_reading_by_hand_that_contradicts_the_history_is_named_and_not_used(routes, tag, reading, date):
    before = figure(routes, tag, date=date)
    entry = {"kind": "reading", "tag": [tag], "day": "2026-02-01", "reading": reading}
    assert f"does not fit the readings of {tag}" in rejection(routes, **entry)
    routes.add(**entry, confirm=True)
    after = figure(routes, tag, date=date)
    assert (after["consumption"], after["state"]) == (before["consumption"], "estimate")
    assert after["reason"].startswith("an entry does not fit")
    assert after["entries"][0].startswith("Read by hand on 1 February")


@pytest.mark.parametrize(
    "entry",
    [
        {"kind": "replaced", "old_reading": 8085, "reading": 20},
        {"kind": "reading", "reading": 5295, "time": "06:30"},
    ],
)
def test_a_reading_entered_for_the_day_of_a_move_is_the_one_at_the_move(routes, entry):
    tag, day, former = ("d/late", 9, 85) if entry["kind"] == "replaced" else ("d/silent", 30, 295)
    routes.add(kind="tenant", tag=[tag], day=f"2026-01-{day:02}", tenant="Newcomer")
    routes.add(tag=[tag], day=f"2026-01-{day:02}", **entry)
    newcomer = 315 if entry["kind"] == "replaced" else 105
    assert split(routes, tag, **{"from": "2026-01-01", "to": "2026-02-09"}) == {
        "Former": former,
        "Newcomer": newcomer,
    }
    assert split(routes, tag, **{"from": "2026-01-01", "to": f"2026-01-{day - 1:02}"}) == {"Former": former}
    assert split(routes, tag, **{"from": f"2026-01-{day:02}", "to": "2026-02-09"}) == {"Newcomer": newcomer}


@pytest.mark.parametrize("has_move", [True, False])
def test_what_a_frozen_meter_has_counted_belongs_to_the_days_before_its_replacement(routes, has_move):
    routes.add(kind="replaced", tag=["d/frozen"], day="2026-01-15", old_reading=8145, reading=5, confirm=True)
    if has_move:
        routes.add(kind="tenant", tag=["d/frozen"], day="2026-01-15", tenant="Newcomer")
        assert split(routes, "d/frozen") == {"Former": 145, "Newcomer": 165}
    for first, last, amount in ((1, 14, 145), (15, 31, 165), (15, 15, 5), (1, 31, 310)):
        row = figure(routes, "d/frozen", **{"from": f"2026-01-{first:02}", "to": f"2026-01-{last:02}"})
        assert (row["consumption"], row["reason"]) == (amount, Doubt.FROZEN.value * (last == 14))
    [row] = routes.table(tag="d/frozen", steps=True, date="2026-01-15")["meters"]
    assert [step["consumption"] for step in row["steps"] if step["consumption"]] == [5]


@pytest.mark.parametrize(
    ("day", "is_frozen"), [(5, False), (6, False), (7, True), (8, True), (12, True), (13, True)]
)
def test_a_replacement_marks_each_day_since_the_value_froze(routes, day, is_frozen):
    routes.add(kind="replaced", tag=["d/frozen"], day="2026-01-15", old_reading=8145, reading=5, confirm=True)
    alone = figure(routes, "d/frozen", date=f"2026-01-{day:02}")
    assert alone["reason"] == Doubt.FROZEN.value * is_frozen
    [month] = routes.table(tag="d/frozen", steps=True, **JANUARY)["meters"]
    assert month["steps"][day - 1]["reason"] == alone["reason"]


def test_a_replacement_marks_no_earlier_day_of_a_meter_that_counts_or_is_silent(routes):
    routes.add(**USED)
    routes.add(kind="replaced", tag=["d/silent"], day="2026-01-31", old_reading=5305, reading=5305)
    assert figure(routes, "d/used", date="2026-01-12")["state"] == "exact"
    assert figure(routes, "d/silent", date="2026-01-27")["state"] == "exact"


@pytest.mark.parametrize("has_move", [True, False])
def test_a_reading_that_is_entered_without_its_decimals_bills_nothing_negative(routes, has_move):
    routes.add(kind="replaced", tag=["d/fine"], day="2026-01-15", old_reading=8070, reading=501)
    if has_move:
        routes.add(kind="tenant", tag=["d/fine"], day="2026-01-15", tenant="Newcomer")
        assert split(routes, "d/fine", **{"from": "2026-01-01", "to": "2026-01-25"}) == {
            "Former": 0,
            "Newcomer": 0,
        }
    assert figure(routes, "d/fine", date="2026-01-15")["consumption"] == 0


def test_a_reading_by_hand_without_its_decimals_divides_an_outage_at_the_recorded_one(routes):
    routes.add(kind="reading", tag=["d/fine"], day="2026-02-01", reading=500)
    assert figure(routes, "d/fine", **{"from": "2026-01-20", "to": "2026-01-31"})["consumption"] == 0
    assert figure(routes, "d/fine", date="2026-02")["consumption"] == 7


def test_the_days_of_a_freeze_can_be_left_out(routes):
    routes.add(kind="replaced", tag=["d/frozen"], day="2026-01-15", old_reading=8145, reading=5, confirm=True)
    routes.add(kind="tenant", tag=["d/frozen"], day="2026-01-15", tenant="Newcomer")
    routes.add(kind="leave-out", tag=["d/frozen"], day="2026-01-08", last_day="2026-01-15")
    assert split(routes, "d/frozen") == {"Former": 145, "Newcomer": 165}
    assert figure(routes, "d/frozen", date="2026-01-10")["state"] != "exact"


@pytest.mark.parametrize(("tag", "old_reading"), [("d/idle", 1206), ("d/frozen", 8070), ("d/frozen", 8070.4)])
def test_a_meter_that_stood_still_before_its_replacement_is_not_taken_for_frozen(routes, tag, old_reading):
    routes.add(kind="replaced", tag=[tag], day="2026-01-15", old_reading=old_reading, reading=0, confirm=True)
    routes.add(kind="tenant", tag=[tag], day="2026-01-15", tenant="Newcomer")
    assert figure(routes, tag, **{"from": "2026-01-01", "to": "2026-01-14"})["state"] == "exact"


def test_a_meter_can_be_read_by_hand_alone(routes):
    for day, reading in (("2026-01-01", 40), ("2026-02-01", 55.5)):
        routes.add(kind="reading", tag=["d/unread"], day=day, reading=reading)
    january = figure(routes, "d/unread")
    assert (january["consumption"], january["state"]) == (15.5, "exact")
    assert figure(routes, "d/unread", date="2025-12")["state"] == "unknown"
    for slip in (5.65, 565):
        assert (
            routes.change("POST", kind="reading", tag=["d/unread"], day="2026-02-03", reading=slip).code
            == 409
        )
    routes.add(kind="reading", tag=["d/unread"], day="2026-02-03", reading=5.65, confirm=True)
    assert figure(routes, "d/unread", date="2026-02")["consumption"] is None


def test_days_with_a_wrong_word_order_count_nothing_or_what_was_read_by_hand(routes):
    routes.add(kind="leave-out", tag=["d/swapped"], day="2025-12-31", last_day="2026-01-04")
    left_out = figure(routes, "d/swapped")
    assert (left_out["consumption"], left_out["state"], left_out["first"]) == (54, "estimate", 708)
    routes.add(kind="reading", tag=["d/swapped"], day="2026-01-01", reading=700)
    assert figure(routes, "d/swapped")["consumption"] == 62


def changed(*, host="127.0.0.1", **keys):
    text = config()
    text["links"]["bus"]["host"] = host
    text["devices"]["d"] |= keys
    return text


CHANGES = {"converter": changed(host="127.0.0.2"), "unit id": changed(unit=2), "ratio": changed(ct_ratio=40)}


@pytest.mark.parametrize("is_read_by_hand", [False, True])
@pytest.mark.parametrize("change", CHANGES)
def test_a_new_meter_counts_from_its_first_reading_if_it_is_connected_later(edited, change, is_read_by_hand):
    routes = edited((0, config()), (11, CHANGES[change]))
    routes.add(kind="replaced", tag=["d/late"], day="2026-01-07", old_reading=8070, reading=5)
    if is_read_by_hand:
        routes.add(kind="reading", tag=["d/late"], day="2026-01-10", reading=30)
    late = figure(routes, "d/late")
    assert (late["consumption"], late["reason"]) == (310, "")


@pytest.mark.parametrize("day", ["2026-01-12", "2026-01-13"])
def test_same_meter_never_counts_a_change_of_the_scale(edited, day):
    routes = edited((0, config()), (12, CHANGES["ratio"]))
    routes.add(kind="same", tag=["d/geared"], day=day)
    geared = figure(routes, "d/geared")
    assert (geared["consumption"], geared["state"]) == (120 + 18 * 400, "estimate")


def test_left_out_days_with_a_change_of_the_scale_count_only_what_was_read_by_hand(edited):
    routes = edited((0, config()), (12, CHANGES["ratio"]))
    routes.add(kind="leave-out", tag=["d/geared"], day="2026-01-01", last_day="2026-01-13")
    routes.add(kind="same", tag=["d/geared"], day="2026-01-05")
    assert figure(routes, "d/geared")["consumption"] == 18 * 400
    routes.add(kind="reading", tag=["d/geared"], day="2026-01-01", reading=8000 * 40)
    assert figure(routes, "d/geared")["consumption"] == 31 * 400
    assert figure(routes, "d/geared", date="2025-12")["consumption"] == 0


def test_a_reading_by_hand_before_the_ratio_was_set_never_counts_the_change(edited):
    routes = edited((0, config()), (12, CHANGES["ratio"]))
    routes.add(kind="leave-out", tag=["d/geared"], day="2026-01-03", last_day="2026-01-13")
    routes.add(kind="reading", tag=["d/geared"], day="2026-01-06", reading=8050)
    assert figure(routes, "d/geared")["consumption"] == 50 + 18 * 400


@pytest.mark.parametrize(("change", "state"), [("converter", "exact"), ("unit id", "estimate")])
def test_same_meter_counts_the_step_to_a_new_address(edited, change, state):
    routes = edited((0, config()), (33, CHANGES[change]))
    routes.add(kind="same", tag=["d/silent"], day="2026-01-30")
    days = {"from": "2026-01-20", "to": "2026-02-08"}
    silent = figure(routes, "d/silent", **days)
    assert (silent["consumption"], silent["state"]) == (200, state)
    routes.add(kind="reading", tag=["d/silent"], day="2026-02-01", reading=5315)
    assert figure(routes, "d/silent", **days)["consumption"] == 200


@pytest.mark.parametrize("change", CHANGES)
def test_a_register_that_always_showed_0_stays_hidden_after_a_change(edited, change):
    routes = edited((0, config()), (12, CHANGES[change]))
    assert figure(routes, "d/unused")["state"] == "estimate"
    for date in ("2026-01", "2026-02"):
        shown = {row["tag"] for row in routes.table(moved=True, date=date)["meters"]}
        assert shown & {"d/unused", "d/vacant"} == {"d/vacant"}


def test_the_description_of_a_device_with_several_tenants_is_not_a_tenant(edited):
    routes = edited((0, config("Pulse module")), (16, config("Pulse module, cellar")))
    for tag, tenant in (("d/main", "Bakery"), ("d/vacant", "Office")):
        routes.add(kind="tenant", tag=[tag], day="2026-01-01", tenant=tenant)
    assert (split(routes), split(routes, "d/vacant")) == ({"Bakery, Mains": 3100}, {"Office": 0})


@pytest.mark.parametrize("described", [10, 15, 20, 25])
def test_a_vacancy_is_billed_alike_whenever_the_description_changes(edited, described):
    routes = edited((0, config()), (described, config("Newcomer")))
    routes.add(kind="tenant", tag=["d/*"], day="2026-01-10", tenant="Vacant")
    routes.add(kind="tenant", flat="d", day="2026-01-20", tenant="Newcomer")
    assert split(routes) == {"Former, Mains": 900, "Vacant, Mains": 1000, "Newcomer, Mains": 1200}
    assert [entry["flat"] for entry in listed(routes) if entry["kind"] == "tenant"] == ["d", "d"]


def as_released(routes, moves):
    """Store moves and the noted descriptions as 0.6.0 did."""
    entries = [replace(entry, version=1) for entry in routes.book.stored().values()]
    for day, tags, tenant in moves:
        names = [*READINGS, "rest"] if tags == "*" else [tags]
        entries += [
            MeterEntry(meter=f"d/{n}", kind="tenant", day=f"2026-01-{day:02}", tenant=tenant) for n in names
        ]
    routes.book.change({entry_id(entry): entry for entry in entries})


@pytest.mark.parametrize(
    ("described", "moves", "rows"),
    [
        ((20, "D"), [(10, "*", "B")], [("B", 1000), ("D", 1200), ("Former", 900)]),
        ((15, "C"), [(10, "*", "B"), (20, "*", "C")], [("B", 1000), ("C", 1200), ("Former", 900)]),
        (
            (5, "Vacant"),
            [(10, "*", "B"), (20, "*", "Vacant")],
            [("B", 1000), ("Former", 400), ("Vacant", 500), ("Vacant", 1200)],
        ),
        ((20, "D"), [(1, "*", "B"), (10, "main", "C")], [("B", 900), ("C", 2200)]),
        (
            (20, "D"),
            [(1, "*", "B"), (5, "main", "C"), (10, "*", "C")],
            [("B", 400), ("C", 1500), ("D", 1200)],
        ),
        ((15, "B"), [(1, "*", "B"), (10, "*", "C")], [("B", 900), ("C", 2200)]),
    ],
)
def test_the_bills_of_the_last_release_keep_their_tenants(edited, described, moves, rows):
    routes = edited((0, config()), (described[0], config(described[1])))
    as_released(routes, moves)
    table = routes.table(tag="d/main", tenants=True, **JANUARY)["meters"]
    assert [(row["tenant"], row["current"]["consumption"]) for row in table] == rows


def test_a_replacement_of_the_last_release_is_an_estimate_until_it_is_entered_again(routes):
    routes.add(**USED)
    as_released(routes, [])
    assert figure(routes, "d/used")["reason"] == Doubt.ENTERED.value
    routes.add(**USED)
    assert figure(routes, "d/used")["state"] == "exact"


def without(tag):
    text = config()
    del text["devices"]["d"]["tags"][tag]
    return text


@pytest.mark.parametrize("is_released", [False, True])
def test_a_new_meter_belongs_to_the_tenant_of_its_flat(edited, is_released):
    routes = edited((0, without("vacant")))
    if is_released:
        as_released(routes, [(10, tag, "Newcomer") for tag in {*READINGS, "rest"} - {"vacant"}])
    else:
        routes.add(kind="tenant", tag=["d/*"], day="2026-01-10", tenant="Newcomer")
    assert split(edited((20, config())), "d/vacant", date="2026-02") == {"Newcomer": 0}


def test_moves_follow_a_flat_that_gets_another_name_but_not_a_meter_that_leaves_it(edited):
    edited((0, config())).add(kind="tenant", flat="d", day="2026-01-10", tenant="Newcomer")
    for text in (changed(flat="Flat 1"), changed(flat="Flat 1, left"), config(), config(device="flat")):
        name = next(iter(text["devices"]))
        assert split(edited((20, text)), f"{name}/main") == {"Former, Mains": 900, "Newcomer, Mains": 2200}
    text["devices"]["flat"]["tags"]["vacant"] |= {"meter": {"medium": "energy", "flat": "Shop"}}
    routes = edited((21, text))
    routes.add(kind="tenant", flat="Shop", day="2026-01-01", tenant="Bakery")
    assert (split(routes, "flat/vacant"), len(split(routes, "flat/main"))) == ({"Bakery": 0}, 2)


def test_a_sum_has_the_figures_of_its_inputs_before_it_was_created(edited):
    text = config()
    tags = text["devices"]["d"]["tags"]
    tags["common"] = {"expr": "main - vacant - 2 * silent", **METER}
    tags["limited"] = {"expr": "max(main - silent, 0)", **METER}
    routes, days = edited((0, config()), (44, text)), {"from": "2026-01-01", "to": "2026-01-20"}
    common = figure(routes, "d/common", **days)
    assert (common["consumption"], common["state"]) == (1600, "exact")
    assert figure(routes, "d/common")["state"] == "estimate"
    assert figure(routes, "d/limited", **days)["state"] == "unknown"


def test_a_changed_description_applies_from_its_day(edited):
    routes = edited((0, config()), (16, config("Newcomer")))
    assert split(routes) == {"Former, Mains": 1500, "Newcomer, Mains": 1600}
    assert split(routes, "d/rest", **{"from": "2026-01-15", "to": "2026-01-17"})["Newcomer"] == 180
    assert split(routes, date="2026-01-15") == {"Former, Mains": 100}
    [row] = routes.csv_rows(tag="d/main", **JANUARY)
    assert (row["description"], row["consumption"]) == ("Former, Mains / Newcomer, Mains", "3100")
    assert "tenant" not in row
    table = routes.table(tag="d/main", total="d/main", tenants=True, date="2026-02")
    assert (table["meters"][0]["previous"]["consumption"], table["totals"][0]["previous"]["consumption"]) == (
        1600,
        3100,
    )
    steps = routes.csv_rows(tag="d/main", tenants=True, steps=True, **JANUARY)
    assert [row["tenant"] for row in steps] == ["Former"] * 15 + ["Newcomer"] * 16


@pytest.mark.parametrize(("day", "former"), [("2026-01-10", 900), ("2026-01-20", 1900)])
def test_an_entry_corrects_the_day_of_a_move(edited, day, former):
    routes = edited((0, config()), (16, config("Newcomer")))
    routes.add(kind="tenant", tag=["d/*"], day=day, tenant="Newcomer")
    assert split(routes) == {"Former, Mains": former, "Newcomer, Mains": 3100 - former}


def test_a_row_names_a_move_once(edited):
    routes = edited((0, config()), (16, config("Newcomer")))
    routes.add(kind="tenant", tag=["d/*"], day="2026-01-10", tenant="Newcomer")
    for tag in ("d/main", "d/rest"):
        assert figure(routes, tag)["entries"] == ["From 10 January 2026: Newcomer"]


def test_a_corrected_spelling_can_apply_to_earlier_days(edited):
    routes = edited((0, config()), (10, config("Newcmer")), (16, config("Newcomer")))
    [key] = [entry["id"] for entry in listed(routes) if entry["text"].endswith("Newcmer, Mains")]
    routes.change("DELETE", f"/{key}")
    assert split(routes) == {"Former, Mains": 900, "Newcomer, Mains": 2200}


def test_a_description_that_is_rolled_back_on_the_same_day_leaves_no_entry(edited):
    assert listed(edited((0, config()), (16, config("Newcomer")), (16, config()))) == []


def test_the_former_tenant_is_found_in_a_description_that_an_earlier_release_stored(routes):
    new = MeterFacts(description="Flat 2, Newcomer, Mains", tenant="Flat 2, Newcomer")
    old = replace(new, description="Flat 2, Former, Mains", tenant=None)
    routes.book.note_descriptions({"d/main": old}, {"d/main": new}, START_NS + 15 * DAY_NS, None)
    assert routes.table(tag="d/main", date="2026-01-03")["meters"][0]["tenant"] == "Flat 2, Former"


def test_entries_follow_a_rename_and_a_removal(edited):
    edited((0, config())).add(**USED)
    assert figure(edited((40, config(device="flat"))), "flat/used")["consumption"] == 310
    removed = config(device="flat")
    del removed["devices"]["flat"]["tags"]["used"], removed["devices"]["flat"]["tags"]["rest"]
    assert figure(edited((44, removed)), "flat/used")["consumption"] == 310


def test_a_damaged_file_gives_no_figures_without_the_entries(edited, tmp_path):
    edited((0, config())).add(**USED)
    (tmp_path / FILE).write_text("{")
    response = edited((1, config("Newcomer"))).get(**JANUARY)
    assert (response.code, (tmp_path / FILE).read_text()) == (503, "{")
    assert f"{FILE}: is corrupt" in response.body.decode()


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"tag": ["d/*"]}, "tag: found 14 meters, expected one"),
        ({"tag": ["d/none"]}, "expected the name of a meter"),
        ({"tag": []}, "tag: found 0 meters"),
        ({"day": "15.01.2026"}, "expected a day such as"),
        ({"day": "20260115"}, "expected a day such as"),
        ({"day": "2026-02-15"}, "expected 2026-02-14 12:00 or earlier"),
        ({"reading": None}, "reading: found nothing"),
        ({"reading": 1e300}, "expected a meter's reading"),
        ({"tenant": "Anna"}, "expected none for an entry of the kind replaced"),
        ({"number": "47\n11"}, "expected one line of text"),
        ({"kind": "reading", "old_reading": None, "time": "24:00"}, "expected a time of day"),
        (
            {"kind": "leave-out", "old_reading": None, "reading": None, "last_day": "2026-01-14"},
            "last_day: found",
        ),
    ],
)
def test_a_wrong_entry_is_rejected_with_its_cause(routes, change, message):
    response = routes.change("POST", **USED | change)
    assert response.code in {400, 404}
    assert message in json.loads(response.body)["detail"]
    assert listed(routes) == routes.audited == []


@pytest.mark.parametrize(
    ("first", "last", "previous", "step", "amount"),
    [
        ("2026-01-10", "2026-01-14", "2026-01-05..2026-01-09", "day", 500),
        ("2026-01-01", "2026-12-31", "2025-01-01..2025-12-31", "month", 4400),
        ("2026-02-10", "", "2026-02-05..2026-02-09", "day", 400),
    ],
)
def test_a_range_includes_both_days(routes, first, last, previous, step, amount):
    table = routes.table(tag="d/main", steps=True, **{"from": first, "to": last})
    assert (table["period"], table["previous_date"], table["step"]) == ("range", previous, step)
    [row] = table["meters"]
    assert sum(item["consumption"] for item in row["steps"]) == row["current"]["consumption"]
    assert row["current"]["consumption"] == amount
    assert routes.table(tag="d/main", steps=True, date=table["date"]) == table


@reaches("gateway.features.consumption.entries_api.ENTRIES_MAX")
def test_a_full_list_accepts_only_corrections(routes):
    routes.add(**USED)
    other = MeterEntry(meter="gone/energy", kind="same", day="2026-01-01")
    routes.book.change(dict.fromkeys(map(str, range(ENTRIES_MAX - 1)), other))
    assert "limit" in routes.change("POST", **USED | {"day": "2026-01-16"}, confirm=True).body.decode()
    routes.add(**USED, number="4711")


@reaches("gateway.features.consumption.periods.RANGE_DAYS_MAX")
@pytest.mark.parametrize(
    "query",
    [
        {"to": "2026-01-05"},
        {"from": "2026-01-05", "to": "2026-01-04"},
        {"from": "2026-03-01", "to": "2026-03-02"},
        {"from": "1980-01-01"},
        {"from": "2026-01-01", "to": "9999-12-31"},
        {"from": "2026-01-01", "date": "2026"},
        {"from": "2026-01-01", "period": "day"},
    ],
)
def test_a_wrong_range_is_rejected(routes, query):
    assert routes.get(**query).code == 400


def test_registers_that_never_moved_can_be_hidden_but_not_a_vacant_flat(routes):
    table = routes.table(moved=True, **JANUARY)
    assert {row["tag"] for row in routes.table(**JANUARY)["meters"]} - {
        row["tag"] for row in table["meters"]
    } == {"d/export", "d/unused"}
    assert [kind["meters"] for kind in table["kinds"]] == [12, 0]


def test_the_csv_files_of_a_period_have_different_names(routes):
    names = [
        dict(routes.get("/table.csv", steps=steps, **JANUARY).headers)["Content-Disposition"]
        for steps in (False, True)
    ]
    assert names == [f'attachment; filename="consumption-2026-01{end}.csv"' for end in ("", "-by-day")]
