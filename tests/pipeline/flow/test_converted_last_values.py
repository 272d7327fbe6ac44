"""Flagged values pass through the expressions of exposed points in linear time."""

from __future__ import annotations

from gateway.core.batch import Batch, BatchKind
from gateway.core.point import Layout, Point, ValueType
from gateway.core.quality import BAD
from gateway.pipeline.flow.conversion.expressions import TagExpression
from gateway.pipeline.flow.streams.last_values import LastValuePlan, LastValues, ServedExpression
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.translate.expressions import expression

COUNT = 200


def layout_of(device):
    points = [Point(device=device, tag=f"t{number}", type=ValueType.FLOAT) for number in range(COUNT)]
    return Layout(device=device, scan="fast", points=points)


def bad_events(layout, columns):
    values = (None,) * len(columns)
    return Batch(
        layout=layout,
        columns=columns,
        values=values,
        quality=BAD,
        kind=BatchKind.EVENT,
        received_ns=1,
        monotonic_ns=1,
    )


def test_rows_are_not_searched_for_each_result():
    comparisons = []

    class Column(int):
        __hash__ = int.__hash__

        def __eq__(self, other):
            comparisons.append(other)
            return super().__eq__(other)

    inputs, outputs = layout_of("in"), layout_of("out")
    double = expression.compile_expression("2 * value", value=expression.Kind.FLOAT)
    served = [
        ServedExpression(column, outputs, column, TagExpression(point, ValueType.FLOAT, double))
        for column, point in enumerate(outputs.points)
    ]
    plan = LastValuePlan(
        columns={outputs: frozenset(range(COUNT))},
        expressions={inputs: served},
        stream_prefix="",
        key=lambda *key: key,
    )
    last_values = LastValues(sequencer=None)  # no stream reports them
    last_values.configure(plan, Image([inputs, outputs]), {})
    source = bad_events(inputs, tuple(map(Column, [*range(COUNT), 0])))  # the first point has two events
    source.last_values = {row: float(row) for row in range(COUNT + 1)}

    (result,) = last_values.convert(source, [bad_events(outputs, tuple(range(COUNT)))])

    assert result.last_values == {row: 2.0 * row for row in range(1, COUNT)}
    assert len(comparisons) < 5 * COUNT
