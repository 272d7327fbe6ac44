"""`gateway read` and `gateway write`, how commands find the gateway, and shell completion."""

import json
import os
import shutil
import socket
import subprocess
import sys
import threading
from datetime import datetime
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from gateway.api.tag_access import PATTERNS_MAX, parse_typed_value
from gateway.api.tag_lookup import COMPLETIONS_MAX, complete_name
from gateway.cli.main import cli
from gateway.core.point import ValueType
from gateway.disk.running_gateways import register, registered_states
from gateway.pipeline.translate.command_value import InvalidPayloadError
from gateway.terminal import locate, url_option
from tests.cli.command_rig import run
from tests.support.declared_limits import reaches
from tests.system.waiting import until

pytestmark = [pytest.mark.kills, pytest.mark.usefixtures("empty_machine")]
COMPLETION = Path(__file__).parents[2] / "systemd" / "completion"


@pytest.mark.parametrize(
    ("tag", "text", "value"),
    [
        ("sp", "-12.5", -12.5),
        ("mode", "auto", 1),
        ("total", "18446744073709551615", 2**64 - 1),
        ("name", "007", "007"),
        ("name", "-5 a&b", "-5 a&b"),
    ],
)
def test_write_reports_the_value_that_was_read_back(site, tag, text, value):
    [result] = site.records("write", f"d1/{tag}", text)
    assert (result["outcome"], result["requested"], result["value"]) == ("verified", value, value)


def test_write_reaches_the_device_once_and_is_audited(site):
    before = len(site.plant.writes)
    for _ in range(2):
        done = site.run("write", "d1/pump", "on", "--id", "once", "--by", "anna")
        assert (done.returncode, done.stdout) == (
            0,
            "d1/pump: requested true: sent (written, not read back)\n",
        )
    assert [value for *_, value in site.plant.writes[before:]] == [1]
    assert any("terminal:anna (" in str(record) for record in site.gateway.audit())


@pytest.mark.parametrize(
    ("words", "code", "message"),
    [
        (("d1/sp", "91"), 1, "rejected"),
        (("d1/sp", "20,5"), 1, "found '20,5', expected a number"),
        (("d1/mode", "aut"), 1, "one of 'stop', 'auto'"),
        (("d1/level", "1"), 1, "nothing was changed"),
        (("d1/spp", "1"), 1, "did you mean 'd1/sp'?"),
        (("d1/pump", "on", "--pulse", "--duration", "0.5"), 1, "found the operation pulse, expected set"),
        (("d1/pump", "on", "--duration", "0.5"), 2, "without --pulse"),
        (("d1/*", "1"), 1, "expected one tag"),
        (("d1/name", "--jsno"), 2, "No such option"),
    ],
)
def test_invalid_write_changes_nothing(site, words, code, message):
    before = len(site.plant.writes)
    done = site.run("write", *words)
    assert (done.returncode, done.stdout, len(site.plant.writes)) == (code, "", before)
    assert message in done.stderr


def test_read_without_a_tag_shows_all_tags(site):
    assert {"d1/sp", "d1/pump"} <= {
        json.loads(line)["name"] for line in site.run("read", "--json").stdout.splitlines()
    }


def test_status_lists_a_failed_command(site):
    site.run("write", "d1/sp", "92")
    assert "d1/sp (92.0) from terminal:" in site.run("status").stdout


def test_write_distinguishes_no_gateway_from_a_lost_response(tmp_path):
    assert run("write", "a/b", "1", "--state", tmp_path).returncode == 3
    with socket.socket(socket.AF_UNIX) as server:
        server.bind("control")
        server.listen()

        def hang_up():
            server.accept()[0].close()

        thread = threading.Thread(target=hang_up)
        thread.start()
        done = run("write", "a/b", "1", "--state", tmp_path)
        thread.join()
    assert (done.returncode, "may have been written" in done.stderr) == (4, True)


def test_read_selects_by_name_device_and_pattern(site):
    [point] = site.records("read", "d1/sp")
    assert (point["unit"], point["quality"], type(point["value"])) == ("°C", "good", float)
    assert datetime.fromisoformat(point["time"]).tzinfo
    names = [point["name"] for point in site.records("read", "d1/sp", "d*/*e*", "!*/level")]
    assert (names[0], sorted(names[1:])) == ("d1/sp", ["d1/mode", "d1/name"])
    assert len(site.records("read", "d1")) == 6


def test_read_exit_codes(site):
    done = site.run("read", "d1/sp", "D1/levl", "mode")
    assert (done.returncode, "d1/sp" in done.stdout) == (1, True)
    assert "'d1/level'?" in done.stderr
    assert "'d1/mode'?" in done.stderr
    site.records("block", "d1/pump")
    try:
        [point] = site.records("read", "d1/pump", code=4)
        assert (point["value"], point["quality"]) == (None, "bad/blocked")
    finally:
        site.run("release", "d1/pump")
    assert run("read", "d1/sp").returncode == 3


