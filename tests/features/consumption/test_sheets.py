"""A small building with radio, CT and hand-read meters: boundaries, imported readings and the sheets."""

from __future__ import annotations

import base64
import json
from datetime import date
from io import BytesIO
from types import SimpleNamespace

import pytest
from xlsxwriter import Workbook

from gateway.api.request import ApiError, Caller, Request
from gateway.config.load import load
from gateway.core.encoding.float32 import as_singles
from gateway.core.errors import ConfigError
from gateway.core.history import RunningEpoch
from gateway.core.point import Layout
from gateway.core.quality import BAD, COMM_LOST
from gateway.disk.filesystem import RealFileSystem
from gateway.features.consumption.config import shipped_words
from gateway.features.consumption.entry_checks import KnownReadings
from gateway.features.consumption.model import NewEntry
from gateway.features.consumption.readings_file import ROWS_MAX
from gateway.pipeline.journal.columnar.policy import HistoryLimits
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.status.recorded_tags import ConfiguredTags, RecordedTags
from tests.features.consumption.consumption_rig import ConsumptionRoutes
from tests.pipeline.journal.columnar.compacting import HOUR_NS, CompactingJournal, SettableClock
from tests.pipeline.journal.historian_model import complete_page
from tests.support.declared_limits import reaches

DAY_NS = 24 * HOUR_NS
START_NS = 1_767_225_600 * 10**9  # 2026-01-01 UTC
JANUARY = {"date": "2026-01"}


def register(medium, unit, address=0, flat="", **keys):
    return {
        "at": f"hr:{address}",
        "type": "float32",
        "unit": unit,
        "meter": {"medium": medium, "flat": flat},
        **keys,
    }


def config(**bills):
    serial = {"at": "hr:20", "type": "string", "length": 8}
    on_bus = {
        "mains": {"description": "House connection", "tags": {"energy": register("energy", "kWh")}},
        "shop": {
            "flat": "Shop",
            "ct_ratio": 30,
            "meter_number": "0815",
            "tags": {"energy": register("energy", "kWh")},
        },
        "heat": {
            "flat": "Flat 1",
            "tags": {
                "heat": register("heat", "MWh"),
                "volume": register("other", "m³", 2),
                "serial-number": serial,
            },
        },
        "pulses": {
            "description": "Pulse module",
            "tags": {
                "hot": register("hot-water", "L", 0, "Flat 1", description="Bath"),
                "slow": register("water", "m³", 2, "Shop", scan="1d"),
            },
        },
    }
    radio = {"at": "volume", "unit": "m³", "meter": {"medium": "water"}}
    by_hand = {"type": "float", "unit": "L", "description": "Kitchen", "meter": {"medium": "hot-water"}}
    return {
        "version": 1,
        "gateway": {"name": "gw", "time_zone": "UTC"},
        "journal": {"history": {}},
        "bills": {"building": "Mill Lane 4", "sender": "Estate office", **bills},
        "links": {
            "bus": {"driver": "modbus", "host": "127.0.0.1"},
            "lora": {"driver": "mqtt", "url": "mqtt://127.0.0.1"},
            "hand": {"driver": "memory"},
        },
        "devices": {
            name: {"link": "bus", "unit": n, **keys} for n, (name, keys) in enumerate(on_bus.items(), start=1)
        }
        | {
            "radio": {
                "link": "lora",
                "topic": "a",
                "stale_after": "3d",
                "flat": "Flat 1",
                "tags": {"water": radio},
            },
            "cellar": {"link": "hand", "flat": "Flat 1", "tags": {"hot": by_hand}},
        },
    }


def readings(day):
    """Return what is read at 02:00 of a day, from 30 November as day -32. The heat meter is new on day 19."""
    return {
        "mains/energy": 90_000.0 + 100 * day,
        "shop/energy": as_singles([2317.9468 + day])[0] * 30,
        "heat/heat": round(28.9 + day / 100 if day < 19 else (day - 18) / 100, 3),
        "heat/volume": 500.0 + day,
        "heat/serial-number": "00112233" if day < 19 else "00445566",
        "pulses/hot": 40_000.0 + 50 * day,
        "pulses/slow": 700.0 + day,
        "radio/water": None if day in {13, 14} else 100 + day / 2,
    }


