"""How the expression of a tag transforms values, qualities and commands."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core.batch import Batch
from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.quality import (
    BAD,
    COMM_LOST,
    INVALID,
    NOT_YET_READ,
    OUT_OF_RANGE,
    OVERFLOW,
    STALE,
    UNCERTAIN,
)
from gateway.pipeline.flow.conversion.expressions import BlockExpressions, TagExpression
from gateway.pipeline.flow.conversion.scaled_target import ScaledTarget
from gateway.pipeline.translate.expressions.expression import KIND_OF, compile_expression
from gateway.pipeline.translate.expressions.expression_inverse import invert

LOST = BAD | COMM_LOST
SECOND = 1_000_000_000


def block(source: str, *, given: ValueType = ValueType.FLOAT, shown: ValueType = ValueType.FLOAT,
          **more: Any) -> tuple[Layout, BlockExpressions]:  # fmt: skip
    beyond = {key: more.pop(key) for key in ("below", "above") if key in more}
    points = [
        Point(device="p1", tag="a", type=shown, **more),
        Point(device="p1", tag="b", type=ValueType.FLOAT),
    ]
    layout = Layout(device="p1", scan="f", points=points)
    expression = compile_expression(source, value=KIND_OF[given])
    return layout, BlockExpressions(layout, {"a": TagExpression(points[0], given, expression, **beyond)})


def evaluate(setup: tuple[Layout, BlockExpressions], *values: Value, **columns: Any) -> tuple[Any, Any]:
    batch = Batch(**{"layout": setup[0], "values": values, "received_ns": 5 * SECOND} | columns)
    setup[1].apply(batch)
    return batch.values, batch.quality


def test_result_replaces_the_value_and_other_tags_are_unchanged() -> None:
    setup = block("value / 60")
    assert evaluate(setup, 90.0, 7.0) == ((1.5, 7.0), 0)
    assert evaluate(setup, 7.0, 90.0, 30.0, columns=(1, 0, 0)) == ((7.0, 1.5, 0.5), 0)
    assert evaluate(setup, 7.0, columns=(1,)) == ((7.0,), 0)
    assert evaluate(setup, columns=()) == ((), 0)


def test_bad_and_uncertain_qualities_are_preserved() -> None:
    setup = block("value / 60")
    assert evaluate(setup, None, None, quality=LOST) == ((None, None), LOST)
    assert evaluate(setup, 90.0, 7.0, quality=(LOST, 0)) == ((None, 7.0), (LOST, 0))
    assert evaluate(setup, 90.0, 7.0, quality=(UNCERTAIN | STALE, 0)) == ((1.5, 7.0), (UNCERTAIN | STALE, 0))


@pytest.mark.parametrize(
    ("source", "value", "quality"),
    [
        ("1 / value", 0.0, BAD | INVALID),
        ("sqrt(value)", -1.0, BAD | INVALID),
        ("value * 1e308", 1e308, BAD | OVERFLOW),
        ("value - value * 1e308 * 1e308", math.inf, BAD | INVALID),
        ("exp(value)", 1000.0, BAD | OVERFLOW),
        ("value / 60", "text", BAD | INVALID),
    ],
)
def test_failed_evaluation_gives_bad_quality_and_affects_no_other_tag(
    source: str, value: Value, quality: int
) -> None:
    assert evaluate(block(source), value, 7.0) == ((None, 7.0), (quality, 0))


def test_integers_beyond_64_bits_are_bad() -> None:
    setup = block("value * 2", given=ValueType.INT, shown=ValueType.INT)
    assert evaluate(setup, 2**63 - 1, 7.0) == ((2**64 - 2, 7.0), 0)
    assert evaluate(setup, 2**63, 7.0) == ((None, 7.0), (BAD | OVERFLOW, 0))
    assert evaluate(block("value", given=ValueType.INT), 3, 7.0)[0] == (3.0, 7.0)


def test_range_is_checked_after_the_expression() -> None:
    setup = block("value / 60", low=0.0, high=1.0, below="bad", above="uncertain")
    assert evaluate(setup, 60.0, 7.0) == ((1.0, 7.0), 0)
    assert evaluate(setup, 61.0 * 60, 7.0) == ((61.0, 7.0), (UNCERTAIN | OUT_OF_RANGE, 0))
    assert evaluate(setup, -1.0, 7.0) == ((None, 7.0), (BAD | OUT_OF_RANGE, 0))
    assert evaluate(block("value", low=0.0, high=1.0, above="good"), 2.0, 7.0) == ((2.0, 7.0), 0)


def test_rate_has_no_value_until_the_second_sample() -> None:
    setup = block("(value - prev) / dt")
    assert evaluate(setup, 10.0, 7.0, monotonic_ns=SECOND) == ((None, 7.0), (BAD | NOT_YET_READ, 0))
    assert evaluate(setup, 30.0, 7.0, monotonic_ns=3 * SECOND) == ((10.0, 7.0), 0)
    assert evaluate(setup, None, 7.0, quality=(LOST, 0), monotonic_ns=4 * SECOND) == ((None, 7.0), (LOST, 0))
    assert evaluate(setup, 31.0, 7.0, monotonic_ns=5 * SECOND) == ((0.5, 7.0), 0)  # since the last good value
    assert evaluate(setup, 31.0, 7.0, monotonic_ns=5 * SECOND) == ((None, 7.0), (BAD | INVALID, 0))  # dt is 0
    assert evaluate(setup, "text", 7.0, monotonic_ns=6 * SECOND) == ((None, 7.0), (BAD | INVALID, 0))
    assert evaluate(setup, 33.0, 7.0, monotonic_ns=7 * SECOND) == ((1.0, 7.0), 0)


def test_dt_and_now_use_the_device_timestamp() -> None:
    setup = block("(value - prev) / dt")
    evaluate(setup, 10.0, 7.0, source_time_ns=SECOND, monotonic_ns=50 * SECOND)
    result = evaluate(
        setup, 10.0, 12.0, source_time_ns=(3 * SECOND, 7 * SECOND), columns=(0, 0), monotonic_ns=51 * SECOND
    )
    assert result == ((0.0, 0.5), 0)
    assert evaluate(block("value + now"), 1.0, 7.0) == ((6.0, 7.0), 0)
    assert evaluate(block("value + now"), 1.0, 7.0, source_time_ns=9 * SECOND) == ((10.0, 7.0), 0)


VALUES = st.floats() | st.integers(-(2**70), 2**70) | st.none() | st.text(max_size=2)


@given(
    st.lists(VALUES, min_size=4, max_size=4),
    st.sampled_from(["value / 60", "1 / value", "sqrt(value)", "value * 1e300", "3 if value > 0 else value"]),
)
def test_whole_block_and_per_column_evaluation_agree(values: list[Value], source: str) -> None:
    types = (ValueType.FLOAT, ValueType.INT, ValueType.FLOAT, ValueType.BOOL)
    results = (ValueType.FLOAT, ValueType.INT, ValueType.FLOAT, ValueType.BOOL)
    sources = (source, "value * 2", "value + 1", "not value")
    points = [
        Point(device="p1", tag=f"t{number}", type=kind, **({"low": 0.0, "high": 1e6} if number == 2 else {}))
        for number, kind in enumerate(results)
    ]
    layout = Layout(device="p1", scan="f", points=points)
    expressions = BlockExpressions(
        layout,
        {
            point.tag: TagExpression(point, kind, compile_expression(text, value=KIND_OF[kind]))
            for point, kind, text in zip(points, types, sources, strict=True)
        },
    )
    at_once = evaluate((layout, expressions), *values)
    columns = tuple(range(4))
    per_column = evaluate((layout, expressions), *values, columns=columns)
    assert repr(at_once) == repr(per_column)
    good = (1.5, 2, 3.5, True)
    assert evaluate((layout, expressions), *good) == evaluate((layout, expressions), *good, columns=columns)


def test_equivalent_expressions_compare_as_alike() -> None:
    assert block("value / 60")[1].is_like(block("value / 60")[1])
    assert not block("value / 60")[1].is_like(block("value / 61")[1])
    assert not block("value / 60")[1].is_like(block("value / 60", low=0.0, high=1.0)[1])


class Device:
    """A fake device that accepts each value and reads it back unchanged."""

    def __init__(self) -> None:
        self.given: list[Value] = []

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:
        self.given.append(command.value)
        return CommandResult(id=command.id, outcome=Outcome.VERIFIED, value=command.value)


def test_command_uses_the_inverse_and_its_read_back_uses_the_expression() -> None:
    layout, expressions = block("value / 10", given=ValueType.INT)
    inverse = invert(expressions.tags["a"].expression, into=ValueType.INT)
    assert inverse is not None
    device = Device()
    target = ScaledTarget(device, {"p1/a": inverse}, {"p1/a": expressions.tags["a"]})

    def sent(tag: str, value: Value) -> CommandResult:
        command = Command(id="1", device="p1", tag=tag, value=value, issuer="test", received_ns=0,
                          deadline_monotonic_ns=0)  # fmt: skip
        return asyncio.run(target.execute(command, lambda: None))

    assert sent("a", 20.5).value == 20.5
    assert sent("a", 20.56).value == 20.6  # the nearest value that the device can represent
    assert sent("b", 3.5).value == 3.5
    assert device.given == [205, 206, 3.5]
    looks_back = block("value - prev", given=ValueType.INT)[1].tags["a"]
    target = ScaledTarget(device, {"p1/a": lambda _value: 5}, {"p1/a": looks_back})
    assert (sent("a", 1.0).outcome, sent("a", 1.0).value) == (Outcome.VERIFIED, None)
    del device.given[3:]
    failing = ScaledTarget(device, {"p1/a": lambda value: 1 / 0}, {})
    target = failing
    result = sent("a", 1.0)
    assert result.outcome is Outcome.REJECTED
    assert "found 1.0, for which its expression cannot be evaluated" in result.reason
    assert len(device.given) == 3
    assert len(layout) == 2
