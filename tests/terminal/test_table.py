"""Text output of the live table at fixed terminal sizes."""

from __future__ import annotations

import asyncio
import io
import itertools

import msgspec
import pytest
from rich.console import Console

from gateway.core.formatting import count, duration, rate, size
from gateway.core.health.attention import Attention
from gateway.features.alarms.payloads import AlarmCounts
from gateway.pipeline.bridges.status import BridgeStatus
from gateway.pipeline.views.interventions import InterventionView
from gateway.pipeline.views.source import (
    ClusterView,
    DeviceStatus,
    Health,
    LinkStatus,
    MemberView,
    ServerStatus,
    UplinkStatus,
)
from gateway.terminal.table import ASCII, TableView, glyphs_for
from tests.api.fake_source import plant_points, plant_status, point
from tests.runtime.virtual_site import PLANT_PORT, VirtualSite
from tests.support.virtual_time import run
from tests.terminal.table_rig import draw, feed, populated_view

SECOND_NS = 1_000_000_000


def lines_of(text: str) -> list[str]:
    return [line.rstrip() for line in text.rstrip("\n").split("\n")]


PICTURE_80_BY_26 = """\
 demo  plant · up 42 s · 17 tags 14 good 1 uncertain 2 faulty

 tag               value       unit  quality         age
 boiler/burner          45.1   %     good          0.2 s
 boiler/water_temp      65.2   °C    good          0.2 s
 boiler/pressure         1.582 bar   good          0.2 s
 boiler/state        heating         good          0.2 s
 boiler/flame        on              good          0.2 s
 boiler/setpoint        65.0   °C    good          0.2 s
 boiler/low_water    off             good          0.2 s
 tank/level             55.57  %     good          0.2 s
 tank/inflow             —     m3/h  comm-lost      14 s
 tank/outflow           24.36  m3/h  out-of-range  0.2 s
 tank/hours           4711     h     good          8.0 s
 meter/u1              230.87  V     good          0.2 s
 meter/i1                8.123 A     good          0.2 s
 meter/cos_phi           0.943       good          0.2 s
 meter/energy        18342.3   kWh   good          7.1 s
 meter/serial        EM340-07        good          7.1 s
 meter/frequency         —     Hz    not-yet-read      —

 link    ● plc up 127.0.0.1:15020  14 requests/s  66 points/s  2 timeouts  tank…
 uplink  ● local up 127.0.0.1:18830  82 messages/s  backlog 3  in flight 3/20
 journal ● ok 1.2 MB of 500.0 MB  epoch 3  committed 409
 notice  tank: ir:1..2 answers illegal data address"""


def test_full_table_matches_the_snapshot() -> None:
    view = populated_view(status=plant_status(attention=Attention(total_tags=17, faulty_tags=2)))
    assert lines_of(draw(view, height=26)) == PICTURE_80_BY_26.split("\n")


SIZES = list(itertools.product([20, 40, 80, 120, 200], [5, 10, 24, 40]))


@pytest.mark.diagonal
@pytest.mark.slow
@pytest.mark.parametrize(("width", "height"), SIZES)
@pytest.mark.parametrize("copies", [0, 1, 20])
def test_table_fits_any_terminal(width: int, height: int, copies: int) -> None:
    points = [
        msgspec.structs.replace(original, name=f"{original.name}{copy}")
        for copy in range(copies)
        for original in plant_points()
    ]
    view = populated_view(points)
    for event in range(5):
        view.add_event(f"event {event} " + "x" * 200)
    lines = lines_of(draw(view, width=width, height=height))
    assert max(len(line) for line in lines) <= width
    if height >= 10:  # a smaller screen just crops the table
        assert len(lines) <= height


def test_rows_that_do_not_fit_are_counted_and_those_not_good_are_shown() -> None:
    text = draw(populated_view(), height=18)
    assert "… 8 more, all good" in text
    for name in ("tank/inflow", "tank/outflow", "meter/frequency"):
        assert name in text
    points = [point(f"dead/{index}", None, quality="bad/comm-lost") for index in range(50)]
    assert "of them not good" in draw(populated_view(points), height=24)


