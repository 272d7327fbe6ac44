"""Fetching files: a traced transfer, and faulty stations.

In the trace, a controlling station fetches file 1 of six octets on 2024-06-19
(blog.csdn.net/YSF2017_3/article/details/139842432). T marks the controlling station, as in the source.
"""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.iec104.wire.asdu import Asdu, Codec
from drivers.iec104.wire.files import AcknowledgeQualifier, FileReceiver, LastQualifier, checksum
from drivers.iec104.wire.terms import Cause, TypeId
from gateway.core.errors import RemoteProtocolError
from tests.drivers.iec104.driver_rig import TRACE

CODEC = Codec()


def test_traced_transfer() -> None:
    fetch = FileReceiver(common_address=1, address=0, name=1)
    requests = [fetch.start()]
    for line in TRACE.strip().splitlines():
        asdu = bytes.fromhex(line[2:])[6:]
        if line[0] == "T":
            assert CODEC.encode(requests.pop(0)) == asdu
        else:
            requests += fetch.handle(CODEC.decode(asdu))
    assert (fetch.is_done, bytes(fetch.data), requests) == (True, b"123456", [])


def station(type_id: TypeId, *row: object, name: int = 1) -> Asdu:
    columns = tuple((element,) for element in (name, *row))
    return Asdu(type_id, Cause.FILE_TRANSFER, 1, (0,), columns)


def ready(data: bytes) -> Asdu:
    return station(TypeId.F_FR_NA_1, len(data).to_bytes(3, "little"), 0)


def section(number: int, data: bytes, size: int, *, wrong: int = 0) -> list[Asdu]:
    """Return the ASDUs of one section: section ready, segments and last segment."""
    chunks = [data[at : at + size] for at in range(0, len(data), size)]
    return [
        station(TypeId.F_SR_NA_1, number, len(data).to_bytes(3, "little"), 0),
        *[station(TypeId.F_SG_NA_1, number, chunk) for chunk in chunks],
        station(TypeId.F_LS_NA_1, number, LastQualifier.SECTION, checksum(data) ^ wrong),
    ]


@given(st.lists(st.binary(max_size=600), max_size=5), st.integers(1, 230), st.data())
def test_sections_and_segments_of_any_size(parts: list[bytes], size: int, data: st.DataObject) -> None:
    content = b"".join(parts)
    fetch = FileReceiver(common_address=1, address=0, name=1)
    fetch.start()
    fetch.handle(ready(content))
    for number, part in enumerate(parts, 1):
        if data.draw(st.booleans()):  # a corrupted section is rejected and resent
            for asdu in section(number, part, size, wrong=1):
                responses = fetch.handle(asdu)
            assert responses[0].column("afq") == (AcknowledgeQualifier.SECTION_REFUSED,)
        for asdu in section(number, part, size):
            responses = fetch.handle(asdu)
        assert responses[0].column("afq") == (AcknowledgeQualifier.SECTION,)
    fetch.handle(station(TypeId.F_LS_NA_1, len(parts), LastQualifier.FILE, checksum(content)))
    assert (fetch.is_done, bytes(fetch.data)) == (True, content)


@pytest.mark.parametrize(
    ("asdus", "reason"),
    [
        ([station(TypeId.F_FR_NA_1, b"\0\0\0", 0x80)], "reports that the file is not ready"),
        ([ready(b"x"), station(TypeId.F_SR_NA_1, 1, b"\1\0\0", 0x80)], "section 1 is not ready"),
        ([ready(b"xy"), *section(1, b"x", 9), station(TypeId.F_LS_NA_1, 1, LastQualifier.FILE, 120)],
         "found 1 octets with checksum 120, expected 2 with 120"),
        ([station(TypeId.F_SC_NA_1, 0, 1)], "rejected the request"),
        ([ready(b"x"), station(TypeId.F_LS_NA_1, 1, 9, 0)], "found LSQ 9, expected 1 to 4"),
    ],
)  # fmt: skip
def test_station_errors_and_rejections_are_raised(asdus: list[Asdu], reason: str) -> None:
    fetch = FileReceiver(common_address=1, address=0, name=1)
    fetch.start()
    for asdu in asdus[:-1]:
        fetch.handle(asdu)
    with pytest.raises(RemoteProtocolError, match=reason):
        fetch.handle(asdus[-1])


def test_segments_of_another_file_are_ignored() -> None:
    fetch = FileReceiver(common_address=1, address=0, name=1)
    assert fetch.handle(station(TypeId.F_SG_NA_1, 1, b"x", name=2)) == []
