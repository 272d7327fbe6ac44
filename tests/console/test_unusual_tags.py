"""Every read-only command and page works with disabled, renamed, discovered and device-less tags."""

from __future__ import annotations

import itertools
import json
import re

import pytest
from click.testing import CliRunner
from rich.console import Console

from gateway.cli.main import cli
from gateway.config.plugins.features import features
from gateway.config.resolve.device_patterns import format_stored, stored_path
from gateway.console.page import Page
from gateway.console.page_list import _PAGES
from gateway.core.errors import GatewayError
from gateway.terminal.hooks import watch_pages
from gateway.terminal.watch import watch
from tests.console.console_process import start_site
from tests.console.form_rig import FORM, drafted
from tests.support.peers import LOOPBACK, free_port, mosquitto
from tests.system.process import no_tracebacks
from tests.system.waiting import ROOT, until

# Long: CI has no time for these tests of the console.
pytestmark = [pytest.mark.interop, pytest.mark.timeout(240), pytest.mark.long]

TAGS = (
    "spare/power",
    "spare/double",
    "old/power",
    "kiln/heat",
    "room-a/t",
    "hall/total",
    "hall/peak",
    "orders/limit",
    "solar/power",
)
VARIABLES = {
    "{device}/{tag}": TAGS,
    "{tag}": TAGS,
    "{device}": sorted({tag.partition("/")[0] for tag in TAGS}),
    "{link}": ("plc", "old", "sensors", "memory"),
    "{uplink}": ("broker",),
    "{server}": ("scada",),
}
# each with its permitted exit codes
COMMANDS = {
    "addresses pin --dry-run --config CONFIG": {0},
    "alarms": {0},
    "backup OUT.backup --config CONFIG": {0},
    "check CONFIG": {0},
    "check CONFIG --against-running": {0},
    "consumption --steps --csv": {0},
    "explain {tag}": {0},
    "explain spare/power CONFIG --value 1": {0},
    "explain room-a/t CONFIG --value 1 --state STATE": {0},
    "forecast spare/power": {1},  # too little history
    "frames plc --for 1s": {0},
    "frames old --for 1s": {1},
    "history {tag}": {0},
    "history */* --every 1m": {0},
    "journal dump STATE": {0},
    "journal stat STATE": {0},
    "losses": {0},
    "plan CONFIG": {0},
    "points CONFIG": {0},
    "read {tag}": {0, 4},
    "release": {0},
    "status": {0},
    "support OUT.zip --config CONFIG": {0},
    "uplinks": {0},
    "uplinks refused": {0},
    "what-if spare/power=1 kiln/heat=2 --config CONFIG": {0},
    "what-if room-a/t=1 orders/limit=2 --config CONFIG --state STATE": {0},
}


