"""Warnings about calculated tags that mix units, or whose sum leaves out a meter. No result is changed."""

from __future__ import annotations

import ast
import math
from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Final, NamedTuple

from gateway.config.keys.window_keys import parse_every
from gateway.config.site import DeviceSpec, Site, TagSpec
from gateway.config.tag import Tag
from gateway.config.tags.device_tags import DeviceTags, filter_tags
from gateway.config.tags.virtual import VirtualTag, is_calculated
from gateway.core.errors import Problem
from gateway.core.formatting import first_few
from gateway.core.matching.pattern import matching_names
from gateway.core.point import INTERNAL_PREFIX, NUMBER_TYPES
from gateway.pipeline.plan.advice.unit_inference import Operand, UnitInference
from gateway.pipeline.plan.calculated.linear_terms import linear_terms
from gateway.pipeline.plan.calculated.written_expression import (
    WrittenExpression,
    full_name,
    written_expression,
)
from gateway.pipeline.plan.meters import is_marked, matching_numbers, meter_key
from gateway.pipeline.translate.units import (
    QUANTITIES,
    conversion,
    linear_conversion,
    quantity_of,
    standard_unit,
)

_NAMES_SHOWN: Final = 3
_DEPTH_MAX: Final = 20  # calculated tags without a unit through which one is followed
_SAME_UNIT_WINDOWS: Final = frozenset({"", "mean", "min", "max", "percentile", "first", "last", "sum"})
_DIFFERENCE_WINDOWS: Final = frozenset({"delta", "std"})
_HOURLY_RATES: Final = {"Wh": "W", "kWh": "kW", "MWh": "MW", "m³": "m³/h", "L": "L/h"}


class Mismatch(NamedTuple):
    """Operands that should be in the unit `target`."""

    operands: list[Operand]
    target: str
    reason: str  # the tag that has the target unit, as text

    @property
    def wrong(self) -> list[Operand]:
        """The operands that have another unit."""
        return [operand for operand in self.operands if operand.unit != self.target]

    @property
    def is_convertible(self) -> bool:
        """Whether all operands measure the same quantity."""
        return all(linear_conversion(operand.unit, self.target) for operand in self.wrong)