@pytest.fixture(scope="module")
def past(tmp_path_factory):
    return record(tmp_path_factory.mktemp("site"), keep_days=100)


@pytest.fixture(scope="module")
def expired_past(tmp_path_factory):
    return record(tmp_path_factory.mktemp("site"), keep_days=1)


def record(folder, *, keep_days):
    (folder / "gateway.yaml").write_text(json.dumps(config()))
    compiled = compile_site(load(folder, kinds()))
    limits = HistoryLimits(keep_ns=keep_days * DAY_NS, aggregates_keep_ns=100 * DAY_NS, max_bytes=1 << 30)
    site = CompactingJournal(None, limits=limits, clock=SettableClock(wall_ns=START_NS - 33 * DAY_NS))
    points = {
        s.point.name: s.point for device in compiled.site.devices.values() for s in device.tags.values()
    }
    layouts = {name: Layout(device=p.device, scan="normal", points=[p]) for name, p in points.items()}
    for day in range(-32, 36):
        if day == 31:  # the last reading of January is a second before its end
            site.wait(START_NS + day * DAY_NS - 10**9 - site.clock.wall_ns())
            site.put(layouts["mains/energy"], [None], quality=BAD | COMM_LOST)
        site.wait(START_NS + day * DAY_NS + 2 * HOUR_NS - site.clock.wall_ns())
        for name, value in readings(day).items():
            if value is not None:
                site.put(layouts[name], [value])
        for step in range(1, 144) if day in {2, 3} else ():  # also every ten minutes, at 23:52 and 00:02
            site.wait((10 + 2 * (step == 1)) * 60 * 10**9)
            site.put(layouts["radio/water"], [readings(day + step / 144)["radio/water"]])
        if keep_days < 100:
            site.seal()
    site.journal.commit()
    if keep_days < 100:
        site.compact()
    tags = ConfiguredTags(compiled.site, compiled.journal_layouts, compiled)
    names = tags.names(
        RecordedTags(RealFileSystem(), folder).update(tags, START_NS - 33 * DAY_NS, may_create=True)
    )
    historian, epoch = site.journal.historian(), RunningEpoch(site.clock.wall_ns(), site.journal.epoch)
    historian.use_names(names)
    return SimpleNamespace(
        site=site, names=names, page=lambda query: complete_page(historian.query(query, epoch))
    )


@pytest.fixture
def routes(past, tmp_path):
    return ConsumptionRoutes(past, tmp_path, config())


def figure(routes, tag, **query):
    return routes.table(tag=tag, **(query or JANUARY))["meters"][0]["current"]


@pytest.mark.parametrize(
    ("tag", "first", "last", "amount", "times", "state"),
    [
        ("mains/energy", "01", "31", 3100, ("01T00:00", "31T23:59"), "exact"),
        ("radio/water", "01", "31", 15.5, ("01T02:00", "01T02:00"), "exact"),
        ("pulses/slow", "01", "31", 31, ("01T02:00", "01T02:00"), "exact"),
        ("pulses/slow", "05", "09", 5, ("05T02:00", "10T02:00"), "estimate"),
        ("pulses/slow", "05", "05", 1, ("05T02:00", "06T02:00"), "estimate"),
        ("radio/water", "04", "04", 0.5, ("04T00:02", "05T00:02"), "exact"),
        ("radio/water", "01", "13", 6, ("01T02:00", "13T02:00"), "estimate"),
        ("radio/water", "15", "31", 8, ("16T02:00", "01T02:00"), "estimate"),
    ],
)
@pytest.mark.parametrize("history", ["past", "expired_past"])
def test_a_boundary_has_the_nearest_reading_and_is_exact_within_the_tolerance(
    request, tmp_path, history, tag, first, last, amount, times, state
):
    routes = ConsumptionRoutes(request.getfixturevalue(history), tmp_path, config())
    row = figure(routes, tag, **{"from": f"2026-01-{first}", "to": f"2026-01-{last}"})
    assert (row["consumption"], (row["first_time"][8:16], row["last_time"][8:16]), row["state"]) == (
        amount,
        times,
        state,
    )


