"""Decides which tags are meters: those with the key `meter`, and the inputs of `delta`.

A unit alone never decides, because a tag in kWh may be today's energy, a set-point or a battery's content.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final

from gateway.config.tags.device_tags import filter_tags, per_template
from gateway.config.tags.virtual import VirtualTag, is_over_time
from gateway.core.consumption import MeterFacts
from gateway.core.matching.pattern import matching_names
from gateway.core.point import INTERNAL_PREFIX, NUMBER_TYPES

if TYPE_CHECKING:
    from gateway.config.keys.meter_key import MeterKey
    from gateway.config.site import Site, TagSpec
    from gateway.config.tag import Tag

HAND_DRIVER: Final = "memory"  # its meters are only read by hand
_NEVER_NS: Final = 1 << 62
_STALE_AFTER_NS: Final = 3_600_000_000_000  # the default of devices that send messages


def meter_key(model: Tag) -> MeterKey | None:
    """Return the key `meter` of a tag whose value is a number, or None."""
    if model.has_own_meter_key or model.meter is None:
        return None
    return model.meter if model.point_type() in NUMBER_TYPES else None


def is_marked(model: Tag) -> bool:
    """Return whether a map or the user has marked a tag as a meter."""
    return meter_key(model) is not None


def has_meters(site: Site) -> bool:
    """Return whether a site has at least one meter."""
    return next(_meters(site), None) is not None


def site_meters(site: Site) -> dict[str, TagSpec]:
    """Return the meters of a site by `device/tag`, in the order of their devices."""
    positions = {name: position for position, name in enumerate(site.devices)}
    meters = sorted(_meters(site), key=lambda spec: positions[spec.point.device])
    return {spec.point.name: spec for spec in meters}


def meter_facts(site: Site, spec: TagSpec, inputs_of: Callable[[str], Iterable[str]]) -> MeterFacts:
    """Describe a meter. `inputs_of` returns the direct inputs of a tag."""
    key, name = meter_key(spec.model), spec.point.name
    sources, pending = {name: None}, [name]
    while pending:
        new = [source for source in inputs_of(pending.pop()) if source not in sources]
        sources |= dict.fromkeys(new)
        pending += new
    descriptions = [site.devices[spec.point.device].model.description, spec.point.description]
    return MeterFacts(
        medium="" if key is None else key.medium,
        direction="" if key is None else key.direction,
        description=", ".join(filter(None, descriptions)),
        tenant=descriptions[0] or "",
        is_part=key is not None and key.overlaps is not None,
        sources=tuple(sources)[1:],
        overlaps=tuple([total for source in sources for total in _overlapped(site, source)]),
        flat=_flat(site, spec),
    )


def _flat(site: Site, spec: TagSpec) -> str:
    """Return the identity of a meter's flat. The name of a device stands for the flat of that device."""
    key = meter_key(spec.model)
    name, seen = (key and key.flat.strip()) or spec.point.device, set[str]()
    while (device := site.devices.get(name)) is not None:
        seen.add(name)
        if not (flat := device.model.billing_keys().get("flat", "").strip()) or flat in seen:
            return device.uids.device or name
        name = flat
    return name


def read_interval_ns(site: Site, spec: TagSpec) -> int:
    """Return the longest time between two readings of a tag while it is good."""
    tag, device = spec.model, site.devices[spec.point.device]
    if isinstance(tag, VirtualTag):
        return 0
    if device.driver == HAND_DRIVER:
        return _NEVER_NS
    if tag.is_message_field:
        limits_ns = (getattr(model, "stale_after_ns", None) for model in (tag, device.model))
        return next(filter(None, limits_ns), _STALE_AFTER_NS)
    return site.scans[tag.scan].every_ns if tag.scan in site.scans else 0


def is_plain_sum(spec: TagSpec) -> bool:
    """Return whether a tag is read from a device, or only adds up other tags with constant factors."""
    if not isinstance(model := spec.model, VirtualTag):
        return True
    from gateway.pipeline.plan.calculated.linear_terms import linear_terms
    from gateway.pipeline.plan.calculated.written_expression import written_expression

    written = written_expression(model)
    if written is None or written.function or model.convert is not None or "prev" in written.references:
        return False
    return all(written.reference(term) for term, _ in linear_terms(written.tree))


def _overlapped(site: Site, name: str) -> Iterator[str]:
    """Yield the tag that `overlaps` names, then the one that this tag names, and so on."""
    device, _, tag = name.partition("/")
    tags, seen = site.devices[device].tags if device in site.devices else {}, {tag}
    while tag in tags and (key := meter_key(tags[tag].model)) and key.overlaps and key.overlaps not in seen:
        tag = key.overlaps
        seen.add(tag)
        yield f"{device}/{tag}"


def matching_numbers(site: Site, reference: str) -> Iterator[TagSpec]:
    """Yield the numeric tags that a `device/tag` name or pattern of an expression refers to."""
    device_part, _, tag_part = reference.partition("/")
    for device in matching_names(device_part, site.devices):
        if not device.startswith(INTERNAL_PREFIX):
            tags = site.devices[device].tags
            specs = [tags[name] for name in matching_names(tag_part, tags)]
            yield from (spec for spec in specs if spec.point.type in NUMBER_TYPES)


def _meters(site: Site) -> Iterator[TagSpec]:
    for device in site.devices.values():
        yield from filter_tags(device.tags, is_marked).values()
    for name, device in site.devices.items():
        for reference in per_template(filter_tags(device.tags, is_over_time), _delta_inputs):
            yield from matching_numbers(site, reference if "/" in reference else f"{name}/{reference}")


def _delta_inputs(windows: Mapping[str, TagSpec]) -> list[str]:
    """Return the counters of each `delta`: its only input, or the terms of a plain sum.

    The registers in `mwh * 1000 + kwh` and the factors in `energy * price` are no meters.
    """
    if not windows:
        return []
    from gateway.pipeline.plan.calculated.linear_terms import linear_terms
    from gateway.pipeline.plan.calculated.written_expression import written_expression

    references: list[str] = []
    for spec in windows.values():
        written = written_expression(spec.model) if isinstance(spec.model, VirtualTag) else None
        if written is not None and written.function == "delta":
            terms = linear_terms(written.tree)
            if len({abs(weight) for _, weight in terms}) == 1:
                references += filter(None, [written.reference(term) for term, _ in terms])
    return references
