"""Tag settings that can change without restarting the link: labels, attributes, alarms and expressions."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

import msgspec

from gateway.config.site import DeviceSpec, Site, TagSpec
from gateway.config.tags.device_tags import DeviceTags, summary_of
from gateway.core.identity import NO_UIDS
from gateway.core.point import DevicePoints, Layout, Point, TemplatePoints


def is_same_to_driver(before: Iterable[DeviceSpec], now: Iterable[DeviceSpec]) -> bool:
    """Return whether two device lists differ only in settings that the driver ignores."""
    first, second = tuple(before), tuple(now)
    if first == second:
        return True
    return len(first) == len(second) and all(map(_is_same_device, first, second))


def unchanged_devices(before: Iterable[DeviceSpec], now: Iterable[DeviceSpec]) -> set[str]:
    """Return the names of the devices in both lists that differ only in settings that the driver ignores."""
    known = {device.name: device for device in before}
    return {new.name for new in now if new.name in known and _is_same_device(known[new.name], new)}


def unchanged_tags(before: Iterable[DeviceSpec], now: Iterable[DeviceSpec]) -> dict[str, set[str]]:
    """Return the tags, by device, that are read and converted as before, whatever happened to the others."""
    known = {device.name: device for device in before}
    return {
        new.name: {tag for tag in new.tags if tag in old.tags and _is_same_tag(old, new, tag)}
        for new in now
        if (old := known.get(new.name)) is not None and _bare_device(old) == _bare_device(new)
    }


def _is_same_tag(before: DeviceSpec, now: DeviceSpec, name: str) -> bool:
    if before.uids.identity(before.name, name) != now.uids.identity(now.name, name):
        return False
    old, new = before.tags[name], now.tags[name]
    is_converted_alike = (old.model.expr, old.model.convert) == (new.model.expr, new.model.convert)
    return is_converted_alike and (old == new or _bare_tag(old) == _bare_tag(new))


def _is_same_device(before: DeviceSpec, now: DeviceSpec) -> bool:
    if before == now:
        return True
    if before.uids != now.uids and any(tag.model.is_stored_by_identity for tag in now.tags.values()):
        return False
    if list(before.tags) != list(now.tags) or _bare_device(before) != _bare_device(now):
        return False
    pairs = zip(before.tags.values(), now.tags.values(), strict=True)
    return all(tag == other or _bare_tag(tag) == _bare_tag(other) for tag, other in pairs)


def _bare_device(device: DeviceSpec) -> DeviceSpec:
    bare: dict[str, object] = {"description": "", "attributes": {}, "alarm": None, "uid": None}
    model = device.model.model_copy(update=bare | dict.fromkeys(device.model.billing_keys(), ""))
    return msgspec.structs.replace(device, model=model, tags={}, attributes={}, uids=NO_UIDS)


def _bare_tag(tag: TagSpec) -> TagSpec:
    """Return a tag without its labels and alarms, and with any expression replaced by a placeholder."""
    model = tag.model
    bare: dict[str, object] = {
        "description": "",
        "labels": {},
        "flags": {},
        "attributes": {},
        "alarm": None,
        "home_assistant": None,
        "convert": None,
        "uid": None,
    }
    bare["expr"] = "value" if model.is_calculated else None
    if not model.has_own_decimals_key:
        bare["decimals"] = None
    if model.unit_correction():
        bare["corrected_unit"] = None
    if not model.has_own_meter_key:
        bare["meter"] = None
    if not model.has_own_unmeasured_key:
        bare["unmeasured"] = False
    if model.write is not None:
        bare["write"] = model.write.model_copy(update={"expr": None})
    point = msgspec.structs.replace(tag.point, labels=(), flags=(), attributes=())
    return msgspec.structs.replace(tag, model=model.model_copy(update=bare), point=point)


def with_current_labels(layout: Layout, site: Site) -> Layout:
    """Return a layout with the labels and attributes of the current configuration.

    Recorded values and their units are unchanged.
    """
    device = site.devices.get(layout.device)
    if device is None:
        return layout
    specs = device.tags.template_tags.specs if isinstance(device.tags, DeviceTags) else device.tags
    is_current = isinstance(layout.points, DevicePoints) and layout.points.shared.origin is specs
    if type(layout.points) is TemplatePoints and layout.declared_points:
        # window tags have the configuration's points, unlike stored layouts
        first = layout.declared_points[0]
        is_current = first.tag in specs and specs[first.tag].point is first
    attributes = device.attributes
    if "scan" in layout.attributes:  # of calculated tags that never become stale
        attributes = {**attributes, "scan": layout.attributes["scan"]}
    if attributes == layout.attributes and (is_current or _has_labels_of(layout, specs)):
        return layout
    points = tuple([_relabelled_point(point, specs.get(point.tag)) for point in layout.points])
    return Layout(
        device=layout.device,
        scan=layout.scan,
        points=points,
        attributes=attributes,
        is_of_spans=layout.is_of_spans,
        uids=layout.uids,
    )


def with_current_uids(layout: Layout, site: Site) -> Layout:
    """Return a configured layout with the `uid` keys of `site`. A stored layout must keep its own."""
    device = site.devices.get(layout.device)
    if device is None or device.uids == layout.uids:
        return layout
    return Layout(
        device=layout.device,
        scan=layout.scan,
        points=layout.points,
        attributes=layout.attributes,
        is_of_spans=layout.is_of_spans,
        like=layout,
        uids=device.uids,
    )


def keeps_identities(layout: Layout, site: Site) -> bool:
    """Return whether the names of a running layout have the same identities in `site`."""
    device = site.devices.get(layout.device)
    if device is None or device.uids == layout.uids:
        return True
    return all(device.uids.identity(layout.device, tag) == layout.identity(tag) for tag in layout.index)


def _has_labels_of(layout: Layout, specs: Mapping[str, TagSpec]) -> bool:
    verified, points = summary_of(specs, _verified_points), layout.declared_points
    if verified.get(layout.scan) is not points:
        if not all(_has_current_labels(point, specs.get(point.tag)) for point in points):
            return False
        verified[layout.scan] = points
    return True


def _verified_points(_: object) -> dict[str, Sequence[Point]]:
    """Create the cache of the points that were last found to have a device's labels, by scan class."""
    return {}


def _has_current_labels(point: Point, spec: TagSpec | None) -> bool:
    if spec is None or spec.point is point or spec.point.type is not point.type:
        return True
    now = spec.point
    labels = now.labels or (() if now.flags else point.states)
    return (point.labels, point.flags, point.attributes) == (labels, now.flags, now.attributes)


def _relabelled_point(point: Point, spec: TagSpec | None) -> Point:
    if spec is None or spec.point.type is not point.type:
        return point
    now = spec.point
    labels = now.labels or (() if now.flags else point.states)
    return msgspec.structs.replace(point, labels=labels, flags=now.flags, attributes=now.attributes)
