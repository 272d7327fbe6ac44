"""Finds the tags whose readings after a change cannot be compared with those before it."""

from __future__ import annotations

import hashlib
import math
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from gateway.config.site import TagSpec
from gateway.config.tags.virtual import VirtualTag
from gateway.core.changes.outline import TagOutline
from gateway.core.values.scale import Scale
from gateway.pipeline.translate.stored_units import convert_stored

_DECODING_KEYS: Final = ("type", "order", "encoding", "expr", "convert")


class Scaling(NamedTuple):
    """The conversion of a tag's raw value. This is a stored format."""

    factor: float = 1.0
    offset: float = 0.0
    decoding: str = ""  # a digest of the other settings


class DeviceScalings(NamedTuple):
    """A device's address on its link, and its tags by name."""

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
