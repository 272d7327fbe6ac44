"""Serving files: the station's side of a traced transfer, and both ends together."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from drivers.iec104.wire.asdu import Asdu, Codec
from drivers.iec104.wire.file_transfer import SECTION_SIZE, FileSender, file_ready
from drivers.iec104.wire.files import Call, FileReceiver
from drivers.iec104.wire.terms import TypeId
from tests.drivers.iec104.driver_rig import TRACE

CODEC = Codec()


def file_responses(offer: FileSender | None, data: bytes, asdu: Asdu) -> tuple[FileSender, list[Asdu]]:
    """Return the sender and the responses of a station that has this one file."""
    if offer is None:
        return FileSender(data, segment_size=CODEC.segment_capacity()), [file_ready(asdu, len(data))]
    responses = offer.handle(asdu)
    assert responses is not None
    return offer, list(responses)


def test_station_sends_the_same_bytes_as_the_trace() -> None:
    responses: list[Asdu] = []
    offer: FileSender | None = None
    for line in TRACE.strip().splitlines():
        octets = bytes.fromhex(line[2:])[6:]
        if line[0] == "R":
            assert CODEC.encode(responses.pop(0)) == octets
        else:
            offer, more = file_responses(offer, b"123456", CODEC.decode(octets))
            responses += more
    assert offer is not None
    assert (offer.is_done, responses) == (True, [])


@given(st.integers(0, 3 * SECTION_SIZE), st.binary(min_size=1, max_size=99))
def test_a_file_of_any_size_arrives(size: int, pattern: bytes) -> None:
    data = (pattern * (size // len(pattern) + 1))[:size]
    fetch = FileReceiver(common_address=1, address=0, name=1)
    requests, offer = [fetch.start()], None
    while requests:
        offer, responses = file_responses(offer, data, CODEC.decode(CODEC.encode(requests.pop(0))))
        for asdu in responses:
            requests += fetch.handle(CODEC.decode(CODEC.encode(asdu)))
    assert (fetch.is_done, bytes(fetch.data)) == (True, data)


def test_invalid_calls_are_rejected() -> None:
    request = FileReceiver(common_address=1, address=0, name=1).start()
    offer = FileSender(b"x", segment_size=200)
    for section, qualifier in ((2, Call.SECTION), (0, 9), (0, Call.SELECT_FILE)):
        call = Asdu(request.type_id, 13, 1, (0,), ((1,), (section,), (int(qualifier),)))
        assert offer.handle(call) is None
    (resent,) = offer.handle(Asdu(TypeId.F_AF_NA_1, 13, 1, (0,), ((1,), (1,), (0x24,)))) or ()
    assert resent.type_id == TypeId.F_SR_NA_1, "refused for its checksum: once more"
    ended = offer.handle(Asdu(request.type_id, 13, 1, (0,), ((1,), (0,), (int(Call.DEACTIVATE_FILE),))))
    assert ended is not None
    assert [asdu.column("lsq") for asdu in ended] == [(2,)]
    assert offer.is_done
