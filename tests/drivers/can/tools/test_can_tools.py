"""Command-line tests for `gateway can …`, `gateway probe can` and `gateway simulate can`."""

import asyncio
import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from drivers.can.bus.network_interface import InterfaceState
from drivers.can.models import CanLink
from drivers.can.recording.open import Recording, zone_named
from drivers.can.tools import bus, probe
from drivers.can.tools.record import record
from drivers.can.tools.replay import Replay, replay
from drivers.can.wire.frame import ERROR_STATE, EXTENDED
from gateway.cli.main import cli
from gateway.core.errors import GatewayError
from tests.drivers.can.driver_rig import FRAMES, written
from tests.drivers.can.rig import until
from tests.support.timeouts import scaled_timeout
from tests.support.virtual_time import run

VIRTUAL = ("--interface", "virtual")


def gateway(*args, stdin=""):
    return CliRunner().invoke(cli, [str(arg) for arg in args], input=stdin)


def read_frames(path):
    return [recorded.frame[:2] for recorded in Recording(path, zone_named("UTC"))]


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        (("can", "replay", "LOG", "can77"), "no such interface can77"),
        (("can", "replay", "LOG", "ttyACM0", "--interface", "slcan"), "found slcan ttyACM0, where machines"),
        (("simulate", "can", "ttyACM0", "--interface", "slcan"), "use --transmit to send anyway"),
        (
            ("can", "replay", "LOG", "x", *VIRTUAL, "--speed", "fast"),
            "found 'fast', expected a factor such as",
        ),
        (("can", "replay", "LOG", "x", *VIRTUAL, "--zone", "Berlin"), "expected a time zone such as UTC"),
        (("can", "replay", "missing.log", "x", *VIRTUAL), "missing.log: No such file or directory"),
        (("can", "record", "vcan0", "bus.csv"), "found .csv, expected .log, .asc, .blf, .trc"),
        (("can", "sniff", "x", "--interface", "slcan", "--set", "rate"), "found 'rate', expected NAME=VALUE"),
        (("can", "sniff", "can0", "--bitrate", "12"), "--bitrate: "),
        (("can", "sniff", "x", "--interface", "nonsense"), "nonsense"),
        (("can", "sniff", "missing.blf"), "missing.blf: No such file or directory"),
        (("can", "sniff", "/dev/ttyACM0"), "interface: slcan for a serial adapter"),
    ],
)
def test_invalid_invocations_report_an_error(words, expected, tmp_path):
    log = written(tmp_path / "bus.log", FRAMES)
    done = gateway(*(log if arg == "LOG" else arg for arg in words))
    assert done.exit_code != 0
    assert expected in " ".join((done.output + str(done.exception or "")).split())


def test_recording_is_converted_to_another_format(tmp_path):
    log = written(tmp_path / "bus.log", FRAMES)
    done = gateway("can", "convert", log, tmp_path / "bus.asc", "--zone", "Europe/Berlin")
    assert done.output == f"{tmp_path}/bus.asc: 7 frames\n"
    done = gateway("can", "convert", tmp_path / "bus.asc", tmp_path / "again.log", "--zone", "Europe/Berlin")
    assert "has local times without a time zone: assuming Europe/Berlin, see --zone" in done.output
    assert read_frames(tmp_path / "again.log") == read_frames(log)
    assert (tmp_path / "again.log").read_text() == log.read_text()


@pytest.mark.slow
def test_replayed_frames_are_recorded(tmp_path, capsys):
    log = written(tmp_path / "bus.log", FRAMES)
    link = CanLink.model_validate(
        {"driver": "can", "channel": tmp_path.name, "interface": "virtual", "fd": True}
    )

    async def record_and_replay():
        recording = asyncio.create_task(
            record(link, tmp_path / "new.blf", zone=zone_named("UTC"), for_s=scaled_timeout(1))
        )
        await until(lambda: "until Ctrl-C" in capsys.readouterr().out)
        player = Replay(log, zone=zone_named("UTC"), speed=None, channel=None)
        await replay(link, player, for_s=None)
        assert player.sent == len(FRAMES)
        await recording

    asyncio.run(record_and_replay())
    # ESI is the sender's own state
    sent = [(recorded.frame[0] & ~ERROR_STATE, recorded.frame[1]) for recorded in FRAMES]
    assert read_frames(tmp_path / "new.blf") == sent


