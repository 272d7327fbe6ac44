"""The kinds, totals, periods and CSV format of the table. `test_monthly_bill.py` checks its figures."""

from __future__ import annotations

import json
import struct
from itertools import pairwise
from types import SimpleNamespace

import pytest

from gateway.core.consumption import Consumption, Doubt, MeterReading
from gateway.core.history import HistoryPage
from tests.features.consumption.consumption_rig import ConsumptionRoutes

NOW_NS = 1_793_620_800 * 10**9  # 2026-11-02 12:00 UTC
COUNTER = {"at": "hr:0", "type": "uint32"}
SUM = "flat/energy-import + shop/energy-import / 1000"
DEVICES = {
    "flat": {"use": "eastron-sdm630", "description": '=HYPERLINK("x"); Müller'},
    "shop": {"use": "schneider-iem3155"},
    "cellar": {"use": "orno-we-517"},
    "plc": {
        "tags": {
            "water": COUNTER | {"unit": "l", "meter": {"medium": "water"}},
            "gas": COUNTER | {"unit": "m3", "meter": {"medium": "gas"}},
            "in": COUNTER | {"unit": "kWh"},
            "out": COUNTER | {"unit": "kWh"},
            "net": {"expr": "delta(plc/in - plc/out)", "every": "day"},
            "all": {"expr": SUM, "unit": "kWh", "meter": {"medium": "energy"}},
        }
    },
}  # fmt: skip


class SteadyHistory:
    """Every meter goes from 12345.6 to 12375.7 in each period, as float32 values."""

    site = SimpleNamespace(clock=SimpleNamespace(wall_ns=lambda: NOW_NS))
    names = None

    def page(self, query):
        first, last = struct.unpack("2f", struct.pack("2f", 12345.6, 12375.7))
        spans = list(pairwise(query.boundaries_ns))
        read = [
            Consumption(start, end, last - first, MeterReading(start, first), MeterReading(end, last), None)
            for start, end in spans
        ]
        unread = [Consumption(*span) for span in spans]
        results = {name: unread if name == "plc/all" else read for name in query.meters}
        return HistoryPage(rows=(), after="", consumption=results)


@pytest.fixture(scope="module")
def routes(tmp_path_factory):
    config = {
        "version": 1,
        "gateway": {"name": "gw", "time_zone": "Europe/Berlin"},
        "journal": {"history": {}},
        "links": {"bus": {"driver": "modbus", "host": "127.0.0.1"}},
        "devices": {name: {"link": "bus", "unit": n, **DEVICES[name]} for n, name in enumerate(DEVICES, 1)},
    }
    return ConsumptionRoutes(SteadyHistory(), tmp_path_factory.mktemp("site"), config)


def test_meters_are_sorted_into_kinds_and_converted_but_not_added_unasked(routes):
    table = routes.table()
    assert [(row["kind"], row["tag"], row["current"]["consumption"]) for row in table["meters"]] == [
        ("energy-import-kWh", "flat/energy-import", 30.1),
        ("energy-import-kWh", "shop/energy-import", 0.0301),
        ("energy-import-kWh", "plc/all", None),
        ("energy-export-kWh", "flat/energy-export", 30.1),
        ("energy-both-kWh", "cellar/energy-total", 30.1),
        ("water-import-m3", "plc/water", 0.0301),
        ("gas-import-m3", "plc/gas", 30.1),
        ("counter-kWh", "plc/in", 30.1),
        ("counter-kWh", "plc/out", 30.1),
    ]
    assert table["totals"] == []
    assert len(routes.table(details=True)["meters"]) == len(table["meters"]) + 13


def test_import_and_export_have_separate_totals(routes):
    totals = routes.table(total=["flat/*", "shop/*"])["totals"]
    assert [(row["kind"], row["current"]["consumption"]) for row in totals] == [
        ("energy-import-kWh", 30.1301),
        ("energy-export-kWh", 30.1),
    ]


