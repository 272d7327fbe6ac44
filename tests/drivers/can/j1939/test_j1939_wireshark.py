"""Cross-check of J1939 identifiers with Wireshark, which must decode the same PGN, priority and addresses."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from drivers.can.wire.frame import EXTENDED, Frame
from drivers.can.wire.j1939.identifier import has_destination, join, split
from drivers.can.wire.j1939.transport import Transport
from tests.drivers.can import wireshark

FIELDS = ("priority", "pgn", "src_addr", "dst_addr", "data")


def dissect(folder: Path, frames: list[Frame]) -> list[list[str]]:
    """Return the fields that Wireshark decodes from each frame."""
    untimed = [(identifier, data) for identifier, data, _ in frames]
    return wireshark.dissect(folder, untimed, [f"j1939.{field}" for field in FIELDS])


def expected_fields(frame: Frame) -> list[str]:
    """Return the same fields as decoded by the gateway."""
    header = split(frame[0])
    destination = str(header.destination) if has_destination(header.pgn) else ""
    return [str(header.priority), str(header.pgn), str(header.source), destination, frame[1].hex()]


@pytest.mark.interop
def test_wireshark_decodes_random_identifiers_identically(tmp_path: Path) -> None:
    chance = random.Random(1939)
    frames = [(chance.randrange(1 << 29) | EXTENDED, chance.randbytes(8), 0) for _ in range(300)]
    assert dissect(tmp_path, frames) == [expected_fields(frame) for frame in frames]


@pytest.mark.interop
def test_wireshark_decodes_frames_sent_by_gateway(tmp_path: Path) -> None:
    gateway = Transport()
    gateway.set_address(0xF9)
    gateway.send(0xEF00, b"12345678", destination=0x00, priority=3, now_ns=0)
    gateway.send(0xEF00, bytes(100), destination=0x00, now_ns=0)
    gateway.send(0xFEDA, bytes(2), now_ns=0)
    frames = gateway.to_send()
    rows = dissect(tmp_path, frames)
    assert rows == [expected_fields(frame) for frame in frames]
    assert [line[:4] for line in rows] == [
        ["3", str(0xEF00), "249", "0"],
        ["7", str(0xEC00), "249", "0"],
        ["6", str(0xFEDA), "249", ""],
    ]


@pytest.mark.parametrize("pgn", [0xEF00, 0xFEDA, 0x1F004])
def test_identifier_join_and_split_round_trip(pgn: int) -> None:
    destination = 0x33 if has_destination(pgn) else 0xFF
    identifier = join(pgn, source=0xF9, destination=destination, priority=5)
    assert split(identifier) == (5, pgn, destination, 0xF9)
