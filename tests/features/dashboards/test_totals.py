"""Bar charts, the dashboard of a device and `decimals`, on a whole gateway in virtual time."""

import asyncio
import json
import struct
from datetime import datetime
from urllib.parse import urlencode

import pytest

from gateway.api.management.router import Router
from gateway.api.management.tag_diagnosis import TagDiagnoses
from gateway.api.management.tags.catalogue import catalogue
from gateway.api.ports import Configuration
from gateway.api.request import Caller, Request
from gateway.core.role import Role
from gateway.features.dashboards.api import routes
from gateway.features.dashboards.units import total_unit
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.network import HOST
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

TAGS = {
    "energy": {"at": "hr:0", "type": "uint16", "unit": "kWh", "invalid": [9999]},
    "power": {"at": "hr:1", "type": "uint16", "unit": "kW", "scale": 0.1, "invalid": [9999]},
    "on": {"at": "hr:2", "type": "bool", "bit": 0},
}
PARTIAL = "uncertain/partial"


class Meter(asyncio.Protocol):
    def __init__(self, site):
        self.site = site

    def connection_made(self, transport):
        self.transport = transport
        self.site.connections += 1

    def data_received(self, data):
        values = struct.pack(">3H", self.site.energy, self.site.power, 1)[2 * data[9] :][: 2 * data[11]]
        self.transport.write(data[:4] + bytes([0, 3 + len(values), data[6], 3, len(values)]) + values)


class TotalsMachine(Machine):
    energy, power, connections = 1000, 20, 0
    scan = "1h"
    retention = (("keep", "30d"), ("compact", False))

    async def use(self, tags=TAGS, *, name="meter", match="*/*", **devices):
        devices[name] = {"host": "127.0.0.1:5020", "unit": 1, "uid": "meter", "tags": tags}
        config = {
            "version": 1,
            "gateway": {"name": "gw", "time_zone": "Europe/Berlin"},
            "scan": {"normal": self.scan},
            "journal": {"history": dict(self.retention, match=[match])},
            "devices": devices,
        }
        self.configure(json.dumps(config))
        assert not await (self.reload() if self.is_running else self.start())
        await asyncio.sleep(12)

    async def skip_to(self, time):
        await self.skip(datetime.fromisoformat(time).timestamp() - self.clock.wall_ns() / 1e9)

    async def skip(self, seconds):
        """Let time pass cheaply: the gateway runs only briefly, once in each hour."""
        while self.is_running and seconds > 2:
            step = min(seconds, 3600)
            self.pause()
            await asyncio.sleep(step - 2)
            self.resume()
            await asyncio.sleep(2)
            seconds -= step
        await asyncio.sleep(seconds)

    async def count(self, *readings):
        for self.energy in readings:
            await self.skip(7200)

    async def api(self, method, path, **query):
        caller = Caller(name="otto", role=Role.OPERATOR)
        request = Request(caller=caller, method=method, path=path, query=urlencode(query), body=b"")
        ports = self.gateway._ports
        response = await self.call(
            lambda: Router([*routes(ports), TagDiagnoses(ports).route()]).respond(request)
        )
        return response.code, json.loads(response.body)

    async def bars(self, tag="meter/energy", **query):
        code, totals = await self.api("GET", "/dashboard-totals", tag=tag, **query)
        assert code == 200, totals
        return [(bar["value"], bar["quality"]) for bar in totals["bars"]]


def play(folder, story, start="2026-05-01T12:00+02:00"):
    async def main():
        site = TotalsMachine(
            1, folder, true_start_ns=int(datetime.fromisoformat(start).timestamp()) * 10**9 + 10**8
        )
        await asyncio.get_running_loop().create_server(lambda: Meter(site), HOST, 5020)
        await site.use()
        try:
            await story(site)
        finally:
            await site.stop()

    run(main())


def test_resets_bad_values_and_outages_never_give_a_good_bar(tmp_path):
    async def story(site):
        days = {1: [1005], 2: [1015], 3: [1020, 3, 4], 4: [], 5: [6, 9999], 7: [30], 8: [37], 9: [38]}
        for day, readings in days.items():
            await site.skip_to(f"2026-05-0{day}T13:00:30+02:00")
            await site.count(*readings)
        await site.stop()
        await site.skip_to("2026-05-11T13:00+02:00")
        site.energy = 58
        await site.use()
        assert await site.bars(count=12) == [
            (None, "bad"),  # before the first start
            (5, PARTIAL),
            (10, "good"),
            (9, PARTIAL),  # a reset
            (0, "good"),
            (2, PARTIAL),
            (None, "bad"),  # invalid all day
            (24, PARTIAL),
            (7, "good"),
            (1, PARTIAL),
            (None, "bad"),  # not running
            (20, PARTIAL),
        ]
        assert await site.bars(every="month", count=2) == [(None, "bad"), (78, PARTIAL)]
        assert await site.bars(count=4) == (await site.bars(count=12))[-4:]

    play(tmp_path, story)


