"""Handing out files: the station's side of a traced transfer, and both ends together."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from drivers.iec104.wire.asdu import Asdu, Codec
from drivers.iec104.wire.file_transfer import SECTION_SIZE, FileSender, file_ready
from drivers.iec104.wire.files import Call, Fetch
from drivers.iec104.wire.terms import TypeId
from tests.drivers.iec104.driver_rig import TRACE

CODEC = Codec()


def answers(offer: FileSender | None, data: bytes, asdu: Asdu) -> tuple[FileSender, list[Asdu]]:
    """Of a station that has this one file."""
    if offer is None:
        return FileSender(data, segment_size=CODEC.segment_room()), [file_ready(asdu, len(data))]
    found = offer.take(asdu)
    assert found is not None
    return offer, list(found)


def test_the_station_of_a_traced_transfer_says_the_same_octets() -> None:
    said: list[Asdu] = []
    offer: FileSender | None = None
    for line in TRACE.strip().splitlines():
        octets = bytes.fromhex(line[2:])[6:]
        if line[0] == "R":
            assert CODEC.encode(said.pop(0)) == octets
        else:
            offer, more = answers(offer, b"123456", CODEC.decode(octets))
            said += more
    assert offer is not None
    assert (offer.is_done, said) == (True, [])


@given(st.integers(0, 3 * SECTION_SIZE), st.binary(min_size=1, max_size=99))
def test_a_file_of_any_size_arrives(size: int, pattern: bytes) -> None:
    data = (pattern * (size // len(pattern) + 1))[:size]
    fetch = Fetch(common_address=1, address=0, name=1)
    asked, offer = [fetch.begin()], None
    while asked:
        offer, said = answers(offer, data, CODEC.decode(CODEC.encode(asked.pop(0))))
        for asdu in said:
            asked += fetch.take(CODEC.decode(CODEC.encode(asdu)))
    assert (fetch.is_done, bytes(fetch.data)) == (True, data)


def test_what_makes_no_sense_is_refused() -> None:
    request = Fetch(common_address=1, address=0, name=1).begin()
    offer = FileSender(b"x", segment_size=200)
    for section, what in ((2, Call.SECTION), (0, 9), (0, Call.SELECT_FILE)):
        asked = Asdu(request.type_id, 13, 1, (0,), ((1,), (section,), (int(what),)))
        assert offer.take(asked) is None
    (again,) = offer.take(Asdu(TypeId.F_AF_NA_1, 13, 1, (0,), ((1,), (1,), (0x24,)))) or ()
    assert again.type_id == TypeId.F_SR_NA_1, "refused for its checksum: once more"
    ended = offer.take(Asdu(request.type_id, 13, 1, (0,), ((1,), (0,), (int(Call.DEACTIVATE_FILE),))))
    assert ended is not None
    assert [one.column("lsq") for one in ended] == [(2,)]
    assert offer.is_done