def test_wide_terminal_uses_two_columns_before_hiding_rows() -> None:
    points = [point(f"pump-{index:02}/speed", float(index), unit="rpm") for index in range(28)]
    text = draw(populated_view(points), width=120, height=24)
    assert "more" not in text
    assert "pump-00/speed" in lines_of(text)[3]
    assert any("pump-27/speed" in line and "pump-1" in line for line in lines_of(text))


def test_changed_values_are_marked_briefly_even_without_colour() -> None:
    view = populated_view(
        [point("a/x", 1.5), point("a/y", True), point("a/z", 3, text="on hold"), point("a/s", 7)]
    )
    assert not set("▲▼◆") & set(draw(view))
    after = [point("a/x", 1.4), point("a/y", False), point("a/z", 4, text="go"), point("a/s", 7)]
    feed(view, after, now_ns=SECOND_NS)
    rows = {line.split()[0]: line for line in lines_of(draw(view)) if " a/" in line}
    assert "▼ 1.4" in rows["a/x"]
    assert "◆ off" in rows["a/y"]
    assert "◆ go" in rows["a/z"]
    assert not set("▲▼◆") & set(rows["a/s"])
    feed(view, after, now_ns=2 * SECOND_NS)
    assert not set("▲▼◆") & set(draw(view))


def test_bad_value_is_a_red_dash_with_its_reason_and_never_the_old_value() -> None:
    view = populated_view([point("a/x", 77.7)])
    feed(view, [point("a/x", 77.7, quality="bad/comm-lost")], now_ns=SECOND_NS)
    text = draw(view)
    assert "77.7" not in text
    assert "comm-lost" in text
    coloured = draw(view, has_colour=True)
    assert "\x1b[31mcomm-lost" in coloured
    assert "\x1b[31m—" in coloured


def test_decimal_places_are_stable_and_hide_float32_noise() -> None:
    view = populated_view(
        [point("a/x", 1.5820000171661377), point("a/y", 230.8699951171875), point("a/z", 65.0)]
    )
    feed(view, [point("a/x", 1.5), point("a/y", 231.0), point("a/z", 65.25)], now_ns=SECOND_NS)
    text = draw(view)
    assert "1.500" in text
    assert "231.00" in text
    assert "65.25" in text


def test_decimal_points_are_aligned() -> None:
    lines = [line for line in lines_of(draw(populated_view(), height=40)) if "/" in line and " good " in line]
    columns = {line.index(".", 18) for line in lines if line[18:30].count(".") == 1}
    assert len(columns) == 1


def test_values_are_marked_stale_when_the_gateway_stops_responding() -> None:
    view = populated_view()
    view.mark_stale("http://127.0.0.1:8080/v1/points: Connection refused", now_ns=30 * SECOND_NS)
    text = draw(view, height=26)
    assert "NO RESPONSE for 30 s" in text
    assert " good " not in text.split("\n", 1)[1]
    assert "no response" in text
    assert "30 s" in next(line for line in text.split("\n") if "boiler/burner" in line)


def test_links_that_are_down_come_first_when_space_is_short() -> None:
    links = tuple(
        LinkStatus(name=f"plc{index}", driver="modbus", peer=f"10.0.0.{index}:502", state="up")
        for index in range(30)
    )
    links += (
        LinkStatus(
            name="dead",
            driver="modbus",
            peer="10.0.0.99:502",
            state="down",
            reason="connection refused",
            devices=(DeviceStatus(name="p1", state="demoted", reason="no response 3 times"),),
        ),
    )
    text = draw(populated_view(status=plant_status(links=links)), width=100)
    assert "dead down 10.0.0.99:502  connection refused" in text
    assert "p1 demoted no response 3 times" in text
    assert "more links and uplinks" in text


def test_uplink_that_is_down_shows_its_backlog_and_its_age() -> None:
    uplink = UplinkStatus(
        name="cloud",
        kind="mqtt",
        peer="broker:8883",
        state="connecting",
        reason="host unreachable",
        backlog=12_345,
        backlog_age_s=7300.0,
        quarantined_total=2,
    )
    text = draw(populated_view(status=plant_status(uplinks=(uplink,))), width=120)
    assert "cloud connecting broker:8883  host unreachable  backlog 12.3 k for 2.0 h  2 quarantined" in text


