"""Finds the tags whose readings after a change cannot be compared with those before it."""

from __future__ import annotations

import hashlib
import math
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import Final, NamedTuple

from gateway.config.resolve.field_points import FieldPoints
from gateway.config.site import Site, TagSpec
from gateway.config.tags.device_tags import per_template
from gateway.config.tags.virtual import VirtualTag
from gateway.core.changes.outline import TagOutline
from gateway.core.matching.pattern import glob
from gateway.core.values.scale import Scale
from gateway.pipeline.plan.calculated.signatures import Signatures, digest
from gateway.pipeline.translate.stored_units import convert_stored

_DECODING_KEYS: Final = ("type", "order", "encoding", "expr", "convert")


class Scaling(NamedTuple):
    """The conversion of a tag's raw value. This is a stored format."""

    factor: float = 1.0
    offset: float = 0.0
    decoding: str = ""  # a digest of the other settings


class DeviceScalings(NamedTuple):
    """The address of a device and its link, and its tags by name."""

    station: str
    tags: Mapping[str, TagOutline]
    scalings: Mapping[str, Scaling]


def scalings_of(specs: Mapping[str, TagSpec]) -> dict[str, Scaling]:
    """Return the scalings of the tags that are read from a device."""
    scalings = {}
    for name, spec in specs.items():
        if isinstance(spec.model, VirtualTag):
            continue
        scale, factor, offset = spec.model.scale, 1.0, 0.0
        if isinstance(scale, Scale):
            factor, offset, scale = scale.numerator / scale.denominator, scale.shift / scale.denominator, None
        # The `repr` of a type can contain memory addresses, which change at a restart.
        settings = "\n".join(map(str, (scale, *map(vars(spec.model).get, _DECODING_KEYS))))
        scalings[name] = Scaling(factor, offset, hashlib.sha256(settings.encode()).hexdigest()[:8])
    return scalings


def redefined_tags(old: Mapping[str, DeviceScalings], new: Mapping[str, DeviceScalings]) -> Iterator[str]:
    """Yield the identities of the tags with another address or scaling. Devices are keyed by identity."""
    for device, after in new.items():
        before = old.get(device)
        if before is None or before == after:
            continue
        names = {tag.uid or name: name for name, tag in before.tags.items()}
        for name, tag in after.tags.items():
            old_name = names.get(tag.uid or name)
            if old_name is None:
                continue
            old_tag = before.tags[old_name]
            ratio = 1.0 if old_tag.unit == tag.unit else convert_stored(1.0, old_tag.unit, tag.unit)
            if ratio is None:  # the history keeps such units in separate series
                continue
            if (before.station, old_tag.address) != (after.station, tag.address) or not _is_equivalent(
                before.scalings.get(old_name, Scaling()), after.scalings.get(name, Scaling()), ratio
            ):
                yield f"{device}/{tag.uid or name}"


def _is_equivalent(old: Scaling, new: Scaling, unit_ratio: float) -> bool:
    return (
        old.decoding == new.decoding
        and math.isclose(old.factor * unit_ratio, new.factor)
        and math.isclose(old.offset * unit_ratio, new.offset)
    )


class Calculations:
    """The calculated tags of a configuration and their inputs, by identity."""

    def __init__(self, site: Site) -> None:
        self.digests: Final[dict[str, str]] = {}  # of each calculation, and its inputs with their units
        self._dependents: Final[dict[str, list[str]]] = {}
        self._points: Final = FieldPoints(site)
        signatures, units_of = Signatures(self._points), cache(self._units_of)
        for device, spec in site.devices.items():
            for tag, model, references in per_template(spec.tags, _calculated):
                identity = self._points.identity(f"{device}/{tag}")
                patterns = {text if "/" in text else f"{device}/{text}" for text in references}
                inputs = sorted({item for pattern in patterns for item in units_of(pattern)})
                formula = "".join(signatures.of(model.expr, device).by_identity.split())
                self.digests[identity] = digest(f"{formula} {model.convert} {inputs}")
                for source, _ in inputs:
                    self._dependents.setdefault(source, []).append(identity)

    def redefined(self, old_digests: Mapping[str, str], others: Iterable[str]) -> list[str]:
        """Return the redefined tags: `others`, those with another calculation, and their dependents."""
        found = {*others, *(tag for tag, new in self.digests.items() if old_digests.get(tag, new) != new)}
        pending = list(found)
        while pending:
            dependents = set(self._dependents.get(pending.pop(), ())) - found
            found |= dependents
            pending += dependents
        return sorted(found)

    def _units_of(self, pattern: str) -> list[tuple[str, str]]:
        """Return the identity and unit of each tag that matches a name or pattern."""
        points, (device, _, tag) = self._points, pattern.partition("/")
        names = [
            f"{owner}/{name}"
            for owner in _matching(device, points.devices)
            for name in _matching(tag, points.devices[owner].tags)
        ]
        return [(points.identity(name), spec.point.unit) for name in names if (spec := points.tag(name))]


def _matching(pattern: str, names: Mapping[str, object]) -> Iterable[str]:
    if "*" in pattern:
        return filter(glob(pattern).fullmatch, names)
    return [pattern] if pattern in names else []


def _calculated(specs: Mapping[str, TagSpec]) -> list[tuple[str, VirtualTag, list[str]]]:
    return [
        (name, spec.model, _references(spec.model.expr))
        for name, spec in specs.items()
        if isinstance(spec.model, VirtualTag)
    ]


def _references(expression: str) -> list[str]:
    from gateway.pipeline.translate.expressions.expression_tags import replace_references

    found: dict[str, str] = {}
    replace_references(expression, lambda text: found.setdefault(text, text))
    return list(found)