def test_help_names_every_command():
    done = gateway("can", "--help")
    assert re.findall(r"^  (\w+)  ", done.output, re.MULTILINE) == ["convert", "record", "replay", "sniff"]


@pytest.mark.parametrize(
    ("kind", "is_allowed"), [("vcan", True), ("vxcan", True), ("can", False), ("slcan", False)]
)
def test_sending_on_physical_interface_requires_transmit_flag(kind, is_allowed, monkeypatch):
    monkeypatch.setattr(bus, "read_interface", lambda name: InterfaceState(name=name, is_up=True, kind=kind))
    link = CanLink.model_validate({"driver": "can", "channel": "can0"})
    assert bus.is_virtual(link) is is_allowed
    bus.check_may_send(link, is_meant=True)
    if not is_allowed:
        with pytest.raises(GatewayError, match="found can0, where machines may act on the frames"):
            bus.check_may_send(link, is_meant=False)


def test_a_bus_that_cannot_be_opened_leaves_no_file(tmp_path):
    done = gateway("can", "record", "can77", tmp_path / "bus.log")
    assert "no such interface can77" in str(done.exception)
    assert list(tmp_path.iterdir()) == []


def test_the_site_in_the_manual_has_no_errors(tmp_path):
    manual = (Path(__file__).parents[4] / "docs/connect/can-tools.md").read_text()
    [site] = re.findall(r"^```yaml\n(version:.*?)^```$", manual, re.DOTALL | re.MULTILINE)
    (tmp_path / "gateway.yaml").write_text(site)
    done = gateway("check", tmp_path)
    assert "no errors: 1 link, 2 devices, 21 tags" in done.output


def test_sniff_summarises_a_recording(tmp_path):
    database = tmp_path / "pump.dbc"
    database.write_text('BO_ 291 Pump: 8 X\n SG_ Flow : 0|8@1+ (0.5,0) [0|0] "l/min" X\n')
    log = tmp_path / "bus.log"
    log.write_text(
        "".join(f"({10 + index / 10}) can0 123#{index:02X}\n" for index in range(11)) + "(12) can0 #\n"
    )
    done = gateway("can", "sniff", log, "--database", database)
    assert done.output.splitlines()[1].split("\t") == ["0x123", "", "Pump", "11", "10", "0A", "Flow 5 l/min"]
    assert "bus.log:12: found '(12) can0 #'" in done.output


@pytest.mark.parametrize("terminal", [{}, {"FORCE_COLOR": "1", "TERM": "xterm"}], ids=["pipe", "terminal"])
def test_sniffing_a_bus_needs_no_unicode(terminal):
    done = CliRunner(charset="ascii", env=terminal).invoke(
        cli, ["can", "sniff", "quiet", *VIRTUAL, "--for", "100ms"], catch_exceptions=False
    )
    assert done.exit_code == 0
    assert ("quiet" if terminal else "identifier\tfrom") in done.output


def test_probe_asks_a_canopen_node_for_its_type_and_name(monkeypatch):
    listener, sent = probe.Listener(), []
    responses = {"4000100000000000": "4300100092010200", "4008100000000000": "43081000" + b"AX-5".hex()}

    async def send(_bus, frame):
        sent.append(frame[0])
        if frame[0] == 0x605:
            listener.record([(0x585, bytes.fromhex(responses[frame[1].hex()]), 0)])

    monkeypatch.setattr(probe, "send", send)
    monkeypatch.setattr(probe, "SDO_TIMEOUT_NS", 600 * 10**9)
    listener.record([(0x705, b"\x05", 0)])
    run(listener.request_identities(None))
    assert sent == [0x18EAFFFE | EXTENDED, 0x605, 0x605]
    report = "\n".join(listener.report(1.0))
    assert "AX-5" in report
    assert "402" in report
