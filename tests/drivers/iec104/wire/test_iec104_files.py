"""Fetching files: a transfer as it was traced, and stations that err.

The trace: a controlling station fetches the file 1 of six octets, 2024-06-19
(blog.csdn.net/YSF2017_3/article/details/139842432); T is the controlling station, as there.
"""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.iec104.wire.asdu import Asdu, Codec
from drivers.iec104.wire.files import AcknowledgeQualifier, Fetch, LastQualifier, checksum
from drivers.iec104.wire.terms import Cause, TypeId
from gateway.core.errors import RemoteProtocolError
from tests.drivers.iec104.driver_rig import TRACE

CODEC = Codec()


def test_a_transfer_as_it_was_traced() -> None:
    fetch = Fetch(common_address=1, address=0, name=1)
    said = [fetch.begin()]
    for line in TRACE.strip().splitlines():
        asdu = bytes.fromhex(line[2:])[6:]
        if line[0] == "T":
            assert CODEC.encode(said.pop(0)) == asdu
        else:
            said += fetch.take(CODEC.decode(asdu))
    assert (fetch.is_done, bytes(fetch.data), said) == (True, b"123456", [])


def station(type_id: TypeId, *row: object, name: int = 1) -> Asdu:
    columns = tuple((one,) for one in (name, *row))
    return Asdu(type_id, Cause.FILE_TRANSFER, 1, (0,), columns)


def ready(data: bytes) -> Asdu:
    return station(TypeId.F_FR_NA_1, len(data).to_bytes(3, "little"), 0)


def section(number: int, data: bytes, size: int, *, wrong: int = 0) -> list[Asdu]:
    """Ready, in segments, ended."""
    pieces = [data[at : at + size] for at in range(0, len(data), size)]
    return [
        station(TypeId.F_SR_NA_1, number, len(data).to_bytes(3, "little"), 0),
        *[station(TypeId.F_SG_NA_1, number, piece) for piece in pieces],
        station(TypeId.F_LS_NA_1, number, LastQualifier.SECTION, checksum(data) ^ wrong),
    ]


@given(st.lists(st.binary(max_size=600), max_size=5), st.integers(1, 230), st.data())
def test_sections_and_segments_of_any_size(parts: list[bytes], size: int, data: st.DataObject) -> None:
    whole = b"".join(parts)
    fetch = Fetch(common_address=1, address=0, name=1)
    fetch.begin()
    fetch.take(ready(whole))
    for number, part in enumerate(parts, 1):
        if data.draw(st.booleans()):  # a section that was spoiled is refused, and comes once more
            for asdu in section(number, part, size, wrong=1):
                answers = fetch.take(asdu)
            assert answers[0].column("afq") == (AcknowledgeQualifier.SECTION_REFUSED,)
        for asdu in section(number, part, size):
            answers = fetch.take(asdu)
        assert answers[0].column("afq") == (AcknowledgeQualifier.SECTION,)
    fetch.take(station(TypeId.F_LS_NA_1, len(parts), LastQualifier.FILE, checksum(whole)))
    assert (fetch.is_done, bytes(fetch.data)) == (True, whole)


@pytest.mark.parametrize(
    ("asdus", "reason"),
    [
        ([station(TypeId.F_FR_NA_1, b"\0\0\0", 0x80)], "has it not ready"),
        ([ready(b"x"), station(TypeId.F_SR_NA_1, 1, b"\1\0\0", 0x80)], "section 1 is not ready"),
        ([ready(b"xy"), *section(1, b"x", 9), station(TypeId.F_LS_NA_1, 1, LastQualifier.FILE, 120)],
         "found 1 octets with checksum 120, expected 2 with 120"),
        ([station(TypeId.F_SC_NA_1, 0, 1)], "refuses the call"),
        ([ready(b"x"), station(TypeId.F_LS_NA_1, 1, 9, 0)], "found LSQ 9, expected 1 to 4"),
    ],
)  # fmt: skip
def test_a_station_that_errs_or_refuses(asdus: list[Asdu], reason: str) -> None:
    fetch = Fetch(common_address=1, address=0, name=1)
    fetch.begin()
    for asdu in asdus[:-1]:
        fetch.take(asdu)
    with pytest.raises(RemoteProtocolError, match=reason):
        fetch.take(asdus[-1])


def test_another_file_is_nobodys_business() -> None:
    fetch = Fetch(common_address=1, address=0, name=1)
    assert fetch.take(station(TypeId.F_SG_NA_1, 1, b"x", name=2)) == []
