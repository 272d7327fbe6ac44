"""Wireshark as judge of our identifiers: it finds the same PGN, priority and addresses in each frame."""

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
    """The fields that Wireshark finds in each frame."""
    plain = [(identifier, data) for identifier, data, _ in frames]
    return wireshark.dissect(folder, plain, [f"j1939.{field}" for field in FIELDS])


def expected(frame: Frame) -> list[str]:
    """The same by our own reading."""
    header = split(frame[0])
    destination = str(header.destination) if has_destination(header.pgn) else ""
    return [str(header.priority), str(header.pgn), str(header.source), destination, frame[1].hex()]


@pytest.mark.interop
def test_wireshark_reads_any_identifier_as_we_do(tmp_path: Path) -> None:
    chance = random.Random(1939)
    frames = [(chance.randrange(1 << 29) | EXTENDED, chance.randbytes(8), 0) for _ in range(300)]
    assert dissect(tmp_path, frames) == [expected(frame) for frame in frames]


@pytest.mark.interop
def test_wireshark_reads_what_the_gateway_sends(tmp_path: Path) -> None:
    gateway = Transport()
    gateway.set_address(0xF9)
    gateway.send(0xEF00, b"12345678", destination=0x00, priority=3, now_ns=0)
    gateway.send(0xEF00, bytes(100), destination=0x00, now_ns=0)
    gateway.send(0xFEDA, bytes(2), now_ns=0)
    frames = gateway.to_send()
    found = dissect(tmp_path, frames)
    assert found == [expected(frame) for frame in frames]
    assert [line[:4] for line in found] == [
        ["3", str(0xEF00), "249", "0"],
        ["7", str(0xEC00), "249", "0"],
        ["6", str(0xFEDA), "249", ""],
    ]


@pytest.mark.parametrize("pgn", [0xEF00, 0xFEDA, 0x1F004])
def test_an_identifier_is_taken_apart_as_it_was_made(pgn: int) -> None:
    destination = 0x33 if has_destination(pgn) else 0xFF
    made = join(pgn, source=0xF9, destination=destination, priority=5)
    assert split(made) == (5, pgn, destination, 0xF9)
