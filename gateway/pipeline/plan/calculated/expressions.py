"""Compiles the scales and expressions of tags, which convert values read from and written to devices."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final, TypeVar

import msgspec

from gateway.config.site import Site
from gateway.config.tag import Tag
from gateway.config.tags.device_tags import filter_tags, per_template
from gateway.config.tags.virtual import is_read
from gateway.core.errors import Problem
from gateway.core.point import Layout, Value, with_device
from gateway.core.values.raw_conversion import RawConversion

if TYPE_CHECKING:
    from gateway.pipeline.flow.conversion.expressions import BlockExpressions, TagExpression, Write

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

    def in_device_unit(self, name: str, value: Value) -> Value:
        """Return the raw value for a writable tag's value. Raises `ValueError` or `ArithmeticError`."""
        write = self.writes.get(name)
        return self.unscaled(name, value if write is None else write(value))

    def in_tag_unit(self, name: str, raw: Value) -> Value:
        """Return a writable tag's value for a raw value, even outside its range, or None if it has none."""
        from gateway.pipeline.flow.conversion.expressions import from_raw

        return from_raw(raw, self.conversions.get(name), self.tags.get(name))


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
    converted = {
        name: specs
        for name, device in site.devices.items()
        if (specs := filter_tags(device.tags, _has_read_conversion))
    }
    if not converted:
        return Expressions(blocks={}, tags={}, writes={}, problems=[])
    from gateway.pipeline.plan.calculated.device_expressions import (
        DeviceExpressions,
        compile_blocks,
        compile_tags,
    )

    devices: dict[str, DeviceExpressions] = {}
    problems: list[Problem] = []
    for name, specs in converted.items():
        compiled = per_template(specs, compile_tags)
        if compiled.problems:  # compile again, so that their paths name this device
            problems += compile_tags(specs).problems
        devices[name] = compiled
    conversions = {name: compiled.conversions for name, compiled in devices.items()}
    if is_scaled:
        devices = {name: msgspec.structs.replace(item, conversions={}) for name, item in devices.items()}
    return Expressions(
        blocks=compile_blocks(layouts, devices),
        tags=_ByName({name: compiled.tags for name, compiled in devices.items()}, _for_device),
        writes=_ByName({name: compiled.writes for name, compiled in devices.items()}, _unbound),
        conversions=_ByName(conversions, _unbound),
        problems=problems,
    )


def _unbound(item: Item, _device: str) -> Item:
    return item


def _for_device(tag: TagExpression, device: str) -> TagExpression:
    return tag if tag.point.device else msgspec.structs.replace(tag, point=with_device(tag.point, device))


def _has_read_conversion(model: Tag) -> bool:
    """Return whether the gateway changes the value or quality that is read from the device."""
    return bool(model.is_calculated or model.native or model.can_have_invalid_elements()) and is_read(model)