@pytest.mark.parametrize(
    ("selected", "amount", "reason"),
    [
        (["flat/energy-import", "flat/energy-import-l2"], None, "count the same flow"),
        (["flat/energy-import-l1", "flat/energy-import-l2"], 60.2, ""),
        (["plc/all", "shop/energy-import"], None, "count the same flow"),
        (["plc/in", "plc/out"], None, "may be import and export"),
        (["plc/all", "flat/energy-import-l1"], None, "count the same flow"),
    ],
)
def test_no_flow_counts_twice(routes, selected, amount, reason):
    [total] = routes.table(total=selected, steps=True)["totals"]
    for figure in (total["current"], total["previous"], *total["steps"]):
        assert figure["consumption"] == amount
        assert reason in figure["reason"]


@pytest.mark.parametrize(
    ("query", "date", "steps", "begun", "next_date"),
    [
        ({}, "2026-11", 30, 2, None),
        ({"date": "previous"}, "2026-10", 31, 31, "2026-11"),
        ({"period": "day", "date": "2026-10-25"}, "2026-10-25", 25, 25, "2026-10-26"),
        ({"period": "day", "date": "2026-03-29"}, "2026-03-29", 23, 23, "2026-03-30"),
        ({"period": "year", "date": "2026-03-29"}, "2026", 12, 11, None),
    ],
)
def test_periods_are_local(routes, query, date, steps, begun, next_date):
    table = routes.table(**query, steps=True)
    assert (table["date"], len(table["steps"]), table["next_date"]) == (date, steps, next_date)
    assert len(table["meters"][0]["steps"]) == begun


@pytest.mark.parametrize(
    ("field", "text"),
    [
        *(("date", text) for text in ("2026-13", "0001", "9999", "2026-12", "soon")),
        ("total", "flat/power"),
        ("tag", "*"),
        ("kind", "oil"),
        ("period", "week"),
    ],
)
def test_a_wrong_parameter_is_named(routes, field, text):
    response = routes.get(**{field: text})
    assert response.code in {400, 404}
    assert json.loads(response.body)["field"] == field


def test_the_csv_file_is_safe_for_spreadsheets(routes):
    response = routes.get("/table.csv", date="2026-10", tag="flat/energy-import", decimal="comma")
    assert dict(response.headers)["Content-Disposition"] == 'attachment; filename="consumption-2026-10.csv"'
    header, line, end = response.body.decode().split("\r\n")
    assert header.startswith("\ufeffmeter;description;")
    assert not end
    assert line == (
        'flat/energy-import;"\'=HYPERLINK(""x""); Müller";Energy;2026-10-01 00:00:00;2026-11-01 00:00:00;'
        "12345,6;2026-10-01 00:00:00;12375,7;2026-11-01 00:00:00;30,1;kWh;exact;;Europe/Berlin;30,1;exact"
    )


@pytest.mark.parametrize("date", ["2026", "2026-10", "2026-10-24"])
def test_the_date_gives_the_length_of_the_period(routes, date):
    assert routes.table(date=date)["date"] == date
    assert routes.table(date=date, period="year")["date"] == "2026"


@pytest.mark.parametrize(
    ("readings", "text"),
    [
        ((12345.6, 12375.7, 0.0, 20.2), "50.3"),
        ((412.123, 412.456, 0.0, 0.007), "0.34"),
        ((123456.7, 123460.1, 100000.0, 100000.2), "3.6"),
        ((0.5, 0.5005, 0.0, 0.0002), "0.0007"),
    ],
)
def test_the_csv_file_rounds_a_sum_of_steps_to_the_digits_of_the_register(
    routes, monkeypatch, readings, text
):
    """A float32 meter is replaced between its second and third reading."""
    first, old, new, last = struct.unpack("4f", struct.pack("4f", *readings))

    def page(_history, query):
        periods = [
            Consumption(
                start,
                end,
                old - first + last - new,
                MeterReading(start, first),
                MeterReading(end, last),
                Doubt.JUMP,
            )
            for start, end in pairwise(query.boundaries_ns)
        ]
        return HistoryPage(rows=(), after="", consumption=dict.fromkeys(query.meters, periods))

    monkeypatch.setattr(SteadyHistory, "page", page)
    [row] = routes.csv_rows(date="2026-10", tag="flat/energy-import")
    assert (row["consumption"], row["state"]) == (text, "estimate")
