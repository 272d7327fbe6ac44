"""Compiles the scales and expressions of one device or template. Imported only if a tag has any."""

from __future__ import annotations

import functools
from collections.abc import Iterable, Mapping

import msgspec

from gateway.config.site import TagSpec
from gateway.core.errors import Problem
from gateway.core.expression_tokens import NAMES
from gateway.core.point import DevicePoints, Layout, SharedPoints, Value, ValueType
from gateway.core.values.raw_conversion import RawConversion
from gateway.pipeline.flow.conversion.expressions import BlockExpressions, TagExpression, Write
from gateway.pipeline.translate.expressions.expression import (
    KIND_OF,
    Expression,
    ExpressionError,
    Kind,
    compile_expression,
)
from gateway.pipeline.translate.expressions.expression_inverse import invert
from gateway.pipeline.translate.units import UnitError, conversion


class DeviceExpressions(msgspec.Struct):
    """The compiled expressions of one device or template, by tag."""

    tags: dict[str, TagExpression]
    writes: dict[str, Write]
    problems: list[Problem]
    conversions: dict[str, RawConversion] = {}


def compile_tags(specs: Mapping[str, TagSpec]) -> DeviceExpressions:
    """Compile the expressions and conversions of these tags."""
    expressions = DeviceExpressions({}, {}, [])
    shared: dict[RawConversion, RawConversion] = {}
    for spec in specs.values():
        if (raw := spec.model.raw_conversion()) is not None:
            expressions.conversions[spec.name] = shared.setdefault(raw, raw)
        source = _source(spec, expressions.problems)
        if source is not None:
            _compile_tag(spec, source, expressions)
    return expressions


def compile_blocks(
    layouts: Iterable[Layout], by_device: Mapping[str, DeviceExpressions]
) -> dict[Layout, BlockExpressions]:
    """Return the expressions of each layout that has any. Devices of one template differ only in state."""
    blocks: dict[Layout, BlockExpressions] = {}
    shared: dict[tuple[SharedPoints, int], BlockExpressions | None] = {}
    for layout in layouts:
        if isinstance(layout.points, DevicePoints):
            # A link that survives a reload keeps its points, while its devices may get other expressions.
            key = layout.points.shared, id(by_device.get(layout.device))
            if key not in shared:
                shared[key] = _block(layout, by_device)
            if (first := shared[key]) is not None:
                blocks[layout] = first.without_state()
        elif (block := _block(layout, by_device)) is not None:
            blocks[layout] = block
    return blocks


def _block(layout: Layout, by_device: Mapping[str, DeviceExpressions]) -> BlockExpressions | None:
    tags, conversions = {}, {}
    for point in layout.declared_points:
        if (compiled := by_device.get(point.device or layout.device)) is not None:
            if point.tag in compiled.tags:
                tags[point.tag] = compiled.tags[point.tag]
            if point.tag in compiled.conversions:
                conversions[point.tag] = compiled.conversions[point.tag]
    return BlockExpressions(layout, tags, conversions) if tags or conversions else None


def _source(spec: TagSpec, problems: list[Problem]) -> str | None:
    """Return the source of a tag's expression or unit conversion, or None."""
    convert = spec.model.convert
    if convert is None:
        return spec.model.expr
    if spec.model.value_type() not in {ValueType.INT, ValueType.FLOAT}:
        actual = f"convert on a tag of type {spec.model.value_type().value}"
        problems.append(
            Problem((*spec.path, "convert"), actual, "no convert, because only numbers have units")
        )
        return None
    try:
        return conversion(convert.source, convert.to)
    except UnitError as error:
        problems.append(Problem((*spec.path, "convert", error.key), error.found, error.expected))
        return None


def _compile_tag(spec: TagSpec, source: str, expressions: DeviceExpressions) -> None:
    raw_type, result_type = spec.model.scaled_type(), spec.point.type
    if raw_type not in KIND_OF:
        hint = f"; a calculated tag can use an element: {spec.name}[0]" if spec.model.raw_form().shape else ""
        expressions.problems.append(
            Problem((*spec.path, "expr"), f"expr on a tag of type {raw_type.value}", f"no expr{hint}")
        )
        return
    try:
        expression = _compile_cached(source, KIND_OF[raw_type])
    except ExpressionError as error:
        more = "; only a tag without an address can refer to other tags" if error.unknown_name else ""
        expressions.problems.append(Problem((*spec.path, "expr"), error.found, error.expected + more))
        return
    if not _is_compatible(expression.kind, result_type):
        actual = f"an expression that returns {expression.kind.value}"
        expressions.problems.append(
            Problem(
                (*spec.path, "expr"),
                actual,
                f"{KIND_OF[result_type].value}, or a different type under result:",
            )
        )
        return
    if "value" not in expression.names:
        expressions.problems.append(
            Problem(
                (*spec.path, "expr"),
                "an expression that does not use 'value'",
                "an expression that uses 'value'",
            )
        )
        return
    beyond = spec.model.out_of_range
    expressions.tags[spec.name] = TagExpression(spec.point, raw_type, expression, beyond.below, beyond.above)
    write = spec.model.write
    if write is None:
        return
    if write.expr is not None:
        _compile_write(spec, write.expr, raw_type, expressions)
        return
    inverse = _invert_cached(source, raw_type)
    if inverse is None:
        actual = f"write for {source!r}, which cannot be inverted"
        expected = "expr: under write, to convert a written value to the device's value"
        expressions.problems.append(Problem((*spec.path, "write"), actual, expected))
        return
    expressions.writes[spec.name] = inverse


def _compile_write(spec: TagSpec, source: str, raw_type: ValueType, expressions: DeviceExpressions) -> None:
    try:
        expression = _compile_cached(source, KIND_OF[spec.point.type], ("value",))
    except ExpressionError as error:
        expressions.problems.append(Problem((*spec.path, "write", "expr"), error.found, error.expected))
        return
    if not _is_compatible(expression.kind, raw_type) or expression.names != ("value",):
        actual = f"an expression that returns {expression.kind.value}"
        if expression.names != ("value",):
            actual = "an expression that does not use 'value'"
        expected = f"an expression that converts 'value' to {KIND_OF[raw_type].value} for the device"
        expressions.problems.append(Problem((*spec.path, "write", "expr"), actual, expected))
        return
    call, is_float = expression.call, raw_type is ValueType.FLOAT

    def write(value: Value) -> Value:
        raw_value: Value = call(value)
        return float(raw_value) if is_float and isinstance(raw_value, int) else raw_value

    expressions.writes[spec.name] = write


def _is_compatible(kind: Kind, required: ValueType) -> bool:
    return kind is KIND_OF[required] or (kind is Kind.INT and required is ValueType.FLOAT)


@functools.lru_cache(maxsize=4096)
def _compile_cached(source: str, kind: Kind, names: tuple[str, ...] = NAMES) -> Expression:
    """Compile an expression, cached so that equal ones are compiled once."""
    return compile_expression(source, value=kind, names=names)


@functools.lru_cache(maxsize=4096)
def _invert_cached(source: str, raw_type: ValueType) -> Write | None:
    return invert(_compile_cached(source, KIND_OF[raw_type]), into=raw_type)
