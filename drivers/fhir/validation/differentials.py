"""Checks that a profile only constrains its base definition. FHIR R4, "Profiling", "Limitations of Use"."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final, NamedTuple

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.packages.errors import UnreadablePackageError
from drivers.fhir.packages.snapshots import Definition, SnapshotMaker
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.nested_resources import is_resource_of

_RULE: Final = "constraints on the base definition"
_STRENGTHS: Final = ("example", "preferred", "extensible", "required")
_INLINE_TYPES: Final = frozenset({"Element", "BackboneElement", "Resource", "DomainResource"})


class Conflict(NamedTuple):
    """A property of a differential's element that contradicts the base definition."""

    name: str
    found: str
    expected: str


def check_differential(profile: Mapping[str, Any], path: ElementPath, examination: Examination) -> None:
    """Apply a StructureDefinition's differential to its base, and report what contradicts the base."""
    if profile.get("derivation") != "constraint" or "differential" not in profile:
        return
    definitions, base_url = examination.validator.definitions, profile.get("baseDefinition", "")
    at = ((path, "differential"), "element")
    if definitions.type(base_url) is None:
        examination.cannot_check(at, f"the constraints on {base_url}", "its definition is not available")
        return
    applied = 0

    def compare(base: Definition, children: Collection[str], change: Definition) -> None:
        nonlocal applied
        for name, found, expected in _conflicts(base, children, change, definitions):
            examination.report(((at, applied), name), found, expected, rule=_RULE)
        applied += 1

    maker = SnapshotMaker(definitions.resource)
    try:
        maker.inspect({"url": "", **profile}, compare)
    except UnreadablePackageError as error:
        change = profile["differential"].get("element", ())[applied : applied + 1]
        if error.unknown_element and change and not maker.missing:
            expected = "an element of the base definition"
            examination.report(((at, applied), "path"), error.unknown_element, expected, rule=_RULE)
        else:
            examination.cannot_check(at, f"the constraints on {base_url}", "no snapshot can be generated")


def _conflicts(
    base: Definition, children: Collection[str], change: Definition, definitions: Definitions
) -> Iterator[Conflict]:
    if change.get("min", math.inf) < base.get("min", 0):
        yield Conflict("min", str(change["min"]), f"at least {base['min']}, as in the base")
    if "max" in change and _maximum(change["max"]) > _maximum(base.get("max", "*")):
        yield Conflict("max", format_value(change["max"]), f"at most {base['max']}, as in the base")
    for name, value in change.items():
        if name.startswith("fixed") and base.get(name, value) != value:
            yield Conflict(name, format_value(value), f"{format_value(base[name])}, which the base fixes")
    strength, base_strength = (part.get("binding", {}).get("strength") for part in (change, base))
    if base_strength in _STRENGTHS[2:] and strength in _STRENGTHS[: _STRENGTHS.index(base_strength)]:
        yield Conflict("binding", f"the strength {strength}", f"at least {base_strength}, as in the base")
    yield from _type_conflicts(base, change, definitions)
    yield from _discriminator_conflicts({**base, **change}, children, change, definitions)


def _maximum(text: str) -> float:
    return int(text) if text.isascii() and text.isdigit() and len(text) < 12 else math.inf


def _type_conflicts(base: Definition, change: Definition, definitions: Definitions) -> Iterator[Conflict]:
    allowed = [type_["code"] for type_ in base.get("type", ())]
    is_known = allowed and all(":" not in code for code in allowed)
    for type_ in change.get("type", ()):
        code = type_.get("code", "")
        if is_known and not any(_derives(code, base_code, definitions) for base_code in allowed):
            yield Conflict("type", format_value(code), f"a type of the base: {', '.join(allowed)}")
        for url in type_.get("profile", ()):
            structure = definitions.type(url) if isinstance(url, str) else None
            if structure is None or code in _INLINE_TYPES or structure.type == code:
                continue
            yield Conflict("type", f"{url}, which defines {structure.type}", f"a profile of {code}")


def _derives(code: str, base_code: str, definitions: Definitions) -> bool:
    if code in RESOURCE_TYPES:
        return is_resource_of(code, base_code)
    structure = definitions.type(code)
    while structure is not None and structure.type != base_code and structure.base:
        structure = definitions.type(structure.base)
    return structure is None or structure.type == base_code


def _discriminator_conflicts(
    element: Definition, children: Collection[str], change: Definition, definitions: Definitions
) -> Iterator[Conflict]:
    """Yield the discriminators whose paths do not start with a child of the sliced element."""
    codes = [type_.get("code", "") for type_ in element.get("type", ())]
    structure = definitions.type(codes[0]) if len(codes) == 1 and codes[0] not in _INLINE_TYPES else None
    names = {name.removesuffix("[x]") for name in children or (structure.root.children if structure else ())}
    for discriminator in change.get("slicing", {}).get("discriminator", ()) if names else ():
        first = discriminator.get("path", "").partition(".")[0]
        if first.isalnum() and not any(first.startswith(name) for name in names):
            yield Conflict("slicing", f"the discriminator {format_value(first)}", "a child of the element")
