"""Creating and changing dashboards and trend views: conflicts, bad input, limits and the audit log."""

from __future__ import annotations

import errno
import json
from urllib.parse import quote

import pytest

from gateway.core.identity import Identities, Uids
from gateway.features.dashboards.api import DASHBOARDS_MAX, VIEWS_MAX
from gateway.features.dashboards.model import ALARM_LISTS_MAX, BARS_MAX, NAME_MAX, WIDGETS_MAX
from tests.features.dashboards.dashboard_rig import DOOR, HEAT, VIEW
from tests.support.declared_limits import reaches

GAUGE = {"kind": "gauge", "tags": ["oven/heat"], "low": 0, "high": 100}


def test_concurrent_pins_are_all_kept(rig):
    bodies = [{"widgets": [HEAT | {"title": str(number)}], "create": True} for number in range(10)]
    responses = rig.together(*(rig.send("POST /dashboards/Hall/widgets", body) for body in bodies))
    assert sorted(code for code, _ in responses) == [200] * 9 + [201]
    widgets = rig.request("GET /dashboards/Hall")[1]["widgets"]
    assert sorted(widget["title"] for widget in widgets) == list("0123456789")


def test_the_second_of_two_edits_of_one_version_is_rejected(rig):
    version = rig.create("Hall", HEAT)["version"]
    first, second = rig.together(
        rig.send("PATCH /dashboards/Hall", {"version": version, "widgets": [DOOR]}, user="anna"),
        rig.send("PATCH /dashboards/Hall", {"version": version, "widgets": []}),
    )
    assert (first[0], second[0]) == (200, 409)
    assert second[1]["detail"] == "Hall was changed by anna in the meantime"
    assert rig.request("DELETE /dashboards/Hall", version=version)[0] == 409
    assert rig.kinds("Hall") == ["state"]


def test_a_former_name_opens_a_dashboard_until_it_is_reused(rig):
    version = rig.create("Hall", HEAT)["version"]
    assert rig.request("PATCH /dashboards/Hall", {"version": version, "name": "Ovens"})[0] == 200
    assert rig.request("POST /dashboards/Hall/widgets", {"widgets": [DOOR]})[1]["name"] == "Ovens"
    assert rig.kinds("Hall") == ["value", "state"]
    assert rig.request("DELETE /dashboards/Hall")[0] == 404
    assert rig.request("POST /dashboards/Hall/widgets", {"widgets": [DOOR], "create": True})[0] == 201
    assert (rig.kinds("Hall"), rig.kinds("Ovens")) == (["state"], ["value", "state"])


def test_appending_does_not_recreate_a_deleted_dashboard(rig):
    rig.create("Hall", HEAT)
    assert rig.request("DELETE /dashboards/Hall")[0] == 204
    assert rig.request("POST /dashboards/Hall/widgets", {"widgets": [DOOR]})[0] == 404
    assert rig.names() == []


def test_names_differ_by_more_than_case(rig):
    rig.create("Hall", HEAT)
    version = rig.create("Yard")["version"]
    assert rig.request("POST /dashboards", {"name": " hALL", "widgets": []})[0] == 409
    assert rig.request("PATCH /dashboards/Yard", {"version": version, "name": "hall"})[0] == 409
    assert (rig.names(), rig.kinds("Hall")) == (["Hall", "Yard"], ["value"])


def test_any_text_is_a_name_and_each_gets_a_file_of_its_own(rig):
    names = ["<b>\"a\": 'b'", "=cmd", "50% #1?", "%2F", "حرارة", "温度", "..x"]
    for name in names:
        rig.create(name)
        assert rig.request(f"GET /dashboards/{quote(name, safe='')}")[1]["name"] == name
    assert len(list(rig.folder.glob("*.json"))) == len(names)