def test_the_reading_of_a_handover_divides_the_bill_of_a_radio_meter(routes):
    routes.add(kind="tenant", flat="Flat 1", day="2026-01-15", tenant="Newcomer")
    routes.add(kind="reading", tag=["radio/water"], day="2026-01-15", time="14:00", reading=107.25)
    rows = routes.table(tag="radio/water", tenants=True, **{"from": "2026-01-01", "to": "2026-01-31"})[
        "meters"
    ]
    assert {row["tenant"]: row["current"]["consumption"] for row in rows} == {
        "Flat 1": 7.25,
        "Newcomer": 8.25,
    }
    assert rows[1]["current"]["first_time"] == "2026-01-15T14:00:00+00:00"


def test_a_figure_with_a_ct_ratio_has_the_digits_of_the_register(routes):
    [row] = routes.csv_rows(tag="shop/energy", date="2026-01-02")
    assert (row["first_reading"], row["consumption"]) == ("69538.4", "30")


def send(routes, content, **fields):
    data = content.encode() if isinstance(content, str) else content
    return routes.change("POST", "/import", content=base64.b64encode(data).decode(), **fields)


def workbook(sheet_count=1, further_row=("Read the meters on the 1st.",)):
    book = Workbook(file := BytesIO(), {"in_memory": True, "default_date_format": "dd/mm/yyyy"})
    rows = [("meter", "day", "reading", "unit"), ("cellar/hot", date(2026, 1, 1), 12.345, "m³")]
    for sheet in [book.add_worksheet() for _ in range(sheet_count)]:
        for number, row in enumerate([*rows, ("cellar/hot", date(2026, 2, 1), 13.845, "m³")]):
            sheet.write_row(number, 0, row)
    book.add_worksheet("Further").write_row(0, 0, further_row)
    book.close()
    return file.getvalue()


@pytest.mark.parametrize(
    "content",
    [
        "meter,day,reading,unit\ncellar/hot,2026-02-01,13845,L\ncellar/hot,2026-01-01,12.345,m3\nradio/water,,,\n",
        "Meter;Date;Time;Reading;Unit\r\ncellar/hot;1.1.2026;9:00;12,345;m³\r\n"
        "cellar/hot;01.02.2026;;13,845;m³\r\n".encode("cp1252"),
        "meter\tday\treading\tunit\ncellar/hot\t2026-01-01 09:00:00\t12345\tl\n"
        "cellar/hot\t2026-02-01\t13845\tl".encode("utf-16"),
        (
            "2026\n\nmeter;day;time;reading;unit;note\ncellar/hot;01.01.26;2:30 PM;12.345,0;L;seal\n"
            "cellar/hot;01.02.26;;13.845;L;\n"
        ),
        'meter,day,reading,unit\ncellar/hot,2026-01-01,"12,345.0",L\ncellar/hot,2026-02-01,13 845,L\n',
        pytest.param(workbook, marks=pytest.mark.slow),
    ],
    ids=["plain", "german", "unicode text", "title and groups", "english groups", "workbook"],
)
def test_imported_readings_bill_a_meter_that_is_not_connected(routes, content):
    response = send(routes, content() if callable(content) else content)
    assert response.code == 200, response.body
    row = figure(routes, "cellar/hot")
    assert (row["consumption"], row["state"], len(routes.audited)) == (1.5, "exact", 1)


@pytest.mark.slow
def test_a_workbook_with_two_sheets_of_readings_adds_nothing(routes):
    assert "'Sheet2', expected all in one sheet" in json.loads(send(routes, workbook(2)).body)["detail"]
    assert routes.book.stored() == {}