class UnitCheck:
    """Checks the calculated tags of one site."""

    def __init__(self, site: Site) -> None:
        self.site: Final = site
        self._matches: Final[dict[str, list[TagSpec]]] = {}
        self._inferred: Final[dict[str, str]] = {}

    def all_problems(self) -> Iterator[Problem]:
        """Yield the warnings of all tags."""
        clean: set[object] = set()  # templates whose calculations use only their own tags
        for device in self.site.devices.values():
            template = device.tags.template_tags if isinstance(device.tags, DeviceTags) else None
            if template in clean or device.name.startswith(INTERNAL_PREFIX):
                continue
            specs = filter_tags(device.tags, is_calculated).values()
            problems = [problem for spec in specs for problem in self.problems(spec)]
            yield from problems
            if template is not None and not problems and all(map(_is_local, specs)):
                clean.add(template)

    def problems(self, spec: TagSpec) -> Iterator[Problem]:
        """Yield the warnings of one tag."""
        for mismatch in self.mismatches(spec):
            yield _describe(spec, mismatch)
        yield from self._wrong_factors(spec)
        yield from self._omitted_meters(spec)

    def mismatches(self, spec: TagSpec) -> list[Mismatch]:
        """Return the operations of a tag whose units differ."""
        if (written := written_of(spec)) is None:
            return []
        inference = self._infer(spec, written, 0)
        target = _argument_unit(spec, written.function)
        mismatches = [_among(operands, _unscaled_unit(written, target)) for operands in inference.conflicts]
        if target:
            mismatches.append(Mismatch(inference.result, target, f"its unit is {spec.point.unit}"))
        elif inference.result:
            mismatches.append(_among(inference.result))
        return [mismatch for mismatch in mismatches if mismatch.wrong]

    def inputs(self, spec: TagSpec, reference: str) -> list[TagSpec]:
        """Return the tags that a name or pattern in the expression of `spec` stands for."""
        name = full_name(reference, spec.point.device)
        if "*" not in name:
            device, _, tag = name.partition("/")
            tags = self.site.devices[device].tags if device in self.site.devices else {}
            return [tags[tag]] if tag in tags else []
        if name not in self._matches:
            self._matches[name] = list(matching_numbers(self.site, name))
        return [match for match in self._matches[name] if match.point.name != spec.point.name]

    @cached_property
    def users(self) -> Mapping[str, set[str]]:
        """The calculated tags that use each tag."""
        users: dict[str, set[str]] = {}
        for device in self.site.devices.values():
            for spec in filter_tags(device.tags, is_calculated).values():
                written = None if device.name.startswith(INTERNAL_PREFIX) else written_of(spec)
                for reference in () if written is None else written.references:
                    for source in self.inputs(spec, reference):
                        users.setdefault(source.point.name, set()).add(spec.point.name)
        return users

    def _infer(self, spec: TagSpec, written: WrittenExpression, depth: int) -> UnitInference:
        def units_of(reference: str) -> list[tuple[str, str]]:
            units = [(tag.point.name, self._unit(tag, depth)) for tag in self.inputs(spec, reference)]
            return [(name, unit) for name, unit in units if unit]

        return UnitInference(written, units_of)

    def _unit(self, spec: TagSpec, depth: int) -> str:
        """Return a tag's unit if it is known. A calculated tag without one has that of its inputs."""
        if spec.point.unit:
            return standard_unit(spec.point.unit)
        written, name = written_of(spec), spec.point.name
        if written is None or depth > _DEPTH_MAX:
            return ""
        if name not in self._inferred:
            units = {operand.unit for operand in self._infer(spec, written, depth + 1).result}
            unit = units.pop() if len(units) == 1 else ""
            self._inferred[name] = unit if _keeps_unit(written.function, unit) else ""
        return self._inferred[name]

    def _wrong_factors(self, spec: TagSpec) -> Iterator[Problem]:
        """Yield the factors that can be neither a conversion nor a price or transformer ratio."""
        if (written := written_of(spec)) is None:
            return
        terms = [
            (tag, self._unit(tag, 0), abs(weight))
            for node, weight in linear_terms(written.tree)
            if (reference := written.reference(node))
            for tag in self.inputs(spec, reference)
        ]
        target = _argument_unit(spec, written.function)
        if not spec.point.unit:
            target = next((unit for _, unit, weight in terms if weight == 1), "")
        for tag, unit, weight in terms:
            if unit and target and weight != 1 and (factor := _intended_factor(tag, unit, weight, target)):
                found = f"{spec.point.name}, which multiplies {tag.point.name} in {unit} by {weight:g}"
                yield Problem((*spec.path, "expr"), found, f"the factor {factor:g}, which gives {target}")

    def _omitted_meters(self, spec: TagSpec) -> Iterator[Problem]:
        written = written_of(spec)
        if written is None or not (patterns := _summed_patterns(written)):
            return
        used = {tag.point.device for name in written.references for tag in self.inputs(spec, name)}
        used.add(spec.point.device)
        for pattern in patterns:
            device_part, _, tag_part = pattern.partition("/")
            matched = self.inputs(spec, pattern)
            named = [self.site.devices[name] for name in matching_names(device_part, self.site.devices)]
            others = [device for device in named if device.link and device.name not in used]
            if omitted := self._meters_among(others, matched, is_any_device=device_part == "*"):
                yield Problem(
                    (*spec.path, "expr"),
                    f"{spec.point.name}, whose pattern {pattern} leaves out "
                    f"{first_few(omitted, _NAMES_SHOWN)}, which {'has' if len(omitted) == 1 else 'have'} "
                    f"no tag {tag_part}",
                    "such a tag on each meter, its own tag added to the sum, or a narrower pattern",
                )

    def _meters_among(
        self, others: list[DeviceSpec], matched: list[TagSpec], *, is_any_device: bool
    ) -> list[str]:
        """Return the devices that a sum probably should include.

        `*/tag` matches every device, so only those count that measure the same thing under another name.
        """
        if is_any_device:
            kinds = {(key.medium, key.direction) for tag in matched if (key := meter_key(tag.model))}
            kinds |= {(medium, "both") for medium, _ in kinds}
            return [device.name for device in others if kinds & _meter_kinds(device)]
        is_of_meters = any(_meter_kinds(self.site.devices[tag.point.device]) for tag in matched)
        return [device.name for device in others if is_of_meters or _meter_kinds(device)]


def written_of(spec: TagSpec) -> WrittenExpression | None:
    """Return the expression of a calculated tag, or None for any other tag."""
    return written_expression(spec.model) if isinstance(spec.model, VirtualTag) else None