@pytest.mark.parametrize(("month", "day", "extra"), [("03", 29, -1), ("10", 25, 1)])
def test_days_and_shifts_follow_daylight_saving(tmp_path, month, day, extra):
    async def story(site):
        async def hours(**query):
            return (await site.bars("meter/on", function="hours", **query))[:-1]

        await site.skip_to(f"2026-{month}-{day + 1}T01:00:30+00:00")
        assert await hours(count=3) == [(24, "good"), (24 + extra, "good")]
        shifts = await hours(every="8h", day_start="06:30", count=5)
        assert shifts == [(length, "good") for length in (8, 8 + extra, 8, 8)]
        assert await hours(every="1h", count=40) == [(1, "good")] * 39
        _, energy = await site.api("GET", "/dashboard-totals", tag="meter/power", function="total", count=2)
        first, current = energy["bars"]
        assert (energy["unit"], first["value"], current["quality"]) == ("kWh", 2 * (24 + extra), "good")
        assert first["from"].startswith(f"2026-{month}-{day}T00:00:00+")

    play(tmp_path, story, f"2026-{month}-{day - 2}T12:00+00:00")


def test_bars_follow_a_rename_and_never_mix_units(tmp_path):
    async def story(site):
        await site.count(1005)
        await site.use(TAGS | {"energy": TAGS["energy"] | {"unit": "Wh", "scale": 1000}}, name="main")
        await site.count(1006)
        assert (await site.bars("main/energy"))[-1] == (6000, PARTIAL)
        await site.use(TAGS | {"energy": TAGS["energy"] | {"unit": "m³"}})
        await site.count(1008)
        assert (await site.bars())[-1] == (2, PARTIAL)

    play(tmp_path, story)


@pytest.mark.diagonal
@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("correction", [{"scale": 10}, {"unit": "MWh"}])
def test_a_corrected_counter_gives_no_false_total(tmp_path, correction, restarts):
    async def story(site):
        await site.count(1005)
        if restarts:
            await site.stop()
        await site.use(TAGS | {"energy": TAGS["energy"] | correction})
        await site.count(1005, 1006)
        await site.stop()
        await site.use(TAGS | {"energy": TAGS["energy"] | correction})
        bars = await site.bars(every="1h", count=5)
        assert [bar for bar in bars if bar[0]] == [(correction.get("scale", 1), "good")]

    play(tmp_path, story, "2026-05-01T12:30+02:00")


def test_a_corrected_input_gives_no_false_total_of_a_calculated_counter(tmp_path):
    async def story(site):
        tags = TAGS | {"twice": {"expr": "2 * energy", "unit": "kWh"}}
        await site.use(tags)
        await site.count(1000)
        await site.use(tags | {"energy": TAGS["energy"] | {"scale": 10}})
        await site.count(1000, 1001)
        assert [bar for bar in await site.bars("meter/twice", every="1h", count=5) if bar[0]] == [
            (20, "good")
        ]

    play(tmp_path, story, "2026-05-01T12:30+02:00")


def test_a_correction_during_an_outage_affects_the_period_of_the_next_reading(tmp_path):
    async def story(site):
        await site.count(9999)
        await site.use(TAGS | {"energy": TAGS["energy"] | {"scale": 10}})
        await site.count(9999, 1000, 1001)
        assert [bar for bar in await site.bars(every="1h", count=5) if bar[0]] == [(10, "good")]

    play(tmp_path, story, "2026-05-01T12:30+02:00")


def test_a_new_monthly_tag_shows_the_date_of_its_first_result(tmp_path):
    async def story(site):
        await site.use(TAGS | {"monthly": {"expr": "delta(energy)", "every": "month"}})
        await site.count(9999)
        _, diagnosis = await site.api("GET", "/diagnosis/meter/monthly")
        assert "on 2026-06-01 at 00:00:00 CEST" in diagnosis["advice"][-1]

    play(tmp_path, story, "2026-05-01T12:30+02:00")


def test_the_last_good_value_outlasts_reloads_but_not_its_unit(tmp_path):
    async def story(site):
        await site.count(9999)
        for change, expected in [
            ({"power": TAGS["power"] | {"scale": 0.5}}, 1000),
            ({"added": TAGS["power"]}, 1000),
            ({"added": TAGS["power"], "energy": TAGS["energy"] | {"unit": "MWh"}}, None),
        ]:
            await site.use(TAGS | change)
            _, diagnosis = await site.api("GET", "/diagnosis/meter/energy")
            assert (diagnosis["last_good"] or {}).get("value") == expected

    play(tmp_path, story)


def test_expired_values_give_no_false_total(tmp_path, monkeypatch):
    async def story(site):
        for site.energy in range(1001, 1030):
            await site.skip(3600)
        bars = (await site.bars(every="6h", count=5))[:-1]
        assert (bars[0], bars[-1]) == ((None, "bad"), (6, "good"))
        assert {value for value, quality in bars if quality == "good"} == {6}

    monkeypatch.setattr(TotalsMachine, "retention", {"keep": "14h", "compact": False})
    play(tmp_path, story, "2026-05-01T12:30+02:00")