@pytest.mark.parametrize("name", ["", " ", "..", "a/b", "a\\b", "a\nb", "a\0"])
def test_a_name_that_cannot_be_part_of_a_url_is_rejected(rig, name):
    version = rig.create("Hall")["version"]
    assert rig.request("POST /dashboards", {"name": name, "widgets": []})[0] == 400
    assert rig.request("PATCH /dashboards/Hall", {"version": version, "name": name})[0] == 400
    assert rig.names() == ["Hall"]


@pytest.mark.parametrize(
    ("widget", "reason"),
    [
        ({"kind": "pie", "tags": ["oven/heat"]}, "pie"),
        ({"kind": "value"}, "one tag"),
        (HEAT | {"tags": ["heat"]}, "tags"),
        (HEAT | {"colour": "red"}, "colour"),
        (HEAT | {"width": 7}, "width"),
        (HEAT | {"low": 0}, "low only for the kind gauge"),
        (HEAT | {"kind": "setpoint", "decimals": 0}, "decimals only for"),
        (GAUGE | {"high": 0}, "low below high"),
        (GAUGE | {"low": -1e308, "high": 1e308}, "low below high"),
        ({"kind": "trend", "tags": ["a/b", "a/b"]}, "only once"),
        ({"kind": "trend", "tags": [f"a/t{number}" for number in range(9)]}, "1 to 8 tags"),
    ],
)
def test_an_invalid_widget_is_rejected_with_the_reason(rig, widget, reason):
    code, problem = rig.request("POST /dashboards", {"name": "Hall", "widgets": [widget]})
    assert code == 400
    assert reason in json.dumps(problem)
    assert (rig.names(), rig.audited()) == ([], [])


def test_an_export_can_be_imported(rig):
    original = rig.create("Hall", GAUGE, {"kind": "alarms", "device": "oven"})
    exported = rig.request("GET /dashboards/Hall/file")[1]
    assert exported.keys() == {"name", "widgets"}
    assert rig.request("POST /dashboards", exported | {"name": "Copy"})[1]["widgets"] == original["widgets"]


def test_a_trend_view_is_overwritten_only_at_its_version(rig):
    code, view = rig.request("PUT /trend-views/Night", VIEW)
    assert code == 201
    assert rig.request("PUT /trend-views/night", VIEW)[0] == 409
    change = VIEW | {"end_ms": 5000, "version": view["version"]}
    assert [rig.request("PUT /trend-views/Night", change)[0] for _ in range(2)] == [200, 409]
    assert rig.request("PUT /trend-views/Day", VIEW | {"end_ms": -1})[0] == 400
    [listed] = rig.request("GET /trend-views")[1]["views"]
    assert (listed["name"], listed["end_ms"], listed["changed_by"]) == ("Night", 5000, "otto")
    assert rig.request("DELETE /trend-views/Night", version=listed["version"])[0] == 204
    assert rig.request("GET /trend-views")[1]["views"] == []


def test_every_change_is_audited(rig):
    version = rig.create("Hall", HEAT)["version"]
    rig.request(
        "PATCH /dashboards/Hall", {"version": version, "name": "Yard", "widgets": [DOOR]}, user="anna"
    )
    rig.request("DELETE /dashboards/Yard")
    rig.request("PUT /trend-views/Night", VIEW)
    rig.request("DELETE /trend-views/Night")
    assert rig.audited() == [
        ("otto", "create dashboard", "Hall: added value oven/heat"),
        (
            "anna",
            "change dashboard",
            "Yard: renamed from Hall; added state oven/door; removed value oven/heat",
        ),
        ("otto", "delete dashboard", "Yard"),
        ("otto", "create trend view", "Night: oven/heat"),
        ("otto", "delete trend view", "Night"),
    ]


def test_a_change_that_cannot_be_audited_is_not_made(rig):
    rig.create("Hall", HEAT)
    rig.audit_disk.write_error = errno.EIO
    assert rig.request("POST /dashboards/Hall/widgets", {"widgets": [DOOR]})[0] == 503
    assert rig.request("DELETE /dashboards/Hall")[0] == 503
    assert rig.kinds("Hall") == ["value"]


