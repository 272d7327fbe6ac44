"""Interoperability with Zephyr 4.4 and MCUboot."""

import re
import struct
from hashlib import sha256
from pathlib import Path

import pytest
from click.testing import CliRunner
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from gateway.features.demo.ports import free_port
from gateway.fleet.cli.cancel_firmware import cancel_firmware
from tests.drivers.dicom.namespace import run_in_namespace
from tests.drivers.rtos.boards import MICROBIT, linux_board, microbit, probe
from tests.drivers.rtos.commands import ALLOWED, TOKEN, write
from tests.drivers.rtos.flash_memory import power_cycle
from tests.drivers.rtos.over_udp import probe_over_udp
from tests.firmware_bridge.agent_board import boiler_board
from tests.support.peers import LOOPBACK, require
from tests.system.conftest import make_gateway  # noqa: F401 - a fixture
from tests.system.waiting import until

pytestmark = pytest.mark.interop


def test_probe_over_serial_port(tmp_path):
    with linux_board("serial_bigrx", tmp_path) as port:
        code, output = probe("--port", port, "info")
        assert code == 0, output
        assert "native_sim/native" in output
        _, output = probe("--port", port, "tasks")
        tasks = [re.split(r"\s{2,}", line) for line in output.splitlines()[1:]]
        assert {"#0", "idle", "sysworkq"} <= {task[0] for task in tasks}, "one has no name"
        assert [int(task[1]) for task in tasks] == sorted(int(task[1]) for task in tasks)
        assert "smp_svr_stats.ticks" in probe("--port", port, "statistics", "smp_svr_stats")[1]
        code, output = probe("--port", port, "statistics")
        assert code == 0, output
        assert "smp_svr_stats.ticks" in output
        assert re.search(r"group \w+: the response does not fit", output)
        assert probe("--port", port, "images") == (
            1,
            "rejected by the board: the firmware does not support this command (error 8)\n",
        )
        assert probe("--port", port, "--yes", "shell", "kernel", "version") == (0, "Zephyr version 4.4.0\n")
        code, output = probe("--port", port, "selftest")
        assert code == 0, output
        assert re.search("50 echoes +works", output)
        assert re.search("images +missing in the firmware", output)
        code, output = probe("--port", port, "reset")
        assert code == 2
        assert "pass --yes to confirm" in output


def test_files_are_uploaded_and_downloaded(tmp_path):
    original, back = tmp_path / "recipe.txt", tmp_path / "back.txt"
    original.write_bytes(bytes(range(256)) * 12)
    with linux_board("serial_fs", tmp_path) as port:
        result = probe("--port", port, "--yes", "write-file", str(original), "/lfs1/recipe.txt")
        assert result == (0, "/lfs1/recipe.txt: 3072 bytes\n")
        assert probe("--port", port, "read-file", "/lfs1/recipe.txt", str(back))[0] == 0
        assert back.read_bytes() == original.read_bytes()
        assert "no such file" in probe("--port", port, "read-file", "/lfs1/other", str(back))[1]


def test_probe_over_udp(tmp_path):
    require("zephyr-native")
    run_in_namespace(probe_over_udp, tmp_path)


def test_board_statistics_are_read_as_tags(tmp_path, make_gateway):  # noqa: F811 - as above
    tags = {
        "stack": {"at": "task:sysworkq.stack_free", "scan": "quick"},
        "state": {"at": "task:idle.state", "scan": "quick"},
        "ticks": {"at": "statistic:smp_svr_stats.ticks", "scan": "quick"},
        "gone": {"at": "task:motor.load", "scan": "quick"},
        "pool": {"at": "pool:small.free", "scan": "quick"},
    }

    def good(gateway):
        return {
            name: point["value"] for name, point in gateway.points().items() if point["quality"] == "good"
        }

    with linux_board("serial_bigrx", tmp_path) as port:
        gateway = make_gateway(
            {
                "version": 1,
                "gateway": {"name": "gw"},
                "http": {"listen": f"{LOOPBACK}:0"},
                "scan": {"quick": "100ms"},
                "links": {"board": {"driver": "rtos", "transport": "serial", "port": port}},
                "devices": {"boiler": {"link": "board", "tags": tags}},
            }
        )
        gateway.start()
        until(lambda: len(good(gateway)) == 3, "the board is read")
        ticks = good(gateway)["boiler/ticks"]
        assert good(gateway)["boiler/stack"] > 1000
        until(lambda: good(gateway)["boiler/ticks"] > ticks, "its counter goes on")
        points = gateway.points()
        assert points["boiler/gone"]["quality"] == "bad/no-such-address"
        assert points["boiler/pool"]["quality"] == "bad/config-fault"
        (device,) = gateway.link("board")["devices"]
        assert "no task 'motor' on the board" in device["reason"]
    until(lambda: not good(gateway), "the board is gone")
    assert {point["quality"] for point in gateway.points().values()} == {"bad/comm-lost"}


def with_version(image, major):
    """Return the image with another major version, as imgtool would sign it without a key."""
    header, _, size = struct.unpack_from("<HHI", image, 8)
    changed = bytearray(image)
    changed[20] = major
    changed[-32:] = sha256(changed[: header + size]).digest()
    return bytes(changed)


