"""Sums of decimals equal those of `Decimal`, and no sum is less precise than that of floats."""

from __future__ import annotations

import math
import random
from decimal import Decimal
from pathlib import Path

import pytest

from gateway.pipeline.flow.calculated.triggers import COMBINED_TAGS_MIN
from gateway.pipeline.translate.expressions.decimal_sums import add, total
from gateway.pipeline.translate.expressions.expression import Kind, compile_block, compile_expression
from tests.pipeline.plan.virtual_rig import ConfiguredHub


@pytest.mark.parametrize(
    ("source", "value", "result"),
    [
        ("value + 573.352", 548.325, 1121.677),
        ("value - 1000", 1000.1, 0.1),
        ("value - 123456789.012", 123456789.013, 0.001),
        ("value - 0.1 - 0.2", 0.3, 0.0),
        ("value / 10 - 40", 633.0, 23.3),
        ("sum(value, 0.2, -0.3)", 0.1, 0.0),
        ("mean(value, 0.2)", 0.1, 0.15),
        ("median(value, 0.2)", 0.1, 0.15),
        ("value + 0.2 > 0.3", 0.1, False),
        ("value + 1", 2.0**53 - 2, 2.0**53 - 1),
        ("value + 0.5", 1e14, 100000000000000.5),
        ("value + 0", 1 / 3, 1 / 3),
        ("value + 1e-7", 1e9, 1e9 + 1e-7),
        ("value + 1e-30", 0.0, 1e-30),
        ("int(value) + 1 - 3", 2.0**63, 2**63 - 2),
        ("sum(int(value), 1)", 2.0**63, 2**63 + 1),
        ("value + 1e308", 1e308, math.inf),
    ],
)
def test_an_expression_has_the_same_exact_result_alone_and_in_a_block(
    source: str, value: float, result: float
) -> None:
    expression = compile_expression(source, value=Kind.FLOAT)
    for found in (expression.call(value), *compile_block([({"value": 0}, expression)])([value])):
        assert (found, type(found)) == (result, type(result))


def test_sums_of_decimals_are_exact() -> None:
    rng = random.Random(1)
    for _ in range(3000):
        places, digits = rng.randrange(23), rng.randrange(1, 15)
        terms = [Decimal(rng.randrange(-(10**digits), 10**digits)).scaleb(-places) for _ in range(9)]
        assert total(*map(float, terms)) == float(sum(terms))
        assert add(float(terms[0]), float(terms[1])) == float(terms[0] + terms[1])


def test_other_sums_stay_within_the_precision_of_their_operands() -> None:
    rng = random.Random(2)
    for _ in range(3000):
        first, second = (rng.uniform(-1, 1) * 10.0 ** rng.randrange(-20, 20) for _ in range(2))
        assert add(first, second) == total(first, second)
        assert abs(add(first, second) - (first + second)) <= 2 * math.ulp(abs(first) + abs(second))
    assert math.isnan(add(math.nan, 1.0))
    assert math.isnan(total(math.inf, -math.inf))


def test_calculated_tags_and_totals_have_no_noise_and_lose_no_increment(tmp_path: Path) -> None:
    plant = ConfiguredHub(
        tmp_path,
        *[f"fast{number}: {{expr: pump-1/u / 10 - 1000}}" for number in range(COMBINED_TAGS_MIN)],
        "tenths: {expr: prev + pump-1/i / 10, start: 0}",
        "large: {expr: prev + pump-1/i / 2 ** 22, start: 1000000000}",
        "known: {expr: 'sum(usable(fast0, 2 * fast1))'}",
    )
    for _ in range(100):
        plant.read("pump-1", 10001, 1, True)
    found = [plant.current(f"hall/{tag}")[0] for tag in ("fast0", "tenths", "large", "known")]
    assert found == [0.1, 10.0, 1e9 + 100 / 2**22, 0.3]
