"""Splitting metrics across several messages."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from gateway.kit.sparkplug.wire.protobuf import encode_delimited
from gateway.uplink.sparkplug.metric_publisher import parts


@given(st.lists(st.integers(0, 400), max_size=20), st.integers(1, 900))
def test_each_part_has_as_many_complete_metrics_as_fit(sizes: list[int], bytes_max: int) -> None:
    metrics = [encode_delimited(2, bytes(size)) for size in sizes]
    split = list(parts(b"".join(metrics), bytes_max))
    assert b"".join(split) == b"".join(metrics)
    left = iter(metrics)
    for at, part in enumerate(split):
        contained: list[bytes] = []
        while sum(map(len, contained)) < len(part):
            contained.append(next(left))
        assert b"".join(contained) == part
        assert len(part) <= bytes_max or len(contained) == 1
        if at + 1 < len(split):  # the next metric would not have fitted
            following = metrics[sum(len(list(_single_metrics(earlier))) for earlier in split[: at + 1])]
            assert len(part) + len(following) > bytes_max


def _single_metrics(part: bytes) -> list[bytes]:
    return list(parts(part, 1))