@reaches("gateway.features.dashboards.model.NAME_MAX")
def test_names_and_titles_are_limited(rig):
    longest = "x" * NAME_MAX
    rig.create(longest, HEAT | {"title": longest})
    for route, body in [
        ("POST /dashboards", {"name": f"{longest}y", "widgets": []}),
        ("POST /dashboards", {"name": "Hall", "widgets": [HEAT | {"title": f"{longest}y"}]}),
        (f"PUT /trend-views/{longest}y", VIEW),
    ]:
        code, problem = rig.request(route, body)
        assert code == 400
        assert f"at most {NAME_MAX} characters" in problem["detail"]


@reaches("gateway.features.dashboards.model.WIDGETS_MAX", "gateway.features.dashboards.model.ALARM_LISTS_MAX")
@pytest.mark.parametrize(("widget", "limit"), [(HEAT, WIDGETS_MAX), ({"kind": "alarms"}, ALARM_LISTS_MAX)])
def test_widgets_are_limited(rig, widget, limit):
    rig.create("Hall", *[widget] * limit)
    code, problem = rig.request("POST /dashboards/Hall/widgets", {"widgets": [widget]})
    assert code == 400
    assert f"at most {limit} " in problem["detail"]
    assert len(rig.kinds("Hall")) == limit


@reaches("gateway.features.dashboards.model.BARS_MAX")
def test_bars_are_limited(rig):
    chart = HEAT | {"kind": "bars", "count": BARS_MAX}
    rig.create("Hall", chart)
    code, problem = rig.request(
        "POST /dashboards/Hall/widgets", {"widgets": [chart | {"count": BARS_MAX + 1}]}
    )
    assert code == 400
    assert str(BARS_MAX) in problem["detail"]


@reaches("gateway.features.dashboards.api.DASHBOARDS_MAX")
def test_dashboards_are_limited(rig):
    rig.folder.mkdir(parents=True)
    for number in range(DASHBOARDS_MAX - 1):
        (rig.folder / f"{number}.json").write_text(json.dumps({"name": str(number), "widgets": []}))
    rig.create("Last")
    code, problem = rig.request("POST /dashboards", {"name": "More", "widgets": []})
    assert (code, problem["detail"]) == (409, "the limit of 100 dashboards is reached: delete one first")
    assert rig.request("POST /dashboards/Last/widgets", {"widgets": [HEAT]})[0] == 200


@reaches("gateway.features.dashboards.api.VIEWS_MAX")
def test_trend_views_are_limited(rig):
    (rig.folder / "trend-views").mkdir(parents=True)
    for number in range(VIEWS_MAX - 1):
        (rig.folder / f"trend-views/{number}.json").write_text(json.dumps({"name": str(number), **VIEW}))
    assert [rig.request(f"PUT /trend-views/{name}", VIEW)[0] for name in ("Last", "More")] == [201, 409]


def test_widgets_and_views_follow_identities(rig):
    version = rig.create("Hall", HEAT, {"kind": "alarms", "device": "oven"})["version"]
    rig.request("PUT /trend-views/Day", VIEW)

    def shown(**uids):
        rig.site.written_identities = Identities(uids)
        dashboard = rig.request("GET /dashboards/Hall")[1]
        assert (
            rig.request("PATCH /dashboards/Hall", {key: dashboard[key] for key in ("version", "widgets")})[0]
            == 200
        )
        value, alarms = dashboard["widgets"]
        assert rig.request("GET /trend-views")[1]["views"][0]["tags"] == value["tags"]
        return *value["tags"], alarms["device"]

    rig.site.written_identities = Identities({"kiln": Uids("oven")})
    assert rig.request("PATCH /dashboards/Hall", {"version": version, "widgets": [HEAT]})[0] == 409
    assert shown(kiln=Uids("oven", {"temp": "heat"})) == ("kiln/temp", "kiln")
    assert shown(oven=Uids("another")) == ("oven/heat.removed", "oven.removed")
    assert shown() == ("oven/heat", "oven")