def test_server_shows_its_clients_or_why_it_is_down() -> None:
    up = ServerStatus(
        name="hmi", driver="modbus", address="0.0.0.0:502", state="up", points=12, connections=3,
        connections_limit=64, requests_total=7, exceptions_total={"2": 4, "11": 1}, refused_total=2,
    )  # fmt: skip
    down = ServerStatus(
        name="bus", driver="modbus", address="/dev/ttyS9", state="down", reason="no such port"
    )
    text = draw(populated_view(status=plant_status(servers=(up, down))), width=120)
    expected = (
        "hmi up 0.0.0.0:502  clients 3/64  12 tags  7 requests  5 rejected requests  2 rejected clients"
    )
    assert expected in text
    assert "bus down /dev/ttyS9  no such port  0 tags  0 requests" in text


def test_bridge_shows_which_target_is_failing() -> None:
    healthy = BridgeStatus(
        name="a/x → b/x", targets=1, states={"sent": 1}, commands_total={"sent": 3, "verified": 2}
    )
    failing = BridgeStatus(
        name="a-*/x → c-*/x", targets=2, states={"sent": 1, "waiting": 1}, trouble="c-2/x: no response"
    )
    text = draw(populated_view(status=plant_status(bridges=(healthy, failing))), width=120)
    assert "a/x → b/x up 1 target  5 written" in text
    assert "a-*/x → c-*/x down 2 targets  c-2/x: no response  0 written" in text


def test_cluster_shows_its_leader_and_failure_tolerance() -> None:
    member = MemberView(number=1, address="10.0.0.1:7400", role="voter", is_connected=True)
    away = msgspec.structs.replace(member, number=2, is_connected=False)
    healthy = ClusterView(
        name="north",
        member=1,
        state="leader",
        leader=1,
        keys=1200,
        survives=1,
        members=(member, away, member),
    )
    text = draw(populated_view(status=plant_status(cluster=healthy)), width=120)
    assert "north up 2 of 3 members reachable  member 1 leader  1200 keys" in text
    assert "no failure tolerated" not in text
    lost = msgspec.structs.replace(healthy, leader=None, state="trial", survives=0)
    text = draw(populated_view(status=plant_status(cluster=lost)), width=120)
    assert "north down 2 of 3 members reachable  no leader  no failure tolerated" in text


def test_operator_interventions_are_shown() -> None:
    interventions = tuple(
        InterventionView(
            tag=f"boiler/{tag}", kind="substituted", value=81.5, by="anna", why="probe is out", since="12:00"
        )
        for tag in ("level", "temp")
    )
    view = populated_view(status=msgspec.structs.replace(plant_status(), interventions=interventions))
    text = draw(view, width=130)
    assert " held    boiler/temp substituted as 81.5 by anna since 12:00: probe is out  and 1 more" in text
    expected = "  override: boiler/level substituted as 81.5 by anna since 12:00: probe is out"
    assert expected in view.plain_lines(limit=3)
    assert expected not in view.plain_lines(limit=3)
    assert " held " not in draw(populated_view())


def test_unacknowledged_alarms_are_counted() -> None:
    for counts in ({"active": 2, "unacknowledged": 1}, AlarmCounts(active=2, unacknowledged=1)):
        view = populated_view(status=msgspec.structs.replace(plant_status(), services={"alarms": counts}))
        assert " alarms  2 active, 1 unacknowledged: gateway alarms" in draw(view)
    quiet = populated_view(status=msgspec.structs.replace(plant_status(), services={"alarms": {"active": 0}}))
    assert " alarms " not in draw(quiet)


def test_events_with_a_key_replace_each_other() -> None:
    view = populated_view()
    view.add_event("first")
    view.add_event("writing", key="w")
    view.add_event("verified", key="w")
    text = draw(view)
    assert "writing" not in text
    assert "first" in text
    assert "verified" in text


def test_plain_lines_show_each_change_once() -> None:
    view = populated_view(
        [point("a/x", 1.5, unit="bar", changed=1), point("a/y", None, quality="bad/comm-lost", changed=1)]
    )
    view.add_event("hello")
    first = view.plain_lines(limit=10)
    assert first[0].endswith("14/17 tags good, plc up, local up backlog 3")
    assert first[1:] == ["  a/x 1.5 bar good", "  a/y — bad/comm-lost", "  hello"]
    assert len(view.plain_lines(limit=10)) == 1
    feed(view, [point(f"b/{index}", 1, changed=2) for index in range(5)], now_ns=SECOND_NS)
    assert view.plain_lines(limit=2)[-1] == "  … 3 more changed"


