"""The frames of requests, and the session's checks of a response."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.slmp.client import write_request
from drivers.slmp.wire.frames import Batch, Session
from gateway.core.errors import RemoteProtocolError
from tests.drivers.slmp.slmp_rig import variable

RESPONSE = bytes.fromhex("d000 00ffff0300 0600 0000 3412 0200")


@pytest.mark.parametrize(
    ("series", "text", "value", "expected"),
    [
        ("q", "D100 DINT", None, "0c00 0000 0104 0000 640000 a8 0200"),
        ("iq-r", "W1A INT", None, "0e00 0000 0104 0200 1a000000 b400 0100"),
        ("l", "M17", None, "0c00 0000 0104 0000 100000 90 0100"),
        ("q", "D100 DINT", -2, "1000 0000 0114 0000 640000 a8 0200 feffffff"),
        ("q", "M100 BOOL[3]", [True, False, True], "0e00 0000 0114 0100 640000 90 0300 1010"),
        ("q", "Y20", True, "0d00 0000 0114 0100 200000 9d 0100 10"),
        ("iq-f", "Y20", True, "0d00 0000 0114 0100 100000 9d 0100 10"),
        ("iq-r", "Y20", False, "0f00 0000 0114 0300 20000000 9d00 0100 00"),
    ],
)
def test_requests(series, text, value, expected):
    target = variable(text)
    if value is None:
        frame = Batch.of_words(target.at.device, target.words(series)).request(series)
    else:
        frame = write_request(target, series, target.encode(value))
    assert frame == bytes.fromhex("5000 00ffff0300" + expected)


def waiting_session():
    session = Session()
    session.send(b"request", 4)
    return session


@pytest.mark.parametrize("size", [1, 8, len(RESPONSE)])
def test_a_response_may_arrive_in_pieces(size):
    session = waiting_session()
    pieces = [RESPONSE[at : at + size] for at in range(0, len(RESPONSE), size)]
    assert [response.data for piece in pieces for response in session.receive(piece, 0)] == [b"\x34\x12\2\0"]
    with pytest.raises(RemoteProtocolError, match="without a request"):
        session.receive(RESPONSE, 0)


@pytest.mark.parametrize(
    ("data", "error"),
    [
        (RESPONSE + RESPONSE, "data after the response"),
        (b"D00000FF03FF00", "in binary code"),
        (bytes.fromhex("d000 00ffff0300 0400 0000 3412"), "found 2 bytes, expected 4"),
        (bytes.fromhex("d000 00ffff0300 ffff"), "the length 65535"),
        (bytes.fromhex("d000 00ffff0300 0100 00"), "the length 1"),
    ],
)
def test_an_invalid_response_is_an_error(data, error):
    with pytest.raises(RemoteProtocolError, match=error):
        waiting_session().receive(data, 0)


@given(st.integers(0, len(RESPONSE)), st.binary(max_size=20))
def test_any_bytes_give_an_error_or_data_of_the_expected_size(kept, rest):
    try:
        responses = waiting_session().receive(RESPONSE[:kept] + rest, 0)
    except RemoteProtocolError:
        return
    assert all(response.end_code or len(response.data) == 4 for response in responses)
