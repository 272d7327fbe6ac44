"""Every shipped device map, from adding a simulated device to its dashboard. One gateway has all devices.

The second tier has one map of each driver, a meter, and a device without numbers. The other cases are `long`.
Set `SCREENSHOTS` to a folder to see the pages.
"""

from __future__ import annotations

import os
import re
from urllib.parse import quote

import pytest

from gateway.console.pages.devices import ROWS_MAX
from tests.console.console_process import start_site
from tests.console.editing.mapped_devices import MAPS, link_and_device, simulate
from tests.console.form_rig import drafted, fill, save
from tests.system.process import no_tracebacks
from tests.system.waiting import Background, until

# Long: CI has no time for these tests of the console.
pytestmark = [pytest.mark.interop, pytest.mark.timeout(600), pytest.mark.long]
ONE_OF_EACH_KIND = {
    map_file.about.kind or map_file.about.driver: name
    for name, map_file in reversed(MAPS.items())
    if map_file.about.replaced_by is None
}
ONE_OF_EACH_DRIVER = {MAPS[name].about.driver: name for name in (*MAPS, *ONE_OF_EACH_KIND.values())}
IN_BROWSER = {ONE_OF_EACH_KIND["meter"], ONE_OF_EACH_KIND["digital-io"]}
USUAL = {*ONE_OF_EACH_DRIVER.values(), *IN_BROWSER}
PLACEHOLDER = re.compile(r"\{n\}|\{index\}<|%7Bn%7D|>\s*(None|undefined|NaN)\s*<")
ROW = re.compile(r'<tr class="([^"]*)"[^>]* data-name="[^"/]*/([^"]*)".*?"quality">([^<]*)', re.DOTALL)
NEVER = 1e30  # a limit that raises no alarm


def each_map(names, *, usual):
    """Parametrise `name`. The names that are not in `usual` are marked `long`."""
    cases = [pytest.param(name, marks=() if name in usual else pytest.mark.long) for name in names]
    return pytest.mark.parametrize("name", cases)


def edit(client, operations):
    response = client("POST", "config/edits", {"operations": operations, "effect": False})
    assert response.code == 200, response.body
    assert (response.json["errors"], response.json["warnings"]) == ([], [])


def apply(client):
    draft = client("GET", "config/draft").json
    response = client("POST", "config/apply", {key: draft[key] for key in ("files", "based_on")})
    assert response.code < 300, response.body
    until(lambda: client("POST", "config/confirm", {}).code < 300, "a confirmed change")
    until(lambda: not client("GET", "config").json["change"], "the end of the change")


def is_healthy(level, label):
    return level == "good" or (level == "bad neutral" and label in {"not measured now", "write only"})


def alarm_of(tags):
    """Return the tag that gets an alarm, preferably a member of an array, and the alarm."""
    numbers = [tag.name for tag in tags if tag.point.type.value in {"float", "int"} and not tag.point.labels]
    if not numbers:
        return next(tag.name for tag in tags if tag.point.type.value == "bool"), {
            "when": True,
            "on_delay": "1h",
        }
    return max(numbers, key=lambda name: (name == "current-l2", name.endswith("2"))), {"high": NEVER}


@pytest.fixture(scope="module")
def simulated(tmp_path_factory, request):
    """The site of the simulators for the selected tests, and the operations that add its devices."""
    items = (item for item in request.session.items if item.module is request.module)
    selected = USUAL | {item.callspec.params["name"] for item in items if hasattr(item, "callspec")}
    links, devices = {}, {}
    for name in filter(selected.__contains__, MAPS):
        links[name], devices[name] = link_and_device(MAPS[name])
    background = Background()
    site, serving = simulate(tmp_path_factory.mktemp("devices"), links, devices)
    running = background.launch(serving)
    sections = {"links": links, "devices": devices}
    yield (
        site,
        {
            name: [{"op": "add", "path": [key, name], "value": sections[key][name]} for key in sections]
            for name in devices
        },
    )
    assert not running.done(), running.result()
    background.close()


@pytest.fixture(scope="module")
def console(plant, simulated, tmp_path_factory):  # it stops before its devices do
    site = start_site(
        tmp_path_factory.mktemp("site"), plant, lambda config: config["scan"].update(normal="5s")
    )
    yield site
    site.kill()
    site.gateway.kill()
    assert "Traceback" not in site.log, site.log
    no_tracebacks([site.gateway])


