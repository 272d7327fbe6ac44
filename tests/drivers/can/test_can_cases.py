"""Test cases in device maps, and `gateway explain`: frames to values and commands to frames."""

import pytest

from drivers.can import cases, explain
from drivers.can.assemble import compile_link
from gateway.config.load import load
from gateway.core.quality import describe
from gateway.pipeline.plan.kinds import kinds

MACHINE = """
    tags:
      speed: {at: "0x181:0|16@1+ (0.1,0)", range: [0, 3000], write: {}}
      state: {at: "0x00000181:7|4@0+", type: int}
"""
ENGINE = """
    source: 3
    tags:
      speed: {at: "spn:190", write: {}}
      vin: {at: vin}
      faults: {at: dm1:count}
"""
DRIVE = """
    node: 5
    tags:
      status: {at: "0x6041/0:uint16"}
      target: {at: "0x60FF/0:int32", write: {}}
"""


def compile_parts(folder, device):
    config = folder / "gateway.yaml"
    link = "links: {bus: {driver: can, channel: can0, address: 0xF9}}"
    config.write_text(f"version: 1\ngateway: {{name: gw}}\n{link}\ndevices:\n  one:\n    link: bus{device}")
    site = load(config, kinds())
    parts = compile_link(site.links["bus"], site.devices_of("bus"), site.scans)
    assert not parts.problems
    return parts


@pytest.mark.parametrize(
    ("device", "given", "expected"),
    [
        (MACHINE, {"0x181": bytes.fromhex("e803")}, {"speed": (100.0, "good")}),
        (MACHINE, {0x181: (0xFF, 0xFF)}, {"speed": (6553.5, "uncertain/out-of-range")}),
        (MACHINE, {"0x00000181": b"\x52"}, {"state": (5, "good")}),
        (
            ENGINE,
            {"pgn:61444": bytes.fromhex("ffffff401fffffff"), "pgn:65226": bytes.fromhex("04ff6400050100ff")},
            {"speed": (1000.0, "good"), "faults": (1, "good")},
        ),
        (ENGINE, {"pgn:0xFEEC": b"1ABCDEFGHIJKLMNOP*"}, {"vin": ("1ABCDEFGHIJKLMNOP", "good")}),
        (ENGINE, {"0x0CF00403": bytes.fromhex("ffffff00ffffffff")}, {"speed": (None, "bad/invalid")}),
        (DRIVE, {"0x6041/0": b"\x37\x02"}, {"status": (0x237, "good")}),
    ],
)
def test_frames_give_values(tmp_path, device, given, expected):
    values = cases.read_case(compile_parts(tmp_path, device), given)
    assert {tag: (values[tag][0], describe(values[tag][1])) for tag in expected} == expected


@pytest.mark.parametrize(
    ("device", "command", "given", "expected"),
    [
        (MACHINE, ("speed", 50), {"0x181": b"\0\0\x77"}, ["00000181 f40177"]),
        (ENGINE, ("speed", 1000), {}, ["98f004f9 ffffff401fffffff"]),
        (DRIVE, ("target", -2), {"0x60FF/0": bytes(4)}, ["00000605 23ff6000feffffff"]),
    ],
)
def test_a_command_gives_frames(tmp_path, device, command, given, expected):
    sent = cases.write_case(compile_parts(tmp_path, device), *command, given)
    assert [f"{frame[:4].hex()} {frame[4:].hex()}" for frame in sent] == expected


@pytest.mark.parametrize("device", [ENGINE, DRIVE, ENGINE.replace("source: 3", "name: engine@0x00")])
def test_explain_logs_nothing(tmp_path, device, caplog):
    caplog.set_level("DEBUG")
    parts = compile_parts(tmp_path, device)
    tag = next(iter(parts.devices[0].tags))
    explain.read_steps(parts, "one", tag, bytes(8))
    assert caplog.messages == []


def test_j1939_message_is_described_by_name_and_pgn(tmp_path):
    explanation = explain.read_steps(compile_parts(tmp_path, ENGINE), "one", "speed", bytes(8))
    assert explanation.steps[0].how.startswith("EEC1 (PGN 61444), 8 bytes")


def test_invalid_cases_are_rejected(tmp_path):
    parts = compile_parts(tmp_path, MACHINE)
    with pytest.raises(ValueError, match="found 'hr:5', expected an identifier such as 0x181"):
        cases.read_case(parts, {"hr:5": b"\0"})
    with pytest.raises(ValueError, match="found no frame of 0x181 yet"):
        cases.write_case(parts, "speed", 5, {})
    with pytest.raises(ValueError, match="found no writable tag state, expected one of speed"):
        cases.write_case(parts, "state", 5, {})


def test_the_bits_of_a_big_endian_signal_are_drawn(tmp_path):
    explanation = explain.read_steps(compile_parts(tmp_path, MACHINE), "one", "state", b"\x52\x00")
    bits = next(step for step in explanation.steps if step.name == "bits")
    assert bits.how.splitlines() == [
        "4 bits, big-endian, unsigned: the highest is bit 7 of byte 0",
        "byte  7 6 5 4 3 2 1 0",
        "   0  0 1 0 1 · · · ·",
    ]
    assert (explanation.value, explanation.quality) == (5, 0)
