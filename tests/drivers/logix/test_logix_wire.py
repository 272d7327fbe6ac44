"""The Logix wire: vectors in the layouts of "Logix 5000 Controllers Data Access", and properties."""

import contextlib
import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.logix.wire import messages, templates
from drivers.logix.wire.frames import format_frame
from drivers.logix.wire.paths import Part, TagPath, parse_route, parse_tag
from drivers.logix.wire.session import Session
from gateway.core.errors import LinkError, RemoteProtocolError
from tests.parsers.targets.logix import REGISTERED, converse
from tests.support.seeds import sample, seeds

EDITS = [b"\x00\x00", b"\xff\x00", b"\x06\x00", b"\x00\xff"]
NAMES = st.text("aZ_9", max_size=8).map("T{}".format)
PARTS = st.builds(Part, NAMES, st.lists(st.integers(0, 999_999), max_size=3).map(tuple))


def test_requests():
    rate = parse_tag("rate").encode()
    assert messages.read(rate, 1).hex(" ") == "4c 03 91 04 72 61 74 65 01 00"
    assert messages.read(rate, 1750, 490).endswith(bytes.fromhex("d606 ea010000"))
    assert parse_tag("a[5, 256,65536].b").encode() == bytes.fromhex(
        "91016100 2805 29000001 2a0000000100 91016200"
    )
    assert messages.write_bit(rate, 4, 5, value=False)[8:] == bytes.fromhex("0400 00000000 dfffffff")
    assert messages.multiple([b"abcd", b"ef"]) == bytes.fromhex("0a02 20022401 0200 0600 0a00") + b"abcdef"
    assert parse_route("1,2,2,127.0.0.1") == b"\x01\x02\x12\x09127.0.0.1\0"


@given(st.builds(TagPath, st.lists(PARTS, min_size=1, max_size=5).map(tuple), st.none() | st.integers(0, 63)))
def test_a_name_survives_printing_parsing_and_encoding(path):
    assert parse_tag(str(path)) == path
    frame = Session().connected(messages.read(path.encode(), 1))
    assert format_frame("sent", frame)[1] == f"Read {path._replace(bit=None)}"


@given(st.lists(st.binary(min_size=4, max_size=20), min_size=1, max_size=20))
def test_a_packet_splits_into_its_services(services):
    data = messages.multiple(services)[6:]
    assert [data[start:end] for start, end in messages.split_multiple(data, len(services))] == services


@pytest.mark.parametrize("step", [1, 7, 100])
def test_a_response_is_found_in_any_pieces_and_after_a_nop(step):
    session, stream = Session(), bytes(24) + REGISTERED
    session.register()
    *earlier, last = (session.receive(stream[at : at + step]) for at in range(0, len(stream), step))
    assert (set(earlier) <= {None}, last) == (True, b"")
    with pytest.raises(RemoteProtocolError, match="expected no data"):
        session.receive(REGISTERED)


@given(st.binary(max_size=80))
def test_arbitrary_bytes_give_a_result_or_a_protocol_error(data):
    header = templates.TemplateHeader(0x100, len(data), 64, 2, 1)
    nested = dict.fromkeys(range(0x1000), templates.STRING)
    session = Session()
    session.connected(b"")
    for parse in (
        lambda: session.receive(struct.pack("<HH20x", 0x70, len(data)) + data),
        lambda: messages.parse_reply(data, messages.READ),
        lambda: messages.split_multiple(data, 2),
        lambda: messages.parse_identity(data),
        lambda: templates.parse_symbols(data),
        lambda: templates.parse_header(1, data),
        lambda: templates.parse_template(header, data, nested),
    ):
        with contextlib.suppress(RemoteProtocolError):
            assert parse() is not None
    assert format_frame("sent", bytes(40) + data)[1]


def test_overlapping_members_cannot_multiply_the_values():
    inner = templates.Template("Inner", 1, 4, (), values=200)
    definition = struct.pack("<HHI", 0, 0x8101, 0) * 2 + b"Outer;n\0a\0b\0"
    with pytest.raises(RemoteProtocolError, match="401 values in the 4 bytes"):
        templates.parse_template(templates.TemplateHeader(0x100, 0, 4, 2, 1), definition, {0x101: inner})


@pytest.mark.integration
@pytest.mark.parametrize("edit", sample(EDITS, every=2))
@seeds(1, of=len(EDITS), name="turn")
def test_a_damaged_response_gives_values_faults_or_a_lost_link(edit, turn):
    """In each turn, every byte gets one of the edits."""
    outcomes = set()
    for number, (_, response) in enumerate(converse(b"").frames, 1):
        first = 44 + (EDITS.index(edit) + number + turn) % len(EDITS)
        for position in range(first, min(len(response or b""), 100), len(EDITS)):
            try:
                converse(bytes([number, position]) + edit)
                outcomes.add("completed")
            except LinkError:
                outcomes.add("lost")
    assert outcomes == {"completed", "lost"}
