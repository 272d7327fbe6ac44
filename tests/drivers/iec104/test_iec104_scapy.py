"""scapy as the reference for types of which Wireshark decodes only the header; its authors had
the standard.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from drivers.iec104.wire import apci
from drivers.iec104.wire.elements import LAYOUTS
from drivers.iec104.wire.terms import TypeId
from drivers.iec104.wire.timetag import decode_cp24, decode_cp56
from tests.drivers.iec104.dissector import CODEC, HEAD_ONLY, sample_asdu
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

READER = Path(__file__).parent / "scapy_reader.py"
QDP = ("iv", "nt", "sb", "bl", "ei")  # from bit 7 downwards, as in a single event


def bits(octet: int, names: tuple[str, ...], top: int = 7) -> dict[str, int]:
    """Return the named bits, from bit `top` downwards."""
    return {name: octet >> top - n & 1 for n, name in enumerate(names)}


def tag(octets: bytes, prefix: str = "") -> dict[str, int]:
    """Return the fields of a CP56Time2a or CP24Time2a under scapy's names."""
    iv = f"{prefix}iv" if prefix else "iv_time"
    short = decode_cp24(octets) if len(octets) == 3 else None
    long = decode_cp56(octets) if short is None else None
    decoded = short or long
    assert decoded is not None
    fields = {
        f"{prefix}sec_milli": decoded.millisecond, f"{prefix}minutes": decoded.minute,
        iv: int(decoded.invalid),
        f"{prefix}gen": int(decoded.substituted),
    }  # fmt: skip
    if long is not None:
        fields |= {
            f"{prefix}hours": long.hour, f"{prefix}su": int(long.summer), f"{prefix}year": long.year,
            f"{prefix}day_of_month": long.day, f"{prefix}weekday": long.day_of_week,
            f"{prefix}month": long.month,
        }  # fmt: skip
    return fields


def size(octets: bytes) -> dict[str, int]:
    """Return the file length as scapy 2.8 reads it: big-endian, unlike the station in the traced transfer."""
    return {"file_length": int.from_bytes(octets, "big")}


START = ("srd", "sie", "sl3", "sl2", "sl1", "gs")
CIRCUITS = ("cl3", "cl2", "cl1", "gc")
FIELDS: dict[str, Callable[[Any], dict[str, int]]] = {
    "sep": lambda octet: bits(octet, QDP) | {"es": octet & 3},
    "spe": lambda octet: bits(octet, START, 5),
    "oci": lambda octet: bits(octet, CIRCUITS, 3),
    "qdp": lambda octet: bits(octet, QDP),
    "time": tag,
    "start": lambda octets: tag(octets, "start_"),
    "stop": lambda octets: tag(octets, "stop_"),
    "fbp": lambda value: {"fbp": value},
    "tsc": lambda value: {"tsc": value},
    "qpa": lambda octet: {"qpa": octet},
    "nof": lambda value: {"file_name": value},
    "nos": lambda octet: {"section_name": octet},
    "lof": size,
    "frq": lambda octet: {"fr_ack": octet >> 7, "fr": octet & 0x7F},
    "srq": lambda octet: {"section_load_state": octet >> 7, "sr": octet & 0x7F},
    "scq": lambda octet: {"errors": octet >> 4, "select_call": octet & 0x0F},
    "lsq": lambda octet: {"lsq": octet},
    "chs": lambda octet: {"checksum": octet},
    "afq": lambda octet: {"errors": octet >> 4, "ack_file_or_sec": octet & 0x0F},
    "sof": lambda octet: bits(octet, ("fa", "for_", "lfd")) | {"status": octet & 0x1F},
}
ELAPSED = {  # scapy's name prefixes for durations, which are not time tags
    17: "elapsed", 38: "elapsed", 18: "prot_act", 39: "prot_act", 19: "prot_cmd", 40: "prot_cmd",
}  # fmt: skip


@pytest.mark.interop
def test_scapy_reads_what_wireshark_does_not() -> None:
    require("scapy")
    left_out = {TypeId.M_PS_NA_1, TypeId.F_SG_NA_1}  # scapy orders the bits of type 20 differently from c104
    sent = [sample_asdu(type_id) for type_id in sorted(HEAD_ONLY - left_out)]
    frames = [apci.i_frame(1, 2, CODEC.encode(asdu)).hex() for asdu in sent]
    output = subprocess.run(
        [sys.executable, str(READER)], input="\n".join(frames), capture_output=True, text=True, check=True,
        timeout=scaled_timeout(50),
    ).stdout  # fmt: skip
    for asdu, line in zip(sent, output.splitlines(), strict=True):
        decoded = json.loads(line)
        assert (decoded["type"], decoded["rest"], len(decoded["objects"])) == (
            asdu.type_id,
            "",
            len(asdu.addresses),
        )
        for n, fields in enumerate(decoded["objects"]):
            expected = {"information_object_address": asdu.addresses[n]}
            for name, column in zip(LAYOUTS[asdu.type_id].fields, asdu.columns, strict=True):
                if name == "elapsed":
                    prefix = ELAPSED.get(asdu.type_id)
                    expected[f"{prefix}_sec_milli" if prefix else "sec_milli"] = column[n]
                else:
                    expected |= FIELDS[name](column[n])
            assert fields | expected == fields, TypeId(asdu.type_id).name
            assert not any(value for name, value in fields.items() if name not in expected), fields
