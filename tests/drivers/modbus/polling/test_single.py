"""float32 values are shown as their shortest decimal, without spurious digits."""

from __future__ import annotations

import struct
from decimal import Decimal

from hypothesis import given
from hypothesis import strategies as st

from drivers.modbus.polling.scan import BlockRead
from gateway.core.encoding.float32 import shortest_floats, shortest_singles

SINGLES = st.floats(width=32, allow_nan=False, allow_infinity=False)


def test_spurious_digits_are_removed() -> None:
    assert shortest_singles([231.32960510253906, 0.10000000149011612, 100.0]) == [231.3296, 0.1, 100.0]


def test_rounding_noise_is_removed_and_non_floats_are_unchanged() -> None:
    shortened = shortest_floats(
        [56.78900146484375, 12.299999999999999, 1234567.89, None, "x", True, 3, 1e300]
    )
    assert shortened == [56.789, 12.3, 1234567.89, None, "x", True, 3, 1e300]
    assert str(shortest_floats([float("nan"), float("-inf")])) == "[nan, -inf]"


@given(st.lists(SINGLES, max_size=20))
def test_result_is_the_shortest_decimal_for_the_same_float32(values: list[float]) -> None:
    for value, short in zip(values, shortest_singles(values), strict=True):
        assert struct.pack("<f", short) == struct.pack("<f", value)
        digits = len(Decimal(repr(short)).normalize().as_tuple().digits)
        if digits > 7:
            fewer = float(f"{value:.7g}")
            assert abs(fewer) > 3.4e38 or struct.pack("<f", fewer) != struct.pack("<f", value)


def test_shortening_handles_changed_and_lost_values() -> None:
    def decode(data: bytes) -> tuple[tuple[float | None, ...], int]:
        return tuple(None if v != v else v for v in struct.unpack("<2f", data)), 0

    block = BlockRead(block=None, pdu=b"", decode=decode, columns=(0, 1), singles=(0, 1))
    block.decode_response(struct.pack("<2f", 0.1, 0.2))
    assert block.values == (0.1, 0.2)
    block.decode_response(struct.pack("<2f", 0.1, 0.3))
    assert block.values == (0.1, 0.3)
    block.decode_response(struct.pack("<2f", float("nan"), 0.3))
    assert block.values == (None, 0.3)
    block.fail(1)
    block.decode_response(struct.pack("<2f", 0.1, 0.3))
    assert block.values == (0.1, 0.3)
