"""Text output of `gateway watch links`, `alarms` and `cluster`."""

from __future__ import annotations

import io

import msgspec
import pytest
from rich.console import Console

from gateway.cluster.cli.hooks import cluster_page
from gateway.features.alarms.cli import alarms_page
from gateway.features.alarms.payloads import AlarmList, AlarmView
from gateway.pipeline.views.source import ClusterView, DeviceStatus, MemberView, Status
from gateway.terminal.pages import PageView, links_page
from gateway.terminal.table import ASCII
from gateway.terminal.watch import watch
from tests.api.fake_source import FakeSource, plant_status
from tests.terminal.table_rig import serve_http


def draw(view: PageView, *, width: int = 100, height: int = 20) -> list[str]:
    console = Console(width=width, height=height, file=io.StringIO(), record=True, legacy_windows=False)
    console.print(view)
    return [line.rstrip() for line in console.export_text().rstrip("\n").split("\n")]


def alarm(name: str, **fields: object) -> AlarmView:
    usual = {"state": "active", "priority": "high", "active": True, "acknowledged": False, "confirmed": False}
    device, _, rest = name.partition("/")
    tag, _, condition = rest.partition(":")
    times = {"since": "2026-03-01T10:00:00Z", "changed": "2026-03-01T10:00:00Z", "sequence": 1}
    parts = {"device": device, "tag": tag, "condition": condition, "quality": "good"}
    return AlarmView(name=name, **{**usual, **times, **parts, **fields})


def with_links(*states: str) -> Status:
    status = plant_status()
    link = status.links[0]
    device = DeviceStatus(name="oven", state="demoted", reason="no response within 1 s", failures_total=7)
    links = [
        msgspec.structs.replace(
            link, name=f"line{number}", state=state, devices=(device,) if state != "up" else ()
        )
        for number, state in enumerate(states)
    ]
    return msgspec.structs.replace(status, links=tuple(links))


def test_links_that_are_down_come_first_with_their_devices() -> None:
    view = PageView()
    view.update(links_page(with_links("up", "down", "up")))
    lines = draw(view)
    assert "2 of 3 links up" in lines[0]
    assert [line.split()[0] for line in lines[3:7]] == ["line1", "oven", "line0", "line2"]
    assert "no response within 1 s" in lines[4]


def test_rows_that_do_not_fit_are_counted() -> None:
    view = PageView(glyphs=ASCII)
    view.update(links_page(with_links(*["up"] * 50)))
    lines = draw(view, height=12)
    visible = sum(line.startswith("line") for line in lines)
    assert len(lines) <= 12
    assert f"... {50 + len(plant_status().servers) - visible} more" in lines[-1]


def test_silenced_alarms_come_last() -> None:
    shelved = alarm("tank/level:high", state="shelved", priority="urgent")
    audible = alarm("oven/sp:high", value=151.25, unit="°C", text="too hot")
    view = PageView()
    view.update(alarms_page(plant_status(), AlarmList(alarms=(shelved, audible))))
    lines = draw(view)
    assert "1 alarm, 1 unacknowledged, 1 silenced" in lines[0]
    assert "oven/sp:high" in lines[3]
    assert "151.25 °C" in lines[3]
    assert "tank/level:high" in lines[4]


def test_unreachable_member_comes_first() -> None:
    members = (
        MemberView(number=1, address="10.0.0.1:8443", role="voter", is_connected=True),
        MemberView(number=2, address="10.0.0.2:8443", role="voter", is_connected=False, trouble="refused"),
    )
    cluster = ClusterView(name="hall", member=1, state="leader", leader=1, members=members)
    view = PageView()
    view.update(cluster_page(msgspec.structs.replace(plant_status(), cluster=cluster)))
    lines = draw(view)
    assert "leader: member 1, failures tolerated: 0" in lines[0]
    assert lines[3].split() == ["2", "unreachable", "voter", "10.0.0.2:8443", "refused"]
    view.update(cluster_page(plant_status()))
    assert "not in a cluster" in draw(view)[-1]


def test_page_is_marked_stale_when_the_gateway_stops_responding() -> None:
    now = [100.0]
    view = PageView(now=lambda: now[0])
    view.update(links_page(with_links("up")))
    now[0] = 112.0
    view.mark_stale("refused")
    assert draw(view)[0] == "NO RESPONSE for 12 s: refused"


def test_plain_output_repeats_a_page_only_when_it_changes() -> None:
    view = PageView()
    page = links_page(with_links("up"))
    view.update(page)
    assert any("line0" in line for line in view.plain_lines(limit=40))
    view.update(page)
    assert view.plain_lines(limit=40) == []


@pytest.mark.slow
def test_pages_of_a_gateway_without_alarms_and_cluster() -> None:
    with serve_http(FakeSource()) as url:
        for page, expected in (
            ("links", "links up"),
            ("alarms", "no alarms"),
            ("cluster", "not in a cluster"),
        ):
            console = Console(file=io.StringIO(), width=100)
            assert watch(url, page=page, console=console, for_s=0.01) == 0
            assert expected in console.file.getvalue()