def expand(pattern):
    for variable, names in VARIABLES.items():
        if variable in pattern:
            return [pattern.replace(variable, name) for name in names]
    return [] if "{" in pattern else [pattern]


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    folder = tmp_path_factory.mktemp("unusual")
    path = stored_path(folder / "state", "room")
    path.parent.mkdir(parents=True)
    path.write_bytes(format_stored("room", {"room-a": {"topic": "z/a"}}))
    power = {"at": "hr:0", "type": "uint16", "alarm": {"high": 70000}, "write": {}}

    def change(config):
        url = f"mqtt://{LOOPBACK}:{broker.port}"
        config["journal"] = {"history": {"keep": "1d"}, "unsynchronised": "trust"}
        config["scan"] = {"normal": "1s"}
        config["links"] |= {
            "sensors": {"driver": "mqtt", "url": url},
            "memory": {"driver": "memory"},
            "scada": {"driver": "modbus", "role": "server", "listen": f"{LOOPBACK}:{free_port()}"},
        }
        config["templates"] = {
            "meter": {"tags": {"power": power, "double": {"expr": "2 * power"}}},
            "inverter": {"tags": {"power": {"at": "hr:100", "type": "uint16", "invalid": ["sunspec", 0]}}},
        }
        config["devices"] = {
            "oven": {"link": "plc", "unit": 1, "tags": {"power": power}},
            "spare": {"link": "plc", "unit": 1, "use": "meter"},
            "solar": {"link": "plc", "unit": 1, "use": "inverter"},
            "night": {
                "link": "plc",
                "unit": 1,
                "tags": {"power": {"at": "hr:100", "type": "uint16", "invalid": [0], "unmeasured": True}},
            },
            "old": {"host": f"{LOOPBACK}:{free_port()}", "unit": 1, "use": "meter", "enabled": False},
            "room": {"link": "sensors", "topic": "z/+", "tags": {"t": {"at": "t"}}},
            "hall": {
                "tags": {
                    "total": {"expr": "spare/power + 1"},
                    "peak": {"expr": "max(spare/power)", "over": "1m"},
                }
            },
            "orders": {"link": "memory", "tags": {"limit": {"type": "float", "write": {}}}},
        }
        served = {
            "spare/power": {"at": "hr:0", "type": "uint16"},
            "hall/total": {"at": "hr:2", "type": "float32"},
        }
        config["expose"] = [{"link": "scada", "unit": 1, "points": served}]
        config["uplinks"] = {"broker": {"kind": "mqtt", "url": url}}
        config["publish"] = [{"uplink": "broker", "topic": "plant/{device}/{tag}"}]

    with mosquitto(folder) as broker:
        site = start_site(folder, plant, change)
        gateway = site.gateway
        try:
            gateway.await_good("spare/*")
            config = json.loads((gateway.config_dir / "gateway.yaml").read_text())
            devices = config["devices"]
            devices["kiln"] = devices.pop("oven") | {
                "uid": "oven",
                "tags": {"heat": power | {"uid": "power"}},
            }
            devices["spare"]["enabled"] = False
            gateway.configure(config)
            gateway.reload()
            gateway.await_good("kiln/*")
            until(
                lambda: gateway.points()["solar/power"]["quality"] == "bad/invalid", "the inverter's marker"
            )
            until(
                lambda: gateway.status()["attention"]["verdict"] == "ok",
                lambda: str(gateway.status()["attention"]),
            )
            yield site
        finally:
            site.kill()
            gateway.kill()
    assert "Traceback" not in site.log, site.log
    no_tracebacks([gateway])


def test_no_command_for_inspection_is_left_out():
    manual = (ROOT / "docs/reference/command-line.md").read_text()
    names = set(re.findall(r"`gateway ([\w-]+)` .*\| inspect \|", manual))
    assert names - {command.split()[0] for command in COMMANDS} == {"watch"}


@pytest.mark.parametrize("pattern", COMMANDS)
def test_command(console, tmp_path, pattern):
    gateway = console.gateway
    paths = {"CONFIG": gateway.config_dir, "STATE": gateway.state, "OUT": tmp_path / "out"}
    env = {} if "--state" in pattern else {"STATE_DIRECTORY": str(gateway.state)}
    for command in expand(pattern):
        words = [
            re.sub("|".join(paths), lambda match: str(paths[match[0]]), word) for word in command.split()
        ]
        result = CliRunner().invoke(cli, words, env=env)
        if not isinstance(result.exception, SystemExit | GatewayError | None):
            raise result.exception
        assert result.exit_code in COMMANDS[pattern], (command, result.output, result.exception)


def test_watch(console, capsys):
    host, port = console.gateway.http
    for page in ("tags", "links", *watch_pages()):
        terminal = Console(force_terminal=True, width=120, height=40, _environ={"TERM": "xterm"})
        assert watch(f"http://{host}:{port}", page=page, console=terminal, for_s=0) == 0
    assert "1 not implemented" in capsys.readouterr().out


@pytest.mark.parametrize("user", ["vera", "anna"])
def test_pages(console, user):
    added = [feature.load(name) for feature in features().usable for name in feature.declared.pages]
    pages = [page for page in itertools.chain(_PAGES, *added) if isinstance(page, Page)]
    patterns = [page.path for page in pages if user == "anna" or page.role == "viewer"]
    patterns = set(patterns) - {"/documents", "/system/applications"}  # they need sections of their own
    client = console.client(user)
    codes = {
        path: client.page(path).code
        for pattern in [*patterns, "/trends?tag={tag}"]
        for path in expand(pattern)
    }
    assert {path: code for path, code in codes.items() if code != 200} == {}


