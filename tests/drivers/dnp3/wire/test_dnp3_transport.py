"""Transport segments: round trips of any fragment, and segments out of sequence."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from drivers.dnp3.wire.transport import FIN, FIR, SEGMENT_SIZE_MAX, Reassembler, segments


@given(st.binary(min_size=1, max_size=3000), st.integers(0, 200))
def test_any_fragment_round_trips(fragment: bytes, sequence: int) -> None:
    cut = segments(fragment, sequence)
    assert len(cut) == -(-len(fragment) // SEGMENT_SIZE_MAX)
    reassembler = Reassembler(3000)
    results = [reassembler.feed(segment) for segment in cut for _ in range(2)]  # each segment arrives twice
    assert next(result for result in results if result is not None) == fragment
    assert reassembler.oversize == 0


def test_gap_discards_partial_fragment_and_first_segment_restarts() -> None:
    a, b, c = segments(bytes(600), 62)
    assert (a[0], b[0], c[0]) == (FIR | 62, 63, FIN | 0)
    reassembler = Reassembler(2048)
    assert [reassembler.feed(segment) for segment in (a, c, b, c)] == [None] * 4
    assert reassembler.dropped == 3
    assert reassembler.feed(a) is None
    assert [reassembler.feed(segment) for segment in (a, b, c)] == [None, None, bytes(600)]
    assert reassembler.dropped == 4
    assert reassembler.feed(b"") is None


def test_oversized_fragment_is_dropped_and_the_next_is_accepted() -> None:
    reassembler = Reassembler(500)
    assert {reassembler.feed(segment) for segment in segments(bytes(2000), 0)} == {None}
    assert reassembler.oversize == 1
    assert reassembler.feed(segments(b"ab", 9)[0]) == b"ab"