@pytest.mark.long
def test_new_firmware_rolls_back_unless_confirmed(tmp_path):
    """An emulated microbit loses messages that would fit its buffer, so they are sent in smaller chunks."""
    new = tmp_path / "new.signed.bin"
    image = (Path(require("zephyr")) / f"{MICROBIT}.signed.bin").read_bytes()
    new.write_bytes(with_version(image, 3)[:-1])

    def slots():
        return [line.split()[:3] for line in board("images")[1].splitlines()[1:]]

    with microbit(tmp_path) as host:

        def board(*args):
            return probe("--transport", "serial_over_tcp", "--host", host, "--yes", *args)

        until(lambda: board("info")[0] == 0, "the board has started")
        code, output = board("upload", str(new))
        assert code == 1
        assert "truncated" in output
        new.write_bytes(with_version(image, 3))
        code, output = board("upload", str(new))
        assert code == 0, output
        assert board("try", "3.0.0")[0] == 0
        assert slots() == [["0/0", "0.0.0", "active,"], ["0/1", "3.0.0", "pending"]]
        board("reset")
        until(lambda: slots()[:1] == [["0/0", "3.0.0", "active"]], "the new firmware runs")
        board("reset")
        until(lambda: slots()[:1] == [["0/0", "0.0.0", "active,"]], "the old firmware is back")
        assert board("try", "3.0.0")[0] == 0
        board("reset")
        until(lambda: slots()[:1] == [["0/0", "3.0.0", "active"]], "the new firmware runs again")
        assert board("confirm")[0] == 0
        board("reset")
        until(lambda: slots()[:1] == [["0/0", "3.0.0", "active,"]], "it stays")


def sign_image(image, key):
    """Return the image with an Ed25519 signature for MCUboot after its hash."""
    header, protected, size = struct.unpack_from("<HHI", image, 8)
    program = image[: header + size + protected]
    digest = sha256(program).digest()
    entries = b"".join(
        struct.pack("<HH", kind, len(content)) + content
        for kind, content in ((0x10, digest), (0x24, key.sign(digest)))
    )
    return program + struct.pack("<HH", 0x6907, 4 + len(entries)) + entries


@pytest.mark.long
@pytest.mark.parametrize("is_cancelled", [False, True], ids=["installed", "cancelled"])
def test_firmware_waits_for_its_condition(tmp_path, make_gateway, is_cancelled):  # noqa: F811 - as above
    key = Ed25519PrivateKey.generate()
    image = with_version((Path(require("zephyr")) / f"{MICROBIT}.signed.bin").read_bytes(), 3)
    (tmp_path / "images").mkdir()
    (tmp_path / "images" / "new.bin").write_bytes(sign_image(image, key))
    (tmp_path / "images" / "foreign.bin").write_bytes(with_version(image, 4))
    keys = {
        "folder": str(tmp_path / "images"),
        "when": "not hall/busy",
        "trial": "2s",
    }
    tags = {"version": {"at": "firmware:version", "write": {}}, "update": {"at": "firmware:update"}}
    control = free_port()
    with microbit(tmp_path, control) as host, boiler_board(tmp_path, key=None) as port:
        board = {
            "driver": "rtos", "transport": "serial_over_tcp", "host": host, "timeout": "1s",
            "image_key": "maker.pem",
        }  # fmt: skip
        gateway = make_gateway(
            {
                "version": 1,
                "gateway": {"name": "gw"},
                "http": {"listen": f"{LOOPBACK}:0", **ALLOWED},
                "scan": {"normal": "500ms"},
                "links": {"board": board, "other": {"driver": "rtos", "host": f"{LOOPBACK}:{port}"}},
                "devices": {
                    "boiler": {"link": "board", "firmware": keys, "tags": tags},
                    "mixer": {"link": "other", "tags": {"speed": {"at": "point:setpoint", "write": {}}}},
                    "hall": {"tags": {"busy": {"expr": "mixer/speed > 50", "result": "bool"}}},
                },
            }
        )
        public = key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
        (gateway.config_dir / "maker.pem").write_bytes(public)
        (gateway.config_dir / "hmi.token").write_text(TOKEN)
        gateway.start()

        def value(name):
            return gateway.points()[name]["value"]

        until(lambda: value("boiler/version") == "0.0.0", "the board is read")
        until(lambda: value("hall/busy") is True, "the hall is busy")
        outcome, reason = write(gateway, "4.0.0", "version")
        assert outcome == "rejected"
        assert "foreign.bin: it is not signed with the configured key" in reason
        assert write(gateway, "5", "version")[0] == "rejected"
        outcome, reason = write(gateway, "3.0.0", "version", within_s=200)
        # On a busy machine, the image is still being sent, or the emulator pauses. The update then continues.
        is_paused = outcome == "unknown" and "still in progress: waiting for the board" in reason
        assert outcome in {"sent", "accepted"} or is_paused, reason
        waits = "waiting to restart: hall/busy is True"
        until(lambda: value("boiler/update") == waits, "it waits", within_s=200)
        if is_cancelled:
            done = CliRunner().invoke(cancel_firmware, ["boiler", f"--state={gateway.state}"])
            assert done.exit_code == 0, done.output
            until(lambda: "3.0.0 cancelled by" in str(value("boiler/update")), "it ends", within_s=60)
        gateway.stop()
        power_cycle((LOOPBACK, control))

        def slots():
            code, output = probe("--transport", "serial_over_tcp", "--host", host, "images")
            return not code and output

        listed = until(slots, "the board has restarted", within_s=60)
        assert re.search(r"0/0 +0.0.0 +active, confirmed", listed)
        assert ("3.0.0" in listed, "pending" in listed) == (not is_cancelled, False)
        if is_cancelled:
            return
        gateway.start()
        until(lambda: value("boiler/update") == waits, "it still waits", within_s=60)
        assert write(gateway, 30, "speed", "mixer")[0] == "sent"
        until(
            lambda: value("boiler/update") == "version 3.0.0 confirmed",
            "the update is confirmed",
            within_s=120,
        )
        until(lambda: value("boiler/version") == "3.0.0", "the new firmware runs")
