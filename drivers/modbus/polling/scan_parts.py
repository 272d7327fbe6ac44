"""Compiles the scan classes of a device: layouts, fields and read plans, shared within a template."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, TypeAlias

import msgspec

from drivers.modbus import planner
from drivers.modbus.config import ModbusDevice
from drivers.modbus.link import ModbusLink
from drivers.modbus.planner import Block, Plan
from drivers.modbus.polling.block_decoder import BlockDecoder, block_decoder
from drivers.modbus.polling.columns import Codings, Fields
from drivers.modbus.polling.guards import Guard, distant_factors, expectations, guard_blocks
from drivers.modbus.tag import ModbusTag
from drivers.modbus.wire.pdu import ADDRESS_COUNT
from gateway.config.site import DeviceSpec, ScanClass, TagSpec
from gateway.config.tag import Tag
from gateway.config.tags.device_tags import filter_tags, per_template
from gateway.core.errors import Problem
from gateway.core.point import Layout
from gateway.kit.layouts import scan_layouts

_Planned: TypeAlias = tuple[Plan, Fields, Fields, tuple[Guard, ...]]  # the last fields of `ScanParts`


class ScanParts(msgspec.Struct, frozen=True):
    """One compiled scan class of one device: its read plan, period and layout."""

    device: DeviceSpec
    scan: ScanClass
    layout: Layout
    plan: Plan
    fields: Fields
    block_fields: Fields  # the fields as the plan reads them: without distant scale factors
    guards: tuple[Guard, ...]  # the expectations are last

    @property
    def requests(self) -> tuple[Block, ...]:
        """All requests of one scan, including those for its guards."""
        return (*self.plan.blocks, *guard_blocks(self.guards, self.plan.blocks))

    @property
    def write_only_columns(self) -> tuple[int, ...]:
        """The columns whose address the device is expected to reject."""
        tags = filter_tags(self.device.tags, _is_write_only)
        return tuple(self.layout.index[tag] for tag in tags if tag in self.layout.index)

    def get_decoder(self, block: Block) -> BlockDecoder:
        """Return the decoder for one of the scan's blocks."""
        return block_decoder(self.block_fields, block)


def _is_write_only(model: Tag) -> bool:
    return model.may_be_write_only()


def device_model(spec: DeviceSpec) -> ModbusDevice:
    """Return the model of a Modbus device."""
    assert isinstance(spec.model, ModbusDevice)
    return spec.model


def tag_model(spec: TagSpec) -> ModbusTag:
    """Return the model of a Modbus tag."""
    assert isinstance(spec.model, ModbusTag)
    return spec.model


def read_options(link: ModbusLink, model: ModbusDevice) -> planner.Options:
    """Return the limits of a device's reads."""
    return planner.Options(
        max_hole=link.max_hole if model.max_hole is None else model.max_hole,
        max_registers=link.max_registers if model.max_registers is None else model.max_registers,
        max_bits=link.max_bits if model.max_bits is None else model.max_bits,
        forbidden=tuple(
            planner.Span(span.table, span.first, span.last - span.first + 1) for span in model.forbid
        ),
    )


class ScanCompiler:
    """Compiles the scans of one link's devices."""

    def __init__(self, link: ModbusLink, scans: Mapping[str, ScanClass]) -> None:
        self._link: Final = link
        self._scans: Final = scans
        self._codings: Final = Codings()

    def compile(self, device: DeviceSpec, problems: list[Problem]) -> Iterator[ScanParts]:
        """Yield the scans of a device, and add a problem for each one that cannot be planned."""
        model = device_model(device)
        options = read_options(self._link, model)
        planned = per_template(
            device.tags, _plans, options, model.shift, repr((model.expect, model.ct_ratio))
        )
        for layout in scan_layouts(device, key=_sort_key):
            if layout.scan not in planned:
                try:
                    planned[layout.scan] = self._plan(device, layout, options)
                except ValueError as error:
                    expected = "values that can be read within the configured limits"
                    problems.append(Problem(device.path, str(error), expected))
                    continue
            yield ScanParts(device, self._scans[layout.scan], layout, *planned[layout.scan])

    def _plan(self, device: DeviceSpec, layout: Layout, options: planner.Options) -> _Planned:
        """Return the plan, fields and guards of a layout. Raises ValueError if no plan is possible."""
        shift = device_model(device).shift
        tags = [tag_model(device.tags[name]) for name in layout.index]
        fields = self._codings.fields_of(tags, shift=shift)
        if shift:
            rows = zip(layout.index, tags, fields.codings, fields.firsts, strict=True)
            for name, tag, coded, first in rows:
                if not 0 <= first <= ADDRESS_COUNT - coded.extent:
                    raise ValueError(f"{name} at {tag.at} shifted by {shift}, which is outside 0 to 65535")
        factors = distant_factors(tags, fields, options)
        distant = [column for group in factors for column in group.columns]
        block_fields = fields.unscaled(distant) if distant else fields
        guards: tuple[Guard, ...] = (*factors, *expectations(device_model(device), tags, options))
        return planner.make_plan(_Requested(tags, block_fields), options), fields, block_fields, guards


def _plans(_specs: object, _options: planner.Options, _shift: int, _expect: str) -> dict[str, _Planned]:
    """Return an empty cache of plans by scan class, for devices with the same tags and settings."""
    return {}


def _sort_key(spec: TagSpec) -> tuple[int, int, int]:
    """Return a tag's column sort key. It matches the planner's read order, so most scans need no sorting."""
    tag = tag_model(spec)
    table, offset = tag.at
    return (table, offset, tag.bit or 0)


class _Requested:
    """The values of a scan for the planner. A plan keeps them, so they are created during iteration."""

    __slots__ = ("_fields", "_tags")

    def __init__(self, tags: Sequence[ModbusTag], fields: Fields) -> None:
        self._tags: Final = tags
        self._fields: Final = fields

    def __iter__(self) -> Iterator[planner.RequestedValue]:
        rows = zip(self._tags, self._fields.codings, self._fields.firsts, strict=True)
        for column, (tag, coded, first) in enumerate(rows):
            yield planner.RequestedValue(column, tag.at.table, first, coded.extent, tag.atomic)
