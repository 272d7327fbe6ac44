"""Elements of arrays in expressions."""

import math
from itertools import product

import pytest

from gateway.core.point import ValueType
from gateway.core.values.raw_conversion import ValueForm
from gateway.pipeline.translate.expressions.expression import ExpressionError, Kind, compile_block
from gateway.pipeline.translate.expressions.expression_tags import compile_over_tags
from tests.pipeline.translate.expressions.tag_kinds import tag_kinds

KINDS = {"d/a": ValueForm(ValueType.FLOAT, (0,)), "d/g": ValueForm(ValueType.INT, (2, 2)), "d/x": Kind.INT}


def compiled(source):
    return compile_over_tags(source, device="d", kinds=tag_kinds(KINDS), result=Kind.FLOAT).expression


def test_elements_of_current_and_previous_values():
    assert compiled("a[1] - prev(a)[1]").call([0, 5.5], [0, 2]) == 3.5
    block = compile_block([({"_0_": 1}, compiled("g[1][0] * 10 + d/g[0, 1]"))])
    assert block([None, [[1, 2], [3, 4]]]) == (32,)


@pytest.mark.parametrize("array", [[1], [1, None], [1, "2"], [1, True], [1, math.nan], [1, [2]], {1: 2}])
def test_a_missing_or_foreign_element_has_no_value(array):
    with pytest.raises(ValueError, match="no value"):
        compiled("a[1] == 0").call(array)


def test_only_literal_indexes_of_arrays_are_accepted():
    indexes, accepted = ["[1]", "[x]", "[True]", "[1.0]", "[:]", "[*a]", "['a']", "[a[0]]"], []
    for parts in product(["a", "g", "x", "'ab'", "abs", "(a if x else a)"], indexes, ["", "()", *indexes]):
        try:
            accepted.append(compiled("".join(parts)).source)
        except ExpressionError:
            continue
    assert accepted == ["a[1]", "g[1][1]"]