@pytest.fixture(scope="module")
def test_results(console, simulated, request):
    """The result of Test in the form of each new device whose test is selected. Each takes a process."""
    erik = console.client("erik")
    names = [
        item.callspec.params["name"]
        for item in request.session.items
        if getattr(item, "function", None) is test_a_new_device_passes_its_test
    ]
    return {
        name: erik("POST", "config/test", {"path": ["devices", name], "operations": simulated[1][name]}).json
        for name in names
    }


@pytest.fixture(scope="module")
def samples(console, simulated):
    """The values that the form of each new device reads."""
    erik = console.client("erik")
    return {
        name: erik("POST", "device-types/sample", {"device": name, "operations": operations}).json
        for name, operations in simulated[1].items()
    }


@pytest.fixture(scope="module")
def erik(console, simulated, test_results, samples):
    """An engineer who has added all devices, each with an alarm."""
    client, (site, additions) = console.client("erik"), simulated
    edit(client, [operation for operations in additions.values() for operation in operations])
    alarms = {name: alarm_of(site.devices[name].tags.values()) for name in additions}
    edit(
        client,
        [
            {"op": "set", "path": ["devices", name, "tags", tag, "alarm"], "value": alarm, "override": True}
            for name, (tag, alarm) in alarms.items()
        ],
    )
    apply(client)
    return client


@each_map(MAPS, usual=USUAL & {*ONE_OF_EACH_KIND.values()})
def test_a_new_device_passes_its_test(name, test_results):
    result = test_results[name]
    # On a CAN bus, the test checks only that there is traffic.
    expected = "incomplete" if MAPS[name].about.driver == "can" else "passed"
    assert result["outcome"] == expected, result["summary"]


@each_map(MAPS, usual=USUAL)
def test_a_device_is_read_and_has_a_page_an_alarm_and_a_dashboard(name, erik, simulated, samples):
    assert [value for value in samples[name]["values"] if value["problem"]] == []
    tags = simulated[0].devices[name].tags

    def unhealthy_rows():
        """Return the tags that have no row, or neither a good value nor a label that excuses it."""
        page = "".join(
            erik.page(f"/devices/{name}?from={first}").body.decode()
            for first in range(0, len(tags), ROWS_MAX)
        )
        assert not PLACEHOLDER.search(page)
        rows = {tag: (level, label) for level, tag, label in ROW.findall(page)}
        return {tag: rows.get(tag) for tag in tags if not is_healthy(*rows.get(tag, ("", "")))}

    try:
        until(lambda: not unhealthy_rows(), "values", within_s=60)  # a rate takes 30 s
    finally:
        assert unhealthy_rows() == {}
    tag, _ = alarm_of(tags.values())
    assert erik("GET", f"alarms/tags/{name}/{tag}").json["alarms"]
    assert not PLACEHOLDER.search(erik.page(f"/tags/{name}/{tag}").body.decode())

    dashboard = erik("POST", f"device-dashboards/{name}").json
    assert dashboard["name"] == f"Hall {name}"
    assert f"{name}/{tag}" in str(dashboard["widgets"])
    assert not PLACEHOLDER.search(erik.page(f"/dashboards/{name}").body.decode())
    # There are more maps than a gateway can have dashboards.
    assert erik("DELETE", f"dashboards/{quote(dashboard['name'])}?version={dashboard['version']}").code < 300


def test_the_verdict_is_healthy(erik):
    try:
        until(lambda: erik("GET", "status").json["attention"]["verdict"] == "ok", "a healthy site")
    finally:
        assert erik("GET", "status").json["attention"]["causes"] == []


@each_map(ONE_OF_EACH_KIND.values(), usual=IN_BROWSER)
def test_a_device_in_a_browser(name, erik, simulated, open_page):
    def check(step):
        assert not PLACEHOLDER.search(page.inner_html("body"))
        if folder := os.environ.get("SCREENSHOTS"):
            page.screenshot(path=f"{folder}/{name}-{step}.png", full_page=step != "form")

    tag, alarm = alarm_of(simulated[0].devices[name].tags.values())
    page = open_page("erik", f"devices/{name}")
    page.wait_for_selector(f"tr.good[data-name='{name}/{tag}'] .value:not(:empty)")
    check("device")
    page.click(f"tr[data-name='{name}/{tag}'] a")
    page.click("button:has-text('Edit alarm')")
    key, text, value = ("high", "63.25", 63.25) if "high" in alarm else ("on_delay", "2h", "2h")
    fill(page, {key: text})
    check("form")
    save(page)
    assert drafted(erik, "devices", name, "tags", tag, "alarm", key) == value
    erik("DELETE", "config/draft")
    page.goto(f"devices/{name}")
    page.click("#device-dashboard")
    page.wait_for_selector("#tiles [data-reading].good")
    check("dashboard")