@pytest.mark.slow
def test_a_further_sheet_with_numbers_but_no_header_adds_nothing(routes):
    response = send(routes, workbook(further_row=("cellar/hot", date(2026, 1, 15), 13.1)))
    assert b"found numbers without a header in 'Further'" in response.body
    assert routes.book.stored() == {}


def test_a_new_meter_may_multiply_its_first_reading(routes):
    table = "meter,day,reading,unit\ncellar/hot,2025-02-01,0,m3\ncellar/hot,2026-02-01,7,m3"
    assert send(routes, table).code == 200


def test_the_readings_of_one_day_must_rise_with_their_times(routes):
    entry = {"kind": "reading", "tag": ["cellar/hot"], "day": "2026-01-31"}
    routes.add(**entry | {"day": "2026-01-01"}, reading=100)
    routes.add(**entry, time="10:00", reading=200)
    for time, reading, code in (("11:00", 190, 409), ("09:00", 202, 409), ("09:00", 199, 200)):
        assert routes.change("POST", **entry, time=time, reading=reading).code == code


HEAD = "meter,day,reading\n"


@reaches("gateway.features.consumption.readings_file.ROWS_MAX")
@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("flat,when,value\na,b,1", "expected the columns meter, day and reading"),
        (HEAD, "found no reading"),
        ("meter,day,reading,Einheit\nradio/water,2026-01-05,102,L", "column 4: found the title 'Einheit'"),
        ("meter,day,reading,reading\nradio/water,2026-01-05,102,103", "column 3: found the title 'reading'"),
        ("meter;day;reading\nmains/energy;2026-01-05;9.04,5", "row 2: reading: found '9.04,5'"),
        (
            "meter,day,reading,unit\ncellar/hot,2026-01-01,1000,L\ncellar/hot,2026-02-01,76938,L",
            "as with an extra digit",
        ),
        (HEAD + "radio/water,2026-01-05,102\nradio/gas,2026-01-05,1", "row 3: meter: found 'radio/gas'"),
        (HEAD + "radio/water,1/5/2026,102", "row 2: day: found '1/5/2026'"),
        (HEAD + "radio/water,2026-01-05,102,1", "row 2: found more cells than titles"),
        (HEAD + "radio/water,2026-01-05,102\nradio/water,2026-01-05,102.1", "row 3: found a second reading"),
        (HEAD + "cellar/hot,2026-01-05,12.5", "row 2: unit: found nothing, expected L or m³"),
        ("meter;day;reading\nmains/energy;2026-01-05;90.400", "without a thousands separator"),
        ("meter,day,reading,unit\nradio/water,2026-01-05,102,kWh", "row 2: unit: found 'kWh'"),
        (HEAD + "radio/water,2026-01-05,102\nradio/water,2026-01-07,1030", "Row 3: the entry does not fit"),
        pytest.param(HEAD + "a,b,1\n" * (ROWS_MAX + 1), f"more than {ROWS_MAX} rows", id="long"),
    ],
)
def test_a_table_with_a_wrong_row_adds_nothing(routes, content, message):
    assert message in json.loads(send(routes, content).body)["detail"]
    assert routes.book.stored() == {}


def test_only_the_wrong_rows_that_are_shown_are_tried_on_other_days(routes, monkeypatch):
    explained, problem = [], KnownReadings.problem
    monkeypatch.setattr(KnownReadings, "problem", lambda *given: explained.append(1) or problem(*given))
    table = HEAD + "".join(f"radio/water,2026-01-{day:02},{30 - day}\n" for day in range(5, 17))
    *rows, summary = json.loads(send(routes, table).body)["detail"].splitlines()
    assert [row.partition(":")[0] for row in rows] == [f"Row {number}" for number in range(2, 7)]
    assert (summary.partition(".")[0], len(explained)) == ("Rows that do not fit: 12", 5)


def sheets(routes, **query):
    response = routes.get("/sheets", **JANUARY, **query)
    assert response.code == 200, response.body
    return json.loads(response.body.decode().replace("\u202f", " "))