def test_routes(console):
    patterns = re.findall(r"(?m)^GET +/api/v1/(\S+)", (ROOT / "tests/api/roles.txt").read_text())
    patterns = [pattern for pattern in patterns if pattern not in {"changes", "live"}]  # streams
    patterns += ["history?tag={tag}", "explain?tag={tag}", "config/tags/export?device={device}"]
    client = console.client("anna")
    responses = {path: client("GET", path) for pattern in patterns for path in expand(pattern)}
    assert {path: response.body for path, response in responses.items() if response.code >= 500} == {}


def test_an_unimplemented_tag_is_explained(console):
    page = console.client("vera").page("/tags/solar/power").body.decode()
    assert 'diagnosis neutral" data-cause="not_implemented"' in page
    assert "Check the sensor" not in page


AFTER_A_LIVE_MESSAGE = """async () => {
  const live = await import(new URL("live.js", document.querySelector("script[src$='/console.js']").src));
  const widget = document.querySelector("[data-tag]");
  await new Promise((resolve) => live.onLive(() => live.valueAt(widget) && resolve()));
}"""


def test_a_value_that_is_not_measured_now_is_not_shown_as_a_fault(console, open_page):
    erik = console.client("erik")
    (value,) = erik("POST", "device-types/sample", {"device": "night", "operations": []}).json["values"]
    assert (value["text"], value["quality"], value["problem"]) == (None, "not measured now", "")
    dashboard = erik("POST", "device-dashboards/night").json
    for path in ("tags/night/power", f"dashboards/{dashboard['name']}"):
        assert b'"quality">not measured now' in erik.page(f"/{path}").body
        page = open_page("erik", path)
        page.evaluate(AFTER_A_LIVE_MESSAGE)
        label = page.locator("[data-tag] .quality").first
        assert label.inner_text() == "not measured now"
        soft = page.evaluate("getComputedStyle(document.querySelector('.crumbs')).color")
        assert label.evaluate("(node) => getComputedStyle(node).color") == soft


def test_the_tag_list_follows_the_judgement(console, open_page):
    vera = console.client("vera")
    assert b"solar/power" not in vera.page("/tags?only=faults").body
    assert b"solar/power" in vera("GET", "tags?only=faults").body
    page = open_page("vera", "tags")
    page.wait_for_selector("[data-name='spare/power'].neutral .quality:text-is('disabled')")
    for command, row in ("block", ".neutral .quality:text-is('blocked')"), ("release", ".good:not(.neutral)"):
        result = CliRunner().invoke(cli, [command, "kiln/heat", "--state", str(console.gateway.state)])
        assert result.exit_code == 0, result.output
        page.wait_for_selector(f"[data-name='kiln/heat']{row}")


def test_removing_the_last_device_of_a_template_offers_to_remove_it(console, open_page):
    erik = console.client("erik")
    page = open_page("erik", "devices")
    for device in ("old", "solar"):
        page.click(f"[aria-label='Edit {device}']")
        page.click(f"{FORM} button:has-text('Remove …')")
        page.click("#question button.main")
        page.wait_for_selector(f"[aria-label='Edit {device}']", state="detached")
    assert [drafted(erik, "templates", name) is None for name in ("meter", "inverter")] == [False, True]
    assert erik("DELETE", "config/draft").code < 300


def test_the_alarm_page_offers_to_switch_on_connection_alarms(console, open_page):
    assert "An engineer can switch them on" in console.client("vera").page("/alarms").body.decode()
    page = open_page("erik", "alarms")
    page.click("#enable-system-alarms")
    page.click("#review-dialog button.main:enabled")
    page.wait_for_selector("#draft-bar[data-state=applied]")
    page.wait_for_selector("#enable-system-alarms", state="detached")
    assert "pending confirmation" not in str(console.gateway.status()["notices"])