def test_totals_that_cannot_be_known_are_rejected(tmp_path):
    async def story(site):
        await site.use(match="meter/power")
        for query, code, text in [
            ({"tag": "meter/energy"}, 409, "does not include meter/energy"),
            ({"tag": "meter/gone"}, 404, "unknown tag"),
            ({"function": "hours"}, 400, "expected total or delta"),
            ({"count": 63}, 400, "62"),
            ({"day_start": "24:00"}, 400, "day_start"),
        ]:
            status, problem = await site.api("GET", "/dashboard-totals", **{"tag": "meter/power"} | query)
            assert (status, text in problem["detail"]) == (code, True), problem

    play(tmp_path, story)


def test_the_sum_of_a_rate_has_the_right_unit():
    units = {"kW": ("kWh", 1), "l/min": ("l", 60), "m³/h": ("m³", 1), "kg/s": ("kg", 3600), "K": ("K·h", 1)}
    assert {unit: total_unit("total", unit) for unit in units} == units


def test_a_device_gets_one_dashboard_of_its_main_tags(tmp_path):
    async def story(site):
        voltages = {f"u{number}": {"at": "hr:1", "type": "uint16", "unit": "V"} for number in range(70)}
        absent = {"at": "hr:2", "type": "uint16", "unit": "Hz", "invalid": [1]}
        await site.use({"absent": absent} | voltages | TAGS)
        code, dashboard = await site.api("POST", "/device-dashboards/meter")
        widgets = [(widget["kind"], *widget.get("tags", ())) for widget in dashboard["widgets"]]
        assert code == 201
        assert widgets[:3] == [("value", "meter/power"), ("value", "meter/energy"), ("state", "meter/on")]
        assert widgets[6:8] == [("trend", "meter/power"), ("bars", "meter/energy")]
        assert ("value", "meter/absent") not in widgets
        assert await site.api("POST", "/device-dashboards/meter") == (200, dashboard)
        assert (await site.api("POST", "/device-dashboards/other"))[0] == 404
        await site.use(name="m" * 64, match="*/power")
        code, unrecorded = await site.api("POST", f"/device-dashboards/{'m' * 64}")
        assert (code, "bars" in str(unrecorded)) == (201, False)

    play(tmp_path, story)


def test_a_generated_dashboard_has_whole_sets_of_phases_and_a_new_total(tmp_path):
    async def story(site):
        units = ("V", "A", "W", "VA", "var")
        phases = {
            f"{unit}-l{phase}": {"at": "hr:1", "type": "uint16", "unit": unit}
            for unit in units
            for phase in "123"
        }
        monthly = {"expr": "delta(energy)", "every": "month", "unit": "kWh"}
        await site.use(TAGS | phases | {"monthly": monthly})
        widgets = (await site.api("POST", "/device-dashboards/meter"))[1]["widgets"]
        tiles = [widget["tags"][0] for widget in widgets if widget["kind"] == "value"]
        assert "meter/monthly" in tiles
        for tags in (tiles, *(widget["tags"] for widget in widgets if widget["kind"] == "trend")):
            assert {sum(f"/{unit}-l" in tag for tag in tags) for unit in units} <= {0, 3}
        assert "meter/V-l3" in tiles

    play(tmp_path, story)


def test_changing_decimals_restarts_and_rounds_nothing(tmp_path):
    async def story(site):
        async def use(**keys):
            peak = {"expr": "max(meter/power)", "every": "1h"} | keys
            half = {"expr": "meter/power / 2"} | keys
            await site.use(
                {name: tag | keys for name, tag in TAGS.items()}, sums={"tags": {"peak": peak, "half": half}}
            )

        site.power, site.scan = 77, "5s"
        await use()
        site.power, connections = 23, site.connections
        await asyncio.sleep(12)
        await use(decimals=0)
        ports = site.gateway._ports
        assert (site.connections, ports.read("meter", "power").value) == (connections, 2.3)
        compiled = ports.host(Configuration).compiled()
        groups = catalogue(1, compiled.site, compiled.shown, compiled.writables).groups
        rounded = {tag.name for group in groups for tag in group.tags if tag.shown_decimals == 0}
        assert rounded == {"power", "peak", "half"}
        await asyncio.sleep(120)
        assert ports.read("sums", "peak").value == 7.7

    play(tmp_path, story, "2026-05-01T12:58+02:00")


def test_no_bar_chart_is_saved_while_an_update_can_roll_back(rig, monkeypatch, tmp_path):
    dashboard = {"name": "Energy", "widgets": [{"kind": "bars", "tags": ["meter/energy"]}]}
    monkeypatch.setenv("EDGE_GATEWAY_FORMATS", "log=2")
    monkeypatch.setattr("gateway.disk.written_formats.INSTALLED_UPDATES", tmp_path)
    (tmp_path / "formats.env").touch()
    assert rig.request("POST /dashboards", dashboard)[0] == 409
    [widget] = rig.create("Values", {"kind": "value", "tags": ["meter/energy"]})["widgets"]
    assert set(widget) == {"kind", "tags", "width", "height"}
    (tmp_path / "formats.env").unlink()
    assert rig.request("POST /dashboards", dashboard)[0] == 201
