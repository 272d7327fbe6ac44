"""Decode IEC 104 frames with Wireshark."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

from drivers.iec104.wire import elements
from drivers.iec104.wire.asdu import Asdu, Codec
from drivers.iec104.wire.elements import LAYOUTS
from drivers.iec104.wire.terms import Cause, TypeId
from drivers.iec104.wire.timetag import Cp24Time2a, Cp56Time2a, encode_cp56
from tests.drivers.iec104.octets import codes, encode_cp24
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

CODEC = Codec()
CP56 = Cp56Time2a(59_999, 59, 23, 31, 12, 26, 4, invalid=True, substituted=True, summer=True)
CP24 = Cp24Time2a(12_345, 59, invalid=True, substituted=True)
# Two objects of every type: each field takes the first value in the first object, the second in the second.
VALUES: dict[str, tuple[Any, Any]] = {
    "siq": (0x91, 0x60), "diq": (0xB2, 0x41), "vti": (elements.vti(-64, transient=True), elements.vti(63)),
    "qds": (0xD1, 0x20), "qdp": (0xF8, 0x08), "bsi": (0xDEADBEEF, 1), "nva": (-32768, 12345),
    "sva": (-32768, 12345), "value": (-1.5, 3.25e7), "counter": (-(1 << 31), 99), "bcr": (0xFF, 0x05),
    "status": (0xA5A5, 1), "changes": (0x5A5A, 2), "sep": (0xFA, 0x01), "spe": (0x3F, 0x01),
    "oci": (0x0F, 0x02), "elapsed": (59_999, 1), "sco": (elements.command(1, pulse=2, select=True), 0),
    "dco": (elements.command(2, pulse=1, select=True), 1), "rco": (elements.command(1, pulse=3), 0x82),
    "qos": (0x81, 0x7F), "coi": (0x82, 1), "qoi": (20, 36), "qcc": (0x45, 0x81), "fbp": (0x55AA, 1),
    "tsc": (0x1234, 1), "qrp": (1, 2), "qpm": (0xC4, 1), "qpa": (3, 1),
}  # fmt: skip
# Limits of what Wireshark 4.0 decodes.
HEAD_ONLY = {  # types whose objects it does not decode
    *range(17, 21), *range(38, 41), TypeId.C_RD_NA_1, TypeId.C_TS_NA_1, TypeId.C_CD_NA_1, TypeId.C_TS_TA_1,
    TypeId.P_AC_NA_1, *range(120, 128),
}  # fmt: skip


def sample_asdu(type_id: int) -> Asdu:
    """Return an ASDU with two objects of this type, or one for commands and system functions."""
    layout = LAYOUTS[type_id]
    objects = 1 if type_id >= TypeId.C_SC_NA_1 else 2
    columns = []
    for name, code in zip(layout.fields, codes(layout.format), strict=True):
        if name == "time":
            tags = (encode_cp56(CP56),) * 2 if code == "7s" else (encode_cp24(CP24),) * 2
        elif code.endswith("s"):
            tags = (bytes(range(1, int(code[:-1]) + 1)),) * 2
        else:
            tags = VALUES.get(name, (1, 2))
        columns.append(tags[:objects])
    return Asdu(
        type_id, Cause.SPONTANEOUS, 0xABCD, (0xFEDCBA, 7)[:objects], tuple(columns),
        negative=True, test=True, originator=99,
    )  # fmt: skip


def dissect(folder: Path, frames: list[bytes]) -> list[dict[str, Any]]:
    """Return Wireshark's layers for each frame, as sent from port 2404."""
    dump = "".join(f"I\n000000 {frame.hex(' ')}\n" for frame in frames)
    capture = folder / "frames.pcap"
    subprocess.run(
        [require("text2pcap"), "-q", "-D", "-T", "2404,40000", "-", str(capture)],
        input=dump.encode(),
        check=True,
        capture_output=True,
        timeout=scaled_timeout(30),
    )
    output = subprocess.run(
        [require("tshark"), "-r", str(capture), "-T", "json", "-J",
         "iec60870_104 iec60870_asdu _ws.malformed _ws.expert"],
        check=True,
        capture_output=True,
        timeout=scaled_timeout(60),
    ).stdout  # fmt: skip
    layers = [packet["_source"]["layers"] for packet in json.loads(output)]
    assert len(layers) == len(frames)
    return layers


def clean(layers: dict[str, Any]) -> dict[str, Any]:
    """Assert that nothing is malformed and return the ASDU layer."""
    assert "malformed" not in json.dumps(layers), layers
    return layers["iec60870_asdu"]