@reaches("gateway.api.tag_access.PATTERNS_MAX")
def test_read_rejects_too_many_names(site):
    assert site.run("read", *["d1/sp"] * PATTERNS_MAX).returncode == 0
    done = site.run("read", *["d1/sp"] * (PATTERNS_MAX + 1))
    assert (done.returncode, done.stdout, "at most 100" in done.stderr) == (1, "", True)


def test_ack_is_short_for_acknowledge(site):
    until(lambda: site.records("alarms"), "the alarm")
    assert "must be acknowledged first" in site.run("alarms", "confirm", "d1/level").stderr
    [alarm] = site.records("alarms", "ack", "d1/level")
    assert alarm["acknowledged"]


def test_alarms_are_commented_silenced_and_restored(site):
    def act(*words):
        [alarm] = site.records("alarms", *words, "d1/level", "--why", f"to {words[0]}")
        return alarm

    until(lambda: site.records("alarms"), "the alarm")
    assert act("comment")["comment"] == "to comment"
    assert act("shelve", "--for", "2h")["state"] == "shelved"
    assert act("unshelve")["state"] in {"active", "acknowledged"}
    assert act("out-of-service")["state"] == "out-of-service"
    assert act("in-service")["state"] in {"active", "acknowledged"}


FINDERS = [("read", "d1/sp"), ("write", "d1/mode", "stop"), ("release",), ("uplinks",), ("user", "list")]


@pytest.mark.parametrize("words", FINDERS)
@pytest.mark.parametrize("place", ["elsewhere", "variable", "installed", "here"])
def test_commands_find_the_same_gateway(site, monkeypatch, words, place):
    if place == "elsewhere":
        monkeypatch.setenv("GATEWAY_REGISTRY", str(site.gateway.folder / "registry"))
    elif place == "variable":
        monkeypatch.setenv("GATEWAY_STATE", str(site.gateway.state))
    elif place == "installed":
        monkeypatch.setattr(locate, "INSTALLED_STATE", site.gateway.state)
    else:
        monkeypatch.chdir(site.gateway.folder)
    done = run(*words)
    assert done.returncode == 0, done
    assert done.stderr == (f"using the gateway in {site.gateway.state}\n" if place == "elsewhere" else "")


def test_the_installed_gateway_never_silently_replaces_a_stopped_one(site, monkeypatch, tmp_path):
    monkeypatch.setattr(locate, "INSTALLED_STATE", site.gateway.state)
    (tmp_path / "state").mkdir()
    before = len(site.plant.writes)
    done = run("write", "d1/sp", "1")
    assert (done.returncode, len(site.plant.writes)) == (3, before)
    assert f"{tmp_path / 'state'}: not running" in done.stderr
    for words in (("release",), ("read", "d1/sp")):
        done = run(*words)
        assert (done.returncode, done.stderr.count("using the installed gateway")) == (0, 1)


def test_read_names_the_default_address_and_write_never_uses_it(site, monkeypatch):
    url = "http://{}:{}".format(*site.gateway.http)
    monkeypatch.setattr(url_option, "DEFAULT_URL", url)
    done = run("read", "d1/sp")
    assert (done.returncode, done.stderr) == (0, f"using the gateway at {url}\n")
    assert run("write", "d1/sp", "1").returncode == 3


@pytest.mark.parametrize(
    ("group", "words"), [("alarms", ("ack", "d1/level")), ("uplinks", ("discard", "cloud", "--all"))]
)
def test_a_subcommand_uses_the_state_of_its_group(site, monkeypatch, tmp_path, group, words):
    monkeypatch.chdir(site.gateway.folder)
    done = run(group, "--state", tmp_path, *words)
    assert f"{tmp_path}/control: no gateway is responding" in done.stderr


def test_a_subcommand_says_that_it_ignores_the_url_of_its_group(site):
    assert "ignores --url" in site.run("uplinks", "--url", url_option.DEFAULT_URL, "refused").stderr


@pytest.mark.parametrize(
    "words",
    [("backup", "new", "--config"), ("restore", "--finish", "--config"), ("cluster", "init")],
    ids=lambda words: words[0],
)
def test_a_configuration_is_not_combined_with_the_selected_state(site, monkeypatch, tmp_path, words):
    monkeypatch.setenv("GATEWAY_STATE", str(tmp_path / "other"))
    done = run(*words, site.gateway.config_dir)
    assert (done.returncode, "specify one with --state" in done.stderr) == (1, True)
    assert not list(tmp_path.iterdir())