def _intended_factor(source: TagSpec, unit: str, weight: float, target: str) -> float | None:
    """Return the right factor if `weight` converts backwards, or gives a rate in another unit."""
    if linear := linear_conversion(unit, target):
        is_inverse = not linear.of_number(0) and math.isclose(linear.of_number(weight), 1)
        return linear.of_number(1) if is_inverse else None
    model = source.model
    if not isinstance(model, VirtualTag) or model.every is None:
        return None
    rate = _HOURLY_RATES.get(unit, "")
    linear = linear_conversion(rate, target) if rate and rate != target else None
    if linear and math.isclose(weight * parse_every(model.every).nominal_s, 3600):
        return linear.of_number(weight)
    return None


def _is_local(spec: TagSpec) -> bool:
    written = written_of(spec)
    return written is None or not any("/" in reference for reference in written.references)


def _meter_kinds(device: DeviceSpec) -> set[tuple[str, str]]:
    keys = [meter_key(tag.model) for tag in filter_tags(device.tags, is_marked).values()]
    return {(key.medium, key.direction) for key in keys if key is not None}


def _summed_patterns(written: WrittenExpression) -> list[str]:
    """Return the patterns in `sum(PATTERN)` and `sum(usable(PATTERN))`."""
    if not any("*" in reference for reference in written.references):
        return []
    patterns = []
    for node in ast.walk(written.tree):
        match node:
            case (
                ast.Call(func=ast.Name(id="sum"), args=[ast.Call(func=ast.Name(id="usable"), args=[inner])])
                | ast.Call(func=ast.Name(id="sum"), args=[inner])
            ) if "*" in written.reference(inner):
                patterns.append(written.reference(inner))
    return patterns


def _keeps_unit(function: str, unit: str) -> bool:
    return function in _SAME_UNIT_WINDOWS or (
        function in _DIFFERENCE_WINDOWS and quantity_of(unit) != "temperature"
    )


def _argument_unit(spec: TagSpec, function: str) -> str:
    """Return the unit that the expression, or a window's argument, must have to give the tag's unit."""
    unit = standard_unit(spec.point.unit) if spec.point.type in NUMBER_TYPES else ""
    if function == "total":
        return _HOURLY_RATES.get(unit, "")
    return unit if _keeps_unit(function, unit) else ""


def _unscaled_unit(written: WrittenExpression, target: str) -> str:
    """Return the unit that the constant factor of a whole expression converts to `target`, if any."""
    weights = {abs(weight) for _, weight in linear_terms(written.tree)}
    for unit in QUANTITIES.get(quantity_of(target), ()) if len(weights) == 1 else ():
        if (linear := linear_conversion(unit, target)) and math.isclose(linear.of_number(1), *weights):
            return unit
    return ""


def _among(operands: list[Operand], preferred: str = "") -> Mismatch:
    """Return the mismatch of operands with each other. Without a preferred unit, the commonest wins."""
    units = [operand.unit for operand in operands]
    unit = preferred if preferred in units else max(dict.fromkeys(units), key=units.count)
    first = operands[units.index(unit)]
    return Mismatch(operands, first.unit, f"{first.tag} is in {first.unit}")


def _describe(spec: TagSpec, mismatch: Mismatch) -> Problem:
    by_unit: dict[str, list[str]] = {}
    for name, unit in dict.fromkeys([(operand.tag, operand.unit) for operand in mismatch.wrong]):
        by_unit.setdefault(unit, []).append(name)
    inputs = " and ".join([f"{first_few(names, _NAMES_SHOWN)} in {unit}" for unit, names in by_unit.items()])
    expected = f"inputs in {mismatch.target}, because units are not converted"
    if mismatch.is_convertible:
        first = mismatch.wrong[0]
        expected += f": write {converted(first.tag, first.unit, mismatch.target)}"
    found = f"{spec.point.name}, which uses {inputs} although {mismatch.reason}"
    return Problem((*spec.path, "expr"), found, expected)


def converted(text: str, source: str, target: str) -> str:
    """Return the expression that converts a name or a call from one unit to another."""
    return conversion(source, target).replace("value", text)


def unit_problems(site: Site) -> Iterator[Problem]:
    """Yield the warnings about units and meters."""
    yield from UnitCheck(site).all_problems()
    for device in site.devices.values():
        for spec in filter_tags(device.tags, _has_meter_key).values():
            if (key := meter_key(spec.model)) is None:
                found = f"meter on the {spec.point.type.value} tag {spec.point.name}, where it is ignored"
                yield Problem((*spec.path, "meter"), found, "a number")
            elif key.overlaps is not None and key.overlaps not in device.tags and not device.template:
                found = f"overlaps: {key.overlaps}, which is no tag of {device.name}"
                yield Problem((*spec.path, "meter"), found, "the tag that counts the same flow")


def _has_meter_key(model: Tag) -> bool:
    return not model.has_own_meter_key and model.meter is not None
