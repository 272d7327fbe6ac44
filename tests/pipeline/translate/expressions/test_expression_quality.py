"""The results and error messages of `good`, `fallback` and `usable`."""

import pytest

from gateway.core.point import ValueType
from gateway.core.quality import describe, parse
from gateway.core.values.raw_conversion import ValueForm
from gateway.pipeline.translate.expressions.expression import ExpressionError, Kind, compile_expression
from gateway.pipeline.translate.expressions.expression_tags import compile_over_tags, replace_references
from tests.pipeline.translate.expressions.tag_kinds import tag_kinds

READINGS = {
    "d/good": (2, "good"),
    "d/usable": (3, "good"),
    "d/fallback": (4, "good"),
    "d/lost": (None, "bad/comm-lost"),
    "d/nan": (None, "bad/invalid"),
    "d/old": (5, "uncertain/stale"),
    "d/array": ([1, None], "good"),
}
KINDS = dict.fromkeys(READINGS, Kind.INT) | {"d/array": ValueForm(ValueType.INT, (2,))}
REPLACED = "uncertain/substituted+partial"


def compiled(source):
    return compile_over_tags(source, device="d", kinds=tag_kinds(KINDS), result=Kind.FLOAT)


@pytest.mark.parametrize(
    ("source", "value", "quality"),
    [
        ("good(good)", True, "good"),
        ("good(lost) or good(old) or good(array[1])", False, "good"),
        ("count(good(d/*))", 3, "good"),
        ("fallback(fallback, lost) ** 2", 16, "good"),
        ("fallback(old, 0)", 5, "uncertain/stale"),
        ("fallback(lost, fallback(nan, 1))", 1, REPLACED),
        ("fallback(lost, nan)", None, "bad/invalid"),
        ("fallback(lost, 0) + lost", None, "bad/comm-lost"),
        ("fallback(array[1], array[0])", 1, REPLACED),
        ("fallback(1 / (good - 2), 9)", 9, REPLACED),
        ("lost if good(lost) else 0", 0, REPLACED),
        ("good if good(good) else lost", 2, "good"),
        ("sum(usable(d/*))", 14, "uncertain/substituted+stale+partial"),
        ("mean(usable(good, lost, fallback))", 3, REPLACED),
        ("min(usable(lost, usable))", 3, REPLACED),
        ("median(usable(d/us*))", 3, "good"),
        ("count(usable(lost > 0, nan > 0))", None, "bad/comm-lost+invalid"),
    ],
)
def test_result(source, value, quality):
    calculation = compiled(source)
    values, qualities = zip(*[READINGS[item.tag] for item in calculation.inputs], strict=True)
    result = calculation.expression.quality_rule.result(values, list(map(parse, qualities)))
    assert (result[0], describe(result[1])) == (value, quality)


def test_tags_with_the_names_of_the_functions_keep_their_meaning():
    expression = compiled("sum(good, usable) * fallback").expression
    assert (expression.quality_rule, expression.call(2, 3, 4)) == (None, 20)
    assert replace_references("good(good) or any(usable(d/*))", str.upper) == "good(GOOD) or any(usable(D/*))"


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("usable(lost)", "only argument of an aggregate"),
        ("sum(usable())", "only argument of an aggregate"),
        ("good(d/*)", "good with 6 arguments"),
        ("good(1)", "expected a tag"),
        ("fallback(lost)", "fallback with 1 argument"),
        ("fallback(lost, 'off')", "the same type"),
        ("sum(good(d/*))", "expected a number"),
    ],
)
def test_error(source, message):
    with pytest.raises(ExpressionError, match=message):
        compiled(source)


def test_a_tag_with_an_address_cannot_replace_its_value():
    with pytest.raises(ExpressionError, match="only in a tag without an address"):
        compile_expression("fallback(value, 0)", value=Kind.INT)