def test_registering_removes_the_links_of_ended_processes(tmp_path):
    link = register(tmp_path / "first")
    link.with_name(str(2**22 + 1)).symlink_to(tmp_path)  # above the largest process ID
    register(Path("second"))
    assert registered_states() == [tmp_path / "second"]


@pytest.mark.parametrize("stopped", ["state", "installed"])
def test_a_stopped_gateway_is_not_replaced_by_another(site, monkeypatch, tmp_path, stopped):
    monkeypatch.setenv("GATEWAY_REGISTRY", str(site.gateway.folder / "registry"))
    (tmp_path / stopped).mkdir()
    for words in (("write", "d1/sp", "1"), ("read", "d1/sp"), ("status",)):
        done = run(*words)
        assert done.returncode == 3
        assert f"{tmp_path / stopped}: not running" in done.stderr
        assert f"{site.gateway.state}: running" in done.stderr


def test_none_of_several_gateways_is_chosen(site, monkeypatch, tmp_path):
    registry = tmp_path / "registry"
    registry.mkdir(mode=0o700)
    monkeypatch.setenv("GATEWAY_REGISTRY", str(registry))
    (registry / "1").symlink_to(site.gateway.state)
    (registry / "2").symlink_to(tmp_path)
    assert run("release").returncode == 0, "a stale link is ignored"
    with socket.socket(socket.AF_UNIX) as other:
        other.bind("control")
        other.listen()
        assert run("write", "d1/sp", "1").stderr.count(": running") == 2
    registry.chmod(0o777)
    assert "only this user can change" in run("write", "d1/sp", "1").stderr


def test_completion_offers_commands_devices_and_tags(site, monkeypatch):
    def complete(line):
        monkeypatch.setenv("_GATEWAY_COMPLETE", "bash_complete")
        monkeypatch.setenv("COMP_WORDS", f"gateway {line}")
        monkeypatch.setenv("COMP_CWORD", str(line.count(" ") + 1))
        output = CliRunner().invoke(cli, prog_name="gateway").stdout
        return [candidate.removeprefix("plain,") for candidate in output.split()]

    assert complete("wr") == ["write"]
    assert complete("read d") == []
    monkeypatch.setenv("GATEWAY_STATE", str(site.gateway.state))
    assert complete("read d") == ["d1/"]
    assert complete("read d1/l") == ["d1/level"]
    assert complete("write d1/l") == []


@reaches("gateway.api.tag_lookup.COMPLETIONS_MAX")
def test_completion_offers_nothing_for_too_many_tags():
    names = [f"d/a{number}" for number in range(COMPLETIONS_MAX)] + ["d/b"]
    layouts = [SimpleNamespace(device="d", points=[SimpleNamespace(name=n, writable=True) for n in names])]
    assert len(complete_name("d/a", layouts, only_writable=False)) == COMPLETIONS_MAX
    assert complete_name("d/", layouts, only_writable=False) == []


SCRIPTS = {
    "bash": '. "$0"; COMP_WORDS=(gateway read d1/s); COMP_CWORD=2; _gateway gateway; echo "${COMPREPLY[@]}"',
    "zsh": '_describe() { print ${(P)2}; }; words=(gateway read d1/s); CURRENT=3; () { . "$1"; } "$0"',
    "fish": 'source $argv[1]; complete --do-complete "gateway read d1/s"',
}


@pytest.mark.parametrize("shell", SCRIPTS)
def test_shells_complete_a_tag(site, shell, tmp_path):
    if not shutil.which(shell):
        pytest.skip(f"{shell} is not installed")
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    output = subprocess.check_output(
        [shell, "-c", SCRIPTS[shell], COMPLETION / f"gateway.{shell}"],
        env={**os.environ, "PATH": path, "HOME": str(tmp_path), "GATEWAY_STATE": str(site.gateway.state)},
        text=True,
    )
    assert output.split() == ["d1/sp"]


def test_a_number_that_is_the_label_of_another_value_is_refused():
    point = SimpleNamespace(type=ValueType.INT, labels=((2, "5"), (5, "x"), (7, "7")), flags=())
    with pytest.raises(InvalidPayloadError, match=r"both a value and the label of 2, expected 5\.0 or 2\.0"):
        parse_typed_value(point, "5")
    assert [parse_typed_value(point, text) for text in ("5.0", "2.0", "x", "2", "7")] == [5, 2, 5, 2, 7]
    point = SimpleNamespace(type=ValueType.BOOL, labels=((0, "1"), (1, "2")), flags=())
    assert [parse_typed_value(point, text) for text in ("0.0", "1.0", "2")] == [False, True, True]
