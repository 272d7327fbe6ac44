"""The comparison of a reading with a written value."""

import math

import pytest

from gateway.core.values.written_values import is_same_value


@pytest.mark.parametrize(
    ("actual", "encoded", "exactly", "with_unknown_encoding"),
    [
        (21.0, 21, True, True),
        (3 * 0.1, 0.3, True, True),
        (21.100000381469727, 21.1, True, True),
        (21.123457, 21.123456789, False, True),
        (1000000.0, 1000000.01, False, True),
        (4500123, 4500124, False, False),
        (4500123.0, 4500124.0, False, False),
        (2**60, 2**60 + 1, False, False),
        (None, 0, False, False),
        (math.nan, 1.0, False, False),
        (1.0, math.inf, False, False),
        ({"a": [21.123457], "b": "x"}, {"b": "x", "a": [21.123456789]}, False, True),
        ([1, 2], [1], False, False),
    ],
)
def test_comparison(actual, encoded, exactly, with_unknown_encoding):
    assert is_same_value(actual, encoded) is exactly
    assert is_same_value(actual, encoded, is_exact=False) is with_unknown_encoding
