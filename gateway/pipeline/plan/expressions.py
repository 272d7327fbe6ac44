"""Compiles tag expressions, which convert values read from and written to devices."""

from __future__ import annotations

import functools
from collections.abc import Iterable

import msgspec

from gateway.config.device_tags import filter_tags
from gateway.config.site import Site, TagSpec
from gateway.config.tag import Tag
from gateway.config.virtual import is_read
from gateway.core.errors import Problem
from gateway.core.point import Layout, Value, ValueType
from gateway.pipeline.flow.expressions import BlockExpressions, TagExpression, Write
from gateway.pipeline.translate.expression import (
    KIND_OF,
    Expression,
    ExpressionError,
    Kind,
    compile_expression,
)
from gateway.pipeline.translate.expression_inverse import invert
from gateway.pipeline.translate.units import UnitError, conversion


class Expressions(msgspec.Struct):
    """The compiled expressions of all links."""

    blocks: dict[Layout, BlockExpressions]
    tags: dict[str, TagExpression]  # by device/tag
    writes: dict[str, Write]  # by device/tag
    problems: list[Problem]


def compile_expressions(site: Site, layouts: Iterable[Layout]) -> Expressions:
    """Compile all tag expressions. Errors are collected in the result's `problems`."""
    expressions = Expressions({}, {}, {}, [])
    for device in site.devices.values():
        for spec in filter_tags(device.tags, _has_read_conversion).values():
            source = _source(spec, expressions.problems)
            if source is not None:
                _compile_tag(spec, source, expressions)
    if expressions.tags:
        for layout in layouts:
            tags = {
                point.tag: expressions.tags[point.name]
                for point in layout.points
                if point.name in expressions.tags
            }
            if tags:
                expressions.blocks[layout] = BlockExpressions(layout, tags)
    return expressions


def _has_read_conversion(model: Tag) -> bool:
    """Return whether an expression or unit conversion changes the value read from the device."""
    return is_read(model) and model.is_calculated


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


def _compile_tag(spec: TagSpec, source: str, expressions: Expressions) -> None:
    raw_type, result_type = spec.model.value_type(), spec.point.type
    if raw_type not in KIND_OF:
        expressions.problems.append(
            Problem((*spec.path, "expr"), f"expr on a tag of type {raw_type.value}", "no expr")
        )
        return
    try:
        expression = _compile_cached(source, KIND_OF[raw_type])
    except ExpressionError as error:
        more = (
            "; only a tag without an address can refer to other tags"
            if error.found.startswith("the name ")
            else ""
        )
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
    expressions.tags[spec.point.name] = TagExpression(
        spec.point, raw_type, expression, beyond.below, beyond.above
    )
    write = spec.model.write
    if write is None:
        return
    if write.expr is not None:
        _compile_write(spec, write.expr, raw_type, expressions)
        return
    inverse = invert(expression, into=raw_type)
    if inverse is None:
        actual = f"write for {source!r}, which cannot be inverted"
        expected = "expr: under write, to convert a written value to the device's value"
        expressions.problems.append(Problem((*spec.path, "write"), actual, expected))
        return
    expressions.writes[spec.point.name] = inverse


def _compile_write(spec: TagSpec, source: str, raw_type: ValueType, expressions: Expressions) -> None:
    try:
        expression = compile_expression(source, value=KIND_OF[spec.point.type], names=("value",))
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

    expressions.writes[spec.point.name] = write


def _is_compatible(kind: Kind, required: ValueType) -> bool:
    return kind is KIND_OF[required] or (kind is Kind.INT and required is ValueType.FLOAT)


@functools.lru_cache(maxsize=4096)
def _compile_cached(source: str, kind: Kind) -> Expression:
    """Compile an expression, cached so that devices with the same template share it."""
    return compile_expression(source, value=kind)