def shown(line):
    meters = [(meter["number"], meter["first"]["value"], meter["last"]["value"]) for meter in line["meters"]]
    return line["medium"], line["label"], meters, line["ratio"], line["consumption"], line["previous"]


def test_a_sheet_has_the_meters_of_its_flat_as_their_displays_show_them(routes):
    routes.add(kind="tenant", flat="Flat 1", day="2025-11-01", tenant="Resident")
    routes.add(
        kind="replaced", tag=["heat/heat"], day="2026-01-20", old_reading=29.085, reading=0.005, unit="MWh"
    )
    for day, reading in (("2026-01-01", 12), ("2026-02-01", 13.5)):
        routes.add(kind="reading", tag=["cellar/hot"], day=day, reading=reading)
    bills = sheets(routes, language="de")
    assert (bills["building"], bills["sender"], bills["issued"]) == (
        "Mill Lane 4",
        "Estate office",
        "05.02.2026",
    )
    house, flat, shop = bills["sheets"]
    assert [(s["tenant"], s["is_billed"]) for s in bills["sheets"]] == [
        ("House connection", False),
        ("Resident", True),
        ("Shop", True),
    ]
    assert (flat["flat"], flat["period"], house["flat"]) == (
        "Flat 1",
        "01.01.2026 \N{EN DASH} 31.01.2026",
        "",
    )
    heat = [("00112233", "28,89 MWh", "29,085 MWh"), ("00445566", "0,005 MWh", "0,12 MWh")]
    assert [shown(line) for line in flat["lines"] + flat["totals"]] == [
        ("Wärme", "", heat, "", "310,00 kWh", "310,00 kWh"),
        ("Wasser", "", [("", "100 m³", "115,5 m³")], "", "15,500 m³", "15,500 m³"),
        ("Warmwasser", "Bath", [("", "39 950 L", "41 500 L")], "", "1,550 m³", "1,550 m³"),
        ("Warmwasser", "Kitchen", [("", "12 000 L", "13 500 L")], "", "1,500 m³", ""),
        ("Warmwasser", "", [], "", "3,050 m³", ""),
    ]
    assert [line["conversion"] for line in flat["lines"][:3]] == ["1 MWh = 1 000 kWh", "", "1 L = 0,001 m³"]
    assert flat["lines"][3]["meters"][0]["first"] == {
        "value": "12 000 L",
        "time": "01.01.2026",
        "is_by_hand": True,
    }
    assert shown(shop["lines"][0]) == (
        "Strom",
        "",
        [("0815", "2 316,947 kWh", "2 347,947 kWh")],
        "30",
        "930,00 kWh",
        "930,00 kWh",
    )


def test_a_total_has_no_figure_if_one_of_its_meters_has_none(routes):
    [flat] = sheets(routes, tag="*/hot")["sheets"]
    assert [line["consumption"] for line in flat["lines"] + flat["totals"]] == ["1.550 m³", "", ""]


def test_a_file_translates_the_words(past, tmp_path):
    assert shipped_words("en").keys() == shipped_words("de").keys() == shipped_words("fr").keys()
    (tmp_path / "it.yaml").write_text("water: Acqua\n")
    routes = ConsumptionRoutes(past, tmp_path, config(language="fr", words_file="it.yaml"))
    assert (sheets(routes)["words"]["water"], sheets(routes)["words"]["gas"]) == ("Acqua", "Gaz")
    assert sheets(routes, language="de")["words"]["water"] == "Wasser"
    for text, message in (("watr: Acqua", "the key 'watr'"), ("- Acqua", "other than keys with texts")):
        (tmp_path / "it.yaml").write_text(text)
        with pytest.raises(ConfigError, match=message):
            load(tmp_path, kinds())


def test_json_in_place_of_form_data_is_named():
    request = Request(caller=Caller(), method="POST", path="/", query='{"kind": "same", "day": "2026-01-05"}')
    with pytest.raises(ApiError, match="found JSON, expected form data"):
        request.fields(NewEntry)
