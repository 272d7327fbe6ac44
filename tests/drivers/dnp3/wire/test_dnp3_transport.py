"""Segments: any fragment there and back, and what does not follow."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from drivers.dnp3.wire.transport import FIN, FIR, SEGMENT_SIZE_MAX, Reassembler, segments


@given(st.binary(min_size=1, max_size=3000), st.integers(0, 200))
def test_any_fragment(fragment: bytes, sequence: int) -> None:
    cut = segments(fragment, sequence)
    assert len(cut) == -(-len(fragment) // SEGMENT_SIZE_MAX)
    reassembler = Reassembler(3000)
    found = [reassembler.feed(one) for one in cut for _ in range(2)]  # each comes twice
    assert next(one for one in found if one is not None) == fragment
    assert reassembler.oversize == 0


def test_a_gap_ends_what_was_begun_and_a_first_segment_begins_anew() -> None:
    a, b, c = segments(bytes(600), 62)
    assert (a[0], b[0], c[0]) == (FIR | 62, 63, FIN | 0)
    reassembler = Reassembler(2048)
    assert [reassembler.feed(one) for one in (a, c, b, c)] == [None] * 4
    assert reassembler.dropped == 3
    assert reassembler.feed(a) is None
    assert [reassembler.feed(one) for one in (a, b, c)] == [None, None, bytes(600)]
    assert reassembler.dropped == 4
    assert reassembler.feed(b"") is None


def test_a_fragment_beyond_the_limit_is_dropped_and_the_next_is_taken() -> None:
    reassembler = Reassembler(500)
    assert {reassembler.feed(one) for one in segments(bytes(2000), 0)} == {None}
    assert reassembler.oversize == 1
    assert reassembler.feed(segments(b"ab", 9)[0]) == b"ab"