def test_plain_lines_show_once_why_a_link_is_down() -> None:
    link = LinkStatus(name="plc", driver="modbus", peer="a:502", state="down", reason="connection refused")
    view = populated_view([], plant_status(links=(link,)))
    assert view.plain_lines(limit=10)[1:] == ["  plc: connection refused"]
    assert len(view.plain_lines(limit=10)) == 1


def test_table_shows_waiting_before_the_first_response() -> None:
    assert "waiting" in draw(TableView())


def test_empty_point_list_is_reported() -> None:
    assert "no tags are configured" in draw(populated_view([]))


def test_terminal_without_unicode_gets_ascii_glyphs() -> None:
    console = Console(file=io.TextIOWrapper(io.BytesIO(), encoding="ascii"))
    assert glyphs_for(console) is ASCII
    view = TableView(glyphs=ASCII)
    feed(view, [point("a/x", None, unit="°C", quality="bad/comm-lost")], now_ns=0)
    assert draw(view).isascii()


@pytest.mark.parametrize(
    ("function", "argument", "text"),
    [
        (duration, 0.04, "0.0 s"),
        (duration, 59.4, "59 s"),
        (duration, 3600.0, "60 min"),
        (duration, 86_400.0, "24.0 h"),
        (duration, 864_000.0, "10 d"),
        (rate, 0.44, "0.4"),
        (rate, 12.4, "12"),
        (count, 9999, "9999"),
        (count, 12_345, "12.3 k"),
        (count, 4_500_000, "4.5 M"),
        (size, 0, "0 B"),
        (size, 1_250_000, "1.2 MB"),
        (size, 5 * 10**12, "5.0 TB"),
    ],
)
def test_human_readable_numbers(function, argument, text) -> None:  # type: ignore[no-untyped-def]  # parametrized
    assert function(argument) == text


def test_descriptions_are_shown_if_they_fit() -> None:
    points = [msgspec.structs.replace(plant_points()[0], description="Opening of the burner's valve")]
    assert "Opening of the burner's valve" in draw(populated_view(points), width=100)
    assert "Opening" not in draw(populated_view(points), width=60)


@pytest.mark.parametrize(("width", "height"), [(80, 24), (40, 16)])
def test_the_banner_is_shown_in_full_and_the_table_still_fits(width, height):
    view = populated_view()
    view.banner = f"http://127.0.0.1:8443/display#{'x' * 60}"
    lines = lines_of(draw(view, width=width, height=height))
    assert view.banner in "".join(lines)
    assert len(lines) <= height


def test_a_warning_is_not_hidden_because_of_its_wording():
    status = plant_status()
    warning = f"link {status.links[0].name} is downloading firmware"
    status = msgspec.structs.replace(status, health=Health(ok=True, warnings=(warning,)))
    assert warning in draw(populated_view(status=status), height=50)


@pytest.mark.slow
@pytest.mark.parametrize("row", ["plc down", "d2 degraded"])
def test_a_failure_in_the_row_of_a_link_is_not_repeated_as_a_warning(tmp_path, row):
    async def main():
        site = VirtualSite(tmp_path)
        respond = site.plant.respond
        site.plant.respond = lambda unit, pdu: b"\x83\x02" if unit == 2 else respond(unit, pdu)
        if row == "plc down":
            del site.networks[PLANT_PORT]
        async with site.running() as gateway:
            await asyncio.sleep(10)
            return gateway.status.status()

    status = run(main())
    (warning,) = status.health.warnings
    screen = draw(populated_view(status=status), width=400, height=50)
    assert row in screen
    assert warning not in screen


def test_an_address_that_fits_on_a_line_is_not_split():
    view, address = populated_view(), f"http://127.0.0.1:18443/display#{'x-' * 23}x"
    view.banner = f"open in a browser: {address}"
    assert address in [line.strip() for line in lines_of(draw(view, width=80, height=24))]
