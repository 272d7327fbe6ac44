"""Decode CAN frames with Wireshark, as an independent reference."""

from __future__ import annotations

import struct
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path

from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

SOCKETCAN = 227  # link type of a capture


def dissect(folder: Path, frames: Iterable[tuple[int, bytes]], fields: Sequence[str]) -> list[list[str]]:
    """Return the given fields (`PROTOCOL.NAME`) of each frame.

    A frame is an identifier with flags, and data.
    """
    capture, protocol = folder / "frames.pcap", fields[0].partition(".")[0]
    octets = [struct.pack(">IB3x", identifier, len(data)) + data for identifier, data in frames]
    subprocess.run(
        [require("text2pcap"), "-q", "-l", str(SOCKETCAN), "-", str(capture)],
        input="".join(f"000000 {packet.hex(' ')}\n" for packet in octets).encode(),
        check=True,
        capture_output=True,
        timeout=scaled_timeout(30),
    )
    names = [option for field in fields for option in ("-e", field)]
    output = subprocess.run(
        [require("tshark"), "-r", str(capture), "-d", f"can.subdissector,{protocol}", "-T", "fields", *names],
        check=True,
        capture_output=True,
        timeout=scaled_timeout(60),
    ).stdout.decode()
    return [line.split("\t") for line in output.splitlines()]
