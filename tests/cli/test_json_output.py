"""Every command that reports something has `--json`, and prints only structured data with it."""

import json
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import click
import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.features.demo.ports import free_port
from gateway.terminal.json_output import emit, json_callback, json_option
from gateway.terminal.watch import watch
from tests.cli.command_rig import records, run
from tests.kit.simulate.simulator import COMMAND, simulator

pytestmark = [pytest.mark.kills, pytest.mark.usefixtures("empty_machine")]
DEMO = Path(__file__).parents[2] / "configs" / "demo"

# The commands without `--json`, by group.
SERVERS = {
    "": "console demo run storage",
    "cluster": "demo",
    "container": "run",
    "fleet": "agent serve",
    "redundancy": "demo",
    "simulate": "bacnet can dicom dnp3 fhir hl7 http iec104 iec61850 logix mbus modbus mqtt opcua rtos s7 "
    "slmp snmp sparkplug text",
}
FILES = {  # these write a file, or print one unchanged
    "": "import init schema support try",
    "can": "convert record",
    "cluster": "certificates key snapshot",
    "dicom": "conformance fetch",
    "documents": "show",
    "fleet": "export log support",
    "redundancy": "certificate init",
}
ACTIONS = {
    "": "changed reload rename restore",
    "addresses": "accept pin",
    "app": "change remove revoke",
    "can": "replay",
    "cluster": "adopt-chunks delete dismiss drain give-back init join move put recover remove "
    "replace-authority "
    "resolve restore take-over transfer",
    "console": "code expose",
    "documents": "catch-up delete dismiss forget hold release replay retry skip",
    "fleet": "add admit approve copy deploy extend go-back group hand-in import init install join leave "
    "mount-stick move pair publish remove renew resume return shut-out stop withdraw acknowledge",
    "fleet key": "change new",
    "fleet rauc": "confirm prepare",
    "fleet release": "adopt allow-unsigned forbid-unsigned",
    "fleet token": "revoke",
    "journal": "replay",
    "opcua": "renew trust",
    "patients": "confirm release",
    "redundancy": "convert join replace",
    "service": "install reload uninstall upgrade-notes",
    "shadow": "confirm discard",
    "losses": "acknowledge",
    "uplinks": "discard forget resend",
    "user": "add allow certificate forbid password remove role",
}


def runnable(command, path=()):
    if not isinstance(command, click.Group) or command.invoke_without_command:
        yield " ".join(path), command
    if isinstance(command, click.Group):
        command.list_commands(click.Context(command))  # some groups load their commands lazily
    for name, subcommand in getattr(command, "commands", {}).items():
        yield from runnable(subcommand, (*path, name))


def test_every_command_has_json_or_reports_nothing():
    commands = dict(runnable(cli))
    assert {"probe dnp3", "fleet token list", "read"} <= set(commands)
    without = {
        name for name, command in commands.items() if not any("--json" in p.opts for p in command.params)
    }
    listed = {
        f"{group} {name}".strip()
        for groups in (SERVERS, FILES, ACTIONS)
        for group, names in groups.items()
        for name in names.split()
    }
    assert without == listed


def test_only_records_reach_stdout():
    @click.command()
    @json_option
    def example():
        print("progress")
        emit({"n": 2**64 - 1, "nan": float("nan"), "raw": b"\x01", "text": "\x1b\x9b°"}, "text")

    done = CliRunner().invoke(example, ["--json"])
    assert done.stdout == '{"n":18446744073709551615,"nan":null,"raw":"01","text":"\\u001b\\u009b°"}\n'
    assert done.stderr == "progress\n"
    assert CliRunner().invoke(example).stdout == "progress\ntext\n"


