"""Compiles the scales and expressions of tags, which convert values read from and written to devices."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final, TypeVar

import msgspec

from gateway.config.site import Site, TagSpec
from gateway.config.tag import Tag
from gateway.config.tags.device_tags import filter_tags, per_template
from gateway.config.tags.virtual import is_read
from gateway.core.errors import Problem
from gateway.core.point import DevicePoints, Layout, SharedPoints, Value, ValueType, with_device
from gateway.core.values.raw_conversion import RawConversion
from gateway.pipeline.flow.expressions import BlockExpressions, TagExpression, Write
from gateway.pipeline.translate.expressions.expression import (
    KIND_OF,
    NAMES,
    Expression,
    ExpressionError,
    Kind,
    compile_expression,
)
from gateway.pipeline.translate.expressions.expression_inverse import invert
from gateway.pipeline.translate.units import UnitError, conversion

Item = TypeVar("Item")


class Expressions(msgspec.Struct):
    """The compiled expressions of all links."""

    blocks: dict[Layout, BlockExpressions]
    tags: Mapping[str, TagExpression]  # by device/tag
    writes: Mapping[str, Write]  # by device/tag
    problems: list[Problem]
    conversions: Mapping[str, RawConversion] = {}  # by device/tag; between the driver and the expression

    def unscaled(self, name: str, value: Value) -> Value:
        """Return the raw value for a value to which `writes` has been applied. Raises `ValueError`."""
        return self.conversions[name].write(value) if name in self.conversions else value


class _DeviceExpressions(msgspec.Struct):
    """The compiled expressions of one device or template, by tag."""

    tags: dict[str, TagExpression]
    writes: dict[str, Write]
    problems: list[Problem]
    conversions: dict[str, RawConversion] = {}


class _ByName(Mapping[str, Item]):
    """A view by device/tag of tables by tag, which devices of one template share."""

    def __init__(self, tables: Mapping[str, Mapping[str, Item]], bind: Callable[[Item, str], Item]) -> None:
        """`bind(item, device)` adapts a shared item to a device."""
        self._tables: Final = {device: table for device, table in tables.items() if table}
        self._bind: Final = bind

    def __getitem__(self, name: str) -> Item:
        device, _, tag = name.partition("/")
        return self._bind(self._tables[device][tag], device)

    def __iter__(self) -> Iterator[str]:
        return (f"{device}/{tag}" for device, table in self._tables.items() for tag in table)

    def __len__(self) -> int:
        return sum(map(len, self._tables.values()))

    def __bool__(self) -> bool:
        return bool(self._tables)


def compile_expressions(site: Site, layouts: Iterable[Layout], *, is_scaled: bool = False) -> Expressions:
    """Compile all tag expressions. Errors are collected in the result's `problems`.

    With `is_scaled`, the blocks expect values to which the caller has applied `conversions`.
    """
    devices: dict[str, _DeviceExpressions] = {}
    problems: list[Problem] = []
    for name, device in site.devices.items():
        specs = filter_tags(device.tags, _has_read_conversion)
        if not specs:
            continue
        compiled = per_template(specs, _compile_tags)
        if compiled.problems:  # compile again, so that their paths name this device
            problems += _compile_tags(specs).problems
        devices[name] = compiled
    conversions = {name: compiled.conversions for name, compiled in devices.items()}
    if is_scaled:
        devices = {name: msgspec.structs.replace(item, conversions={}) for name, item in devices.items()}
    return Expressions(
        blocks=_blocks(layouts, devices) if devices else {},
        tags=_ByName({name: compiled.tags for name, compiled in devices.items()}, _for_device),
        writes=_ByName({name: compiled.writes for name, compiled in devices.items()}, _unbound),
        conversions=_ByName(conversions, _unbound),
        problems=problems,
    )


def _compile_tags(specs: Mapping[str, TagSpec]) -> _DeviceExpressions:
    expressions = _DeviceExpressions({}, {}, [])
    shared: dict[RawConversion, RawConversion] = {}
    for spec in specs.values():
        if (raw := spec.model.raw_conversion()) is not None:
            expressions.conversions[spec.name] = shared.setdefault(raw, raw)
        source = _source(spec, expressions.problems)
        if source is not None:
            _compile_tag(spec, source, expressions)
    return expressions


def _unbound(item: Item, _device: str) -> Item:
    return item


def _for_device(tag: TagExpression, device: str) -> TagExpression:
    return tag if tag.point.device else msgspec.structs.replace(tag, point=with_device(tag.point, device))


def _blocks(
    layouts: Iterable[Layout], by_device: Mapping[str, _DeviceExpressions]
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


def _block(layout: Layout, by_device: Mapping[str, _DeviceExpressions]) -> BlockExpressions | None:
    tags, conversions = {}, {}
    for point in layout.declared_points:
        if (compiled := by_device.get(point.device or layout.device)) is not None:
            if point.tag in compiled.tags:
                tags[point.tag] = compiled.tags[point.tag]
            if point.tag in compiled.conversions:
                conversions[point.tag] = compiled.conversions[point.tag]
    return BlockExpressions(layout, tags, conversions) if tags or conversions else None


def _has_read_conversion(model: Tag) -> bool:
    """Return whether the gateway changes the value or quality that is read from the device."""
    return bool(model.is_calculated or model.native or model.can_have_invalid_elements()) and is_read(model)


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


def _compile_tag(spec: TagSpec, source: str, expressions: _DeviceExpressions) -> None:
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


def _compile_write(spec: TagSpec, source: str, raw_type: ValueType, expressions: _DeviceExpressions) -> None:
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
