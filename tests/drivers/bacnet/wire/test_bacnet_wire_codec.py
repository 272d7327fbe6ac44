"""Values, frames, APDUs and services: the standard's examples, round trips and malformed data."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.bacnet.wire import services as s
from drivers.bacnet.wire import values as v
from drivers.bacnet.wire.apdu import APDU_SIZES, Apdu, Pdu, decode_apdu
from drivers.bacnet.wire.describe import format_frame
from drivers.bacnet.wire.frames import Address, decode_frame, encode_frame
from drivers.bacnet.wire.names import ErrorCode, Property, name_of, number_of
from drivers.bacnet.wire.read_plan import ReadPlan
from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from tests.parsers.entry import feed, seeds_of
from tests.parsers.targets.bacnet import ENTRIES
from tests.support.declared_limits import reaches

PEER = ("127.0.0.1", 47808)
octets = st.integers(0, 255)
object_ids = st.builds(v.ObjectId, st.integers(0, 1023), st.integers(0, v.INSTANCE_MAX))
primitives = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(0, 2**64 - 1).map(v.Unsigned),
    st.integers(-(2**63), 2**63 - 1).map(v.Signed),
    st.integers(0, 2**32).map(v.Enumerated),
    st.floats(width=32, allow_nan=False),
    st.floats(allow_nan=False).map(v.Double),
    st.text(max_size=9),
    st.binary(max_size=9),
    st.integers(0, 20).flatmap(lambda n: st.builds(v.BitString, st.integers(0, 2**n - 1), st.just(n))),
    st.builds(v.Date, octets, octets, octets, octets),
    st.builds(v.Time, octets, octets, octets, octets),
    object_ids,
    st.builds(v.Context, st.integers(0, 254), st.binary(max_size=9)),
)
elements = primitives | st.builds(
    v.Constructed, st.integers(0, 254), st.lists(primitives, max_size=3).map(tuple)
)
values = elements | st.just(()) | st.tuples(elements, elements)
references = st.builds(s.Reference, object_ids, st.integers(0, 2**22 - 1), st.none() | st.integers(0, 70000))
results = values | st.builds(s.PropertyError, octets, octets)


def typed(items):
    return [(type(item), item) for item in items]


@pytest.mark.parametrize(
    ("digits", "value"),
    [  # clauses 20.2.2 to 20.2.14
        ("00", None),
        ("10", False),
        ("2148", v.Unsigned(72)),
        ("3148", v.Signed(72)),
        ("4442900000", 72.0),
        ("55084052000000000000", v.Double(72)),
        ("631234ff", b"\x12\x34\xff"),
        ("751900" + b"This is a BACnet string!".hex(), "This is a BACnet string!"),
        ("8203a8", v.BitString(0b10101, 5)),
        ("9100", v.Enumerated(0)),
        ("a45b011804", v.Date(91, 1, 24, 4)),
        ("b411232d11", v.Time(17, 35, 45, 17)),
        ("c400c0000f", v.ObjectId(3, 15)),
        # boundaries, and the bit order of status flags: fault is the second bit
        ("3180", v.Signed(-128)),
        ("320080", v.Signed(128)),
        ("820440", v.BitString(2, 4)),
        pytest.param("65fe00fe" + "00" * 254, bytes(254), id="long"),
        pytest.param("65ff00010000" + "00" * 65536, bytes(65536), id="very long"),
    ],
)
def test_value_vectors(digits, value):
    data = bytes.fromhex(digits)
    assert v.encode(value) == data
    assert typed(v.decode(data * 2)) == typed([value, value])
    for size in range(1, min(len(data), 30)):
        with pytest.raises(RemoteProtocolError):
            v.decode(data[:size])


@pytest.mark.parametrize(
    "content",
    [b"\0K\xc3\xa4", b"\0K\xe4", b"\1\3\x52K\x84", b"\3\0\0\0K\0\0\0\xe4", b"\4\0K\0\xe4", b"\5K\xe4"],
)
def test_character_sets(content):
    assert v.decode(bytes([0x75, len(content)]) + content) == "Kä"


@pytest.mark.parametrize(
    "digits", ["720241", "720400", "7401000141", "43000000", "20", "12", "8108", "8101", "d100"]
)
def test_invalid_content_affects_only_its_value(digits):
    first, second = v.decode(bytes.fromhex(digits + "2107"))
    assert (type(first), second) == (v.Undecodable, 7)


@pytest.mark.parametrize("value", [-1, 1e39, v.ObjectId(0, 1 << 22), v.ObjectId(1024, 0), "\ud800"])
def test_values_out_of_range_are_not_encoded(value):
    with pytest.raises(LocalProtocolError):
        v.encode(value)


@reaches("drivers.bacnet.wire.values.DEPTH_MAX")
def test_nesting_is_limited():
    assert v.decode(b"\x0e" * v.DEPTH_MAX + b"\x0f" * v.DEPTH_MAX).number == 0
    with pytest.raises(RemoteProtocolError, match="32 levels"):
        v.decode(b"\x0e" * (v.DEPTH_MAX + 1) + b"\x0f" * (v.DEPTH_MAX + 1))


@pytest.mark.parametrize(
    ("digits", "message"),
    [  # annex F
        ("0c000000051955", s.Reference(v.ObjectId(0, 5))),
        ("0c0080000119553e44433400003f", s.WriteProperty(s.Reference(v.ObjectId(2, 1)), 180.0)),
        ("09121c0000000a29013900", s.SubscribeCov(18, v.ObjectId(0, 10), confirmed=True, lifetime_s=0)),
        (
            "09121c020000042c0000000a39004e09552e44428200002f096f2e8204002f4f",
            s.Notification(18, 4, v.ObjectId(0, 10), 0, {85: 65.0, 111: v.BitString(0, 4)}),
        ),
        ("09031903", s.WhoIs(3, 3)),
        ("c40200000322040091032163", s.IAm(3, 1024, 3, 99)),
    ],
)
def test_service_vectors(digits, message):
    assert message.encode().hex() == digits
    assert type(message).decode(bytes.fromhex(digits)) == message


@given(references, values, st.none() | st.integers(1, 16))
def test_write_round_trip(reference, value, priority):
    decoded = s.WriteProperty.decode(s.WriteProperty(reference, value, priority).encode())
    assert (decoded, type(decoded.value)) == (s.WriteProperty(reference, value, priority), type(value))


@given(st.lists(st.tuples(references, results, results), min_size=1, max_size=3))
def test_plan_decodes_like_the_general_parser(rows):
    plan = ReadPlan(row[0] for row in rows)
    assert s.decode_read_multiple(plan.request) == list(plan.references)
    for column in (1, 1, 2, 2, 1):
        data = s.encode_read_multiple_ack((row[0], row[column]) for row in rows)
        assert typed(plan.decode(data)) == typed(row[column] for row in rows)


def test_plan_notices_every_changed_byte():
    items = [1.5, v.BitString(2, 4), v.Enumerated(1), True, "ab", (None, 2), s.PropertyError(1, 31)]
    asked = [s.Reference(v.ObjectId(0, n)) for n in range(len(items))]
    data = s.encode_read_multiple_ack(zip(asked, items, strict=True))

    def outcome(plan, changed):
        with contextlib.suppress(RemoteProtocolError):
            return repr(typed(plan.decode(changed)))

    for at in range(len(data)):
        for bit in (1, 8, 16):
            changed = data[:at] + bytes([data[at] ^ bit]) + data[at + 1 :]
            trained = ReadPlan(asked)
            trained.decode(data)
            assert outcome(trained, changed) == outcome(ReadPlan(asked), changed)


def test_plan_refuses_results_for_other_properties():
    first, second = s.Reference(v.ObjectId(0, 1)), s.Reference(v.ObjectId(0, 2))
    with pytest.raises(
        RemoteProtocolError, match="found a result for analog-input:2 present-value, expected"
    ):
        ReadPlan([first, second]).decode(s.encode_read_multiple_ack([(second, 2.0), (first, 1.0)]))
    with pytest.raises(RemoteProtocolError, match="found 1 results, expected 2"):
        ReadPlan([first, second]).decode(s.encode_read_multiple_ack([(first, 1.0)]))


stations = st.none() | st.tuples(st.integers(1, 65534), st.binary(min_size=1, max_size=7))


@given(stations, stations, octets, octets, st.sampled_from(APDU_SIZES), st.booleans(), st.binary(max_size=8))
def test_frame_round_trip(destination, source, invoke_id, number, size, flag, data):
    for apdu in (
        Apdu(Pdu.CONFIRMED, number, invoke_id, data, accepts_segments=flag, max_apdu=size, max_segments=16),
        Apdu(
            Pdu.COMPLEX_ACK,
            14,
            invoke_id,
            data,
            is_segmented=True,
            more_follows=flag,
            sequence=number,
            window=3,
        ),
        Apdu(Pdu.SEGMENT_ACK, 0, invoke_id, sequence=number, window=2, is_negative=flag),
        Apdu(Pdu.ABORT, number, invoke_id, is_server=flag),
    ):
        frame = decode_frame(encode_frame(apdu.encode(), destination=destination, source=source), PEER)
        assert (frame.source, frame.destination) == (Address(*PEER, *source or ()), destination)
        assert decode_apdu(frame.data) == apdu


def test_forwarded_frame_comes_from_its_original_sender():
    assert decode_frame(bytes.fromhex("8104000e 7f000001 1234 0100 1008"), PEER).source == Address(
        PEER[0], 0x1234
    )


@given(st.sampled_from(list(seeds_of(ENTRIES))), st.integers(1, 80), st.binary(max_size=6), st.integers(0, 6))
def test_damaged_input_raises_only_protocol_errors(seed, at, inserted, removed):
    feed(ENTRIES, seed[:at] + inserted + seed[at + removed :])


def test_names():
    assert {
        number_of(Property, text) for text in ("present-value", "Present_Value", "presentValue", "85")
    } == {85}
    assert [name_of(Property, n) for n in (45, 59, 9999)] == ["high-limit", "low-limit", "9999"]
    assert name_of(ErrorCode, 26) == "password-failure"
    with pytest.raises(ValueError, match="found 'presnt'"):
        number_of(Property, "presnt")


def test_description():
    write = s.WriteProperty(s.Reference(v.ObjectId(2, 3)), 21.3, 8)
    datagram = encode_frame(Apdu(Pdu.CONFIRMED, 15, 7, write.encode()).encode(), destination=(5, b"\x0c"))
    assert format_frame("sent", datagram, PEER)[1] == (
        "to network 5, MAC 12 via 127.0.0.1:47808: "
        "#7 write-property analog-value:3 present-value = 21.3, priority 8"
    )
    assert "malformed: found a datagram of" in format_frame("received", datagram[:-1], PEER)[1]
