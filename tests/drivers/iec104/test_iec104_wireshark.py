"""Wireshark decodes every type that we encode, with the same values and no errors."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from drivers.iec104.wire import apci
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.elements import LAYOUTS
from drivers.iec104.wire.terms import Function, TypeId
from tests.drivers.iec104.dissector import CODEC, CP24, CP56, HEAD_ONLY, clean, dissect, sample_asdu

SHOWN = {
    "siq": ("siq", 16), "diq": ("diq", 16), "vti": ("vti", 16), "qds": ("qds", 16), "sva": ("scalval", 10),
    "counter": ("bcr.count", 10), "sco": ("sco", 16), "dco": ("dco", 16), "rco": ("rco", 16),
    "qos": ("qos", 16), "coi": ("coi", 16), "qoi": ("qoi", 10), "qcc": ("qcc", 16), "qrp": ("qrp", 10),
    "qpm": ("qpm", 16),
}  # fmt: skip


def check_field(decoded: dict[str, Any], name: str, value: Any) -> None:
    prefix = "iec60870_asdu."
    if name == "time":
        if len(value) == 3:
            tree = decoded[f"{prefix}cp24time_tree"]
            fields = [int(tree[f"{prefix}cp24time.{part}"]) for part in ("ms", "min", "iv")]
            assert fields == [CP24.millisecond, CP24.minute, 1]
            return
        tree = decoded[f"{prefix}cp56time_tree"]
        parts = ("ms", "min", "gen", "iv", "hour", "su", "day", "dow", "month", "year")
        assert [int(tree[f"{prefix}cp56time.{part}"]) for part in parts] == [
            CP56.millisecond, CP56.minute, 1, 1, CP56.hour, 1, CP56.day, CP56.day_of_week,
            CP56.month, CP56.year,
        ]  # fmt: skip
    elif name == "bsi":  # shown in octet order; bit 1 of the string is the lowest bit of the first octet
        assert int(decoded[f"{prefix}bitstring"], 16) == int.from_bytes(value.to_bytes(4, "little"), "big")
    elif name == "value":
        assert float(decoded[f"{prefix}float"]) == value
    elif name == "nva":
        assert float(decoded[f"{prefix}normval"]) == pytest.approx(value / 32768, abs=1e-6)
    elif name == "bcr":
        fields = [int(decoded[f"{prefix}bcr.{part}"]) for part in ("sq", "cy", "ca", "iv")]
        assert fields == [value & 0x1F, value >> 5 & 1, value >> 6 & 1, value >> 7]
    elif name in SHOWN:
        field, base = SHOWN[name]
        assert int(decoded[prefix + field], base) == value, name


@pytest.mark.interop
def test_wireshark_reads_every_type_with_the_same_values(tmp_path: Path) -> None:
    sent = [sample_asdu(type_id) for type_id in LAYOUTS]
    frames = [apci.i_frame(n, 32_767 - n, CODEC.encode(asdu)) for n, asdu in enumerate(sent)]
    for number, (asdu, layers) in enumerate(zip(sent, dissect(tmp_path, frames), strict=True)):
        decoded = clean(layers)
        control = layers["iec60870_104"]
        assert [int(control[f"iec60870_104.{name}"]) for name in ("tx", "rx")] == [number, 32_767 - number]
        heads = ("typeid", "numix", "causetx", "nega", "test", "oa", "addr", "sq")
        assert [int(decoded[f"iec60870_asdu.{name}"]) for name in heads] == [
            asdu.type_id, len(asdu.addresses), 3, 1, 1, 99, 0xABCD, 0,
        ]  # fmt: skip
        if asdu.type_id in HEAD_ONLY:
            # if Wireshark starts decoding this type, check it here too
            assert not any(key.startswith("IOA") for key in decoded)
            continue
        for n, address in enumerate(asdu.addresses):
            fields = decoded[f"IOA: {address}"]
            assert int(fields["iec60870_asdu.ioa"]) == address
            for name, column in zip(LAYOUTS[asdu.type_id].fields, asdu.columns, strict=True):
                check_field(fields, name, column[n])


@pytest.mark.interop
def test_wireshark_reads_a_sequence(tmp_path: Path) -> None:
    asdu = Asdu(TypeId.M_ME_NB_1, 20, 1, range(1000, 1100 - 25), (tuple(range(75)), (0,) * 75), sequence=True)
    (layers,) = dissect(tmp_path, [apci.i_frame(0, 0, CODEC.encode(asdu))])
    decoded = clean(layers)
    assert (decoded["iec60870_asdu.sq"], decoded["iec60870_asdu.numix"]) == ("1", "75")
    values = [int(decoded[f"IOA: {address}"]["iec60870_asdu.scalval"]) for address in asdu.addresses]
    assert values == list(range(75))


@pytest.mark.interop
def test_wireshark_reads_control_frames_and_a_segment_of_a_file(tmp_path: Path) -> None:
    segment = Asdu(TypeId.F_SG_NA_1, 13, 1, (7,), ((1,), (2,), (b"abc",)))
    frames = [*map(apci.u_frame, Function), apci.s_frame(12_345), apci.i_frame(0, 0, CODEC.encode(segment))]
    *controls, supervision, data = dissect(tmp_path, frames)
    functions = [int(layers["iec60870_104"]["iec60870_104.utype"], 16) for layers in controls]
    assert functions == [function >> 2 for function in Function]
    assert supervision["iec60870_104"]["iec60870_104.rx"] == "12345"
    assert clean(data)["iec60870_asdu.typeid"] == "125"