def test_configuration_commands(tmp_path):
    assert records("check", DEMO)[0]["counts"]["devices"] == 3
    (tmp_path / "gateway.yaml").write_text("version: 1\ngateway: {name: g}\nlinkz: {}\n")
    [result] = records("check", tmp_path, code=78)
    assert (result["ok"], result["errors"][0]["line"]) == (False, 3)
    [plan] = records("plan", DEMO)
    assert plan["worst"]["disk_bytes_per_day"] > plan["typical"]["disk_bytes_per_day"] > 0
    assert any(row["unit"] == "°C" for row in records("points", DEMO))
    options = ("abb-b23", "--config", DEMO)
    assert records("maps", *options)[0]["tags"][0]["name"]
    assert records("test-maps", *options)[0]["failed"] == 0


def test_file_commands(tmp_path):
    (tmp_path / "bad.hl7").write_text("MSH|^~\\&|L||G||20260131080000||ORU^R01|1|P|2.5\rOBX|1|NM|K||4,1\r")
    invalid, missing = records("validate", "hl7", "bad.hl7", "none", code=78)
    assert (invalid["findings"][0]["line"], missing["ok"]) == (2, False)
    assert records("probe", "iec104", "decode", "680407000000")[0]["hex"] == "680407000000"
    (tmp_path / "pump.dbc").write_text('BO_ 291 Pump: 8 X\n SG_ Flow : 0|8@1+ (0.5,0) [0|0] "l/min" X\n')
    (tmp_path / "bus.log").write_text("(10.0) can0 123#0B\n")
    [row] = records("can", "sniff", "bus.log", "--database", "pump.dbc")
    assert (row["identifier"], row["signals"]) == (291, {"Flow": {"value": 5.5, "unit": "l/min"}})
    assert run("user", "add", "ann", "--without-password", "--state", tmp_path).returncode == 0
    assert records("user", "list", "--state", tmp_path)[0]["has_password"] is False


def test_commands_of_a_running_gateway(site):
    state = site.gateway.state
    assert "lanes" in records("journal", "stat", state, "--verify")[0]
    assert site.records("substitute", "d1/total", "7")
    assert site.records("release")
    assert site.records("release", "--all") == []
    assert records("uplinks", "refused", "--state", state) == []  # an empty line is not a record
    assert site.records("what-if", "d1/sp=1", "--config", site.gateway.config_dir)[0]["changes"] == []
    host = ("--host", f"127.0.0.1:{site.plant.port}")
    exchange, value = records("probe", *host, "1", "hr:110", "--timeout", "20s")
    assert (exchange["outcome"], value["address"], value["value"]) == ("ok", "hr:110", 0)


@pytest.mark.parametrize(("page", "key"), [("tags", "quality"), ("links", "links"), ("alarms", "alarms")])
def test_watch_prints_lines(site, capsys, monkeypatch, page, key):
    def interrupt(_seconds):
        raise KeyboardInterrupt

    monkeypatch.setattr("gateway.terminal.watch.time", SimpleNamespace(**vars(time) | {"sleep": interrupt}))
    json_callback(watch)(f"unix:{site.gateway.state}/control", page=page, as_json=True)
    assert key in json.loads(capsys.readouterr().out.splitlines()[0])


def test_slow_commands(site, tmp_path, monkeypatch):
    monkeypatch.setattr("gateway.fleet.repository.keys.PASSPHRASE_ROUNDS", 200)
    assert any(row["name"] == "abb-b23" for row in records("maps", "--config", DEMO))
    assert records("maps", "oru-r01-to-observation", "--config", DEMO)[0]["sources"]
    assert records("test-maps", "oru-r01-to-observation", "--config", DEMO)[0]["cases"] > 0
    host = ("--host", f"127.0.0.1:{site.plant.port}", "--timeout", "20s")
    [scan] = records("scan", "modbus", *host, "--units", "1", "--range", "hr:100-107")
    assert scan["units"][0]["tables"][0]["ranges"][0]["first"] == 100
    assert all("way" in frame for frame in site.records("frames", "plc", "--for", "1200ms"))
    (tmp_path / "phrase").write_text("correct horse battery staple\n")
    (tmp_path / "phrase").chmod(0o600)
    assert run("fleet", "init", "repo", "--keys", "keys", "--passphrase-file", "phrase").returncode == 0
    assert records("fleet", "list", "repo", "--keys", "keys")[0]["roles"][0]["threshold"] == 2
    assert records("probe", "can", "x", "--interface", "virtual", "--for", "10ms", code=1)[0]["frames"] == 0


