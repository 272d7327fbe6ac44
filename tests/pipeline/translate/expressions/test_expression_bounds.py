"""The bounds of an expression contain each result that its unknown inputs can give."""

from itertools import product

import pytest

from gateway.pipeline.translate.expressions.expression import Kind, compile_text
from gateway.pipeline.translate.expressions.expression_bounds import ANY, compile_bounds

KINDS = {"a": Kind.INT, "b": Kind.INT, "s": Kind.BOOL}
NUMBERS = (-40, -3, -1, 0, 1, 2, 3, 40)
RANGES = [ANY, (0, 0), (2, 2), (-3, -1), (-1, 3), (0, ANY[1]), (2, ANY[1]), (ANY[0], -1)]
SOURCES = [
    "a + b", "a - b", "a * b", "a / b", "a // b", "a % b", "a ** b", "-a", "~a", "a & b", "abs(a) + b",
    "max(a, b)", "min(a, b)", "sum(a, b)", "mean(a, b)", "median(a, b, 1)", "clamp(a, b, 2)", "sin(a)",
    "round(a / 3, 1)", "floor(a / 2)", "int(s) + a", "bool(a)", "bit(a, 1) or s", "a < b", "a >= b", "a == b",
    "a != b", "0 < a <= b", "not s", "s == (a > 0)", "s and a > b", "count(s, a > 0, b > 0)",
    "vote(s, a > 0, b > 0)", "a if s else b", "('x' if s else 'y') == ('x' if a > 0 else 'z')",
]  # fmt: skip


def bounds(source, **inputs):
    expression = compile_text(source, KINDS)
    return compile_bounds(expression.tree, expression.names)([inputs.get(n, ANY) for n in expression.names])


@pytest.mark.parametrize("source", SOURCES)
def test_no_result_is_outside_the_bounds(source):
    expression = compile_text(source, KINDS)
    function = compile_bounds(expression.tree, expression.names)
    ranges = [[ANY, (False, False), (True, True)] if name == "s" else RANGES for name in expression.names]
    for inputs in product(*ranges):
        low, high = function(inputs)
        possible = [
            [value for value in ((False, True) if name == "s" else NUMBERS) if least <= value <= most]
            for name, (least, most) in zip(expression.names, inputs, strict=True)
        ]
        for values in product(*possible):
            try:
                result = expression.call(*values)
            except (ArithmeticError, ValueError):
                continue
            assert low <= result <= high, (inputs, values)
            assert low == high or any(least != most for least, most in inputs)


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("round(max(a, b) * 1.8 + 32)", (68, ANY[1])),
        ("abs(b) + a", (20, ANY[1])),
        ("100 / max(a, b)", (0, 5)),
        ("count(s, a > 5, b > 5)", (1, 3)),
        ("max(a, b) == 3", (False, False)),
        ("'hot' if max(a, b) > 9 else 'cold'", ("hot", "hot")),
    ],
)
def test_one_known_input_limits_the_result(source, expected):
    assert bounds(source, a=(20, 20)) == expected