def by_kind(*arguments, code=0):
    found = {}
    for record in records("probe", *arguments, code=code):
        found.setdefault(record["kind"], []).append(record)
    return found


@contextmanager
def simulated(protocol):
    """Start a simulator that needs no configuration, and yield its address."""
    address = f"127.0.0.1:{free_port()}"
    with subprocess.Popen(
        [*COMMAND, protocol, "--listen", address], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            assert address in process.stdout.readline()
            yield address
        finally:
            process.kill()


@pytest.mark.parametrize(
    ("protocol", "example", "words"),
    [("dnp3", "waterworks", "--remote 21 integrity"), ("iec104", "substation", "interrogate")],
)
def test_probes_of_stations(protocol, example, words):
    with simulator(str(DEMO.with_name(example)), "--listen", "127.0.0.1:0", protocol=protocol) as running:
        values = by_kind(protocol, "--host", running.addresses[0], *words.split())["value"]
    assert {value["quality"] for value in values} == {"good"}
    assert all(isinstance(value["value"], int | float) for value in values)


def test_opcua_probe(tmp_path):
    (tmp_path / "gateway.yaml").write_text(
        "version: 1\ngateway: {name: g}\n"
        'links: {press: {driver: opcua, url: "opc.tcp://127.0.0.1:1", security: none}}\n'
        "devices: {press: {link: press, tags: {sp: {at: /Press/Setpoint, write: {}}}}}\n"
    )
    with simulator(".", "--listen", "127.0.0.1:0", protocol="opcua", folder=tmp_path) as running:
        target = (
            "opcua",
            f"127.0.0.1:{running.port}",
            "--security",
            "none",
            "--certificates",
            tmp_path / "pki",
        )
        assert "None" in {endpoint["policy"] for endpoint in by_kind(*target, "endpoints")["endpoint"]}
        assert "Press" in {node["name"] for node in by_kind(*target, "browse")["node"]}
        [written] = by_kind(*target, "write", "/Press/Setpoint", "7.5", "--yes")["write"]
        [read] = by_kind(*target, "read", "/Press/Setpoint")["value"]
    assert (written["status"], read["value"], read["status"]) == ("Good", 7.5, "Good")


def test_rtos_probe():
    kinds = {"info": "info", "agent": "agent", "tasks": "task", "memory": "heap", "jobs": "job"}
    kinds |= {"points": "point", "log": "log", "events": "lost", "images": "image", "selftest": "check"}
    kinds |= {"interrupts": "interrupt", "timers": "timer", "locks": "lock"}
    with simulated("rtos") as address:
        for action, kind in kinds.items():
            assert {kind, "done"} <= set(by_kind("rtos", "--host", address, action))


def test_hl7_and_fhir_probes(tmp_path):
    (tmp_path / "a.hl7").write_text("MSH|^~\\&|L||G||20260131080000||ORU^R01|17|P|2.5\r")
    with simulated("hl7") as address:
        [message] = by_kind("hl7", address, "a.hl7")["message"]
    assert (message["control_id"], message["ack"]) == ("17", "AA")
    (tmp_path / "a.json").write_text('{"resourceType": "Patient"}')
    with simulated("fhir") as address:
        assert records("probe", "fhir", f"http://{address}")[0]["resourceType"] == "CapabilityStatement"
        assert records("probe", "fhir", f"http://{address}", "--create", "a.json", "--yes")[0]["is_stored"]
