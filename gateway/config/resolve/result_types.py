"""Gives calculated tags such as `{expr: pump/fault}` their type, once the tags of all devices are known."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from gateway.config.faults import Collector
from gateway.config.parsing.tree import Node, position_of
from gateway.config.site import DeviceSpec, TagSpec
from gateway.config.tag import Tag
from gateway.config.tags.device_tags import DeviceTags, OwnTags, TemplateTags, filter_tags, per_template
from gateway.config.tags.tag_spec import point_of
from gateway.config.tags.virtual import VirtualTag
from gateway.core.point import ValueType


def settle_result_types(groups: Sequence[dict[str, DeviceSpec]], section: Node, errors: Collector) -> None:
    """Set the type of each tag that has a `type_source`, and report the keys that do not fit that type.

    The devices are replaced in their `groups`. `section` is `devices` with the templates merged in.
    """
    known: dict[tuple[str, str], bool] = {}
    devices = {name: device for group in groups for name, device in group.items()}
    for name, device in devices.items():
        changed = []
        for tag, spec in filter_tags(device.tags, _has_type_source).items():
            assert isinstance(spec.model, VirtualTag)
            model = spec.model.with_type(boolean=_is_boolean(name, tag, devices, known))
            if model is not spec.model:
                changed.append((tag, model.value_type()))
            for problem in model.typed_problems():
                position = position_of(section, (name, "tags", tag, *problem.path))
                errors.add((position, problem.found, problem.expected), device=name)
        if changed:
            tags = per_template(device.tags, _with_types, tuple(changed))
            is_shared = isinstance(device.tags, DeviceTags)
            group = next(group for group in groups if name in group)
            group[name] = replace(device, tags=DeviceTags(name, tags) if is_shared else OwnTags(tags.specs))


def _has_type_source(model: Tag) -> bool:
    return isinstance(model, VirtualTag) and model.type_source is not None


def _is_boolean(
    device: str, tag: str, devices: Mapping[str, DeviceSpec], known: dict[tuple[str, str], bool]
) -> bool:
    """Follow the type sources to a tag with its own type. The compiler reports cycles and unknown names."""
    visited = []
    while (device, tag) not in known:
        known[device, tag] = False
        visited.append((device, tag))
        if device not in devices or tag not in devices[device].tags:
            break
        model = devices[device].tags[tag].model
        if isinstance(model, VirtualTag) and (source := model.type_source) is not None:
            owner, _, tag = source.rpartition("/")
            device = owner or device
        else:
            raw = model.raw_form()
            known[device, tag] = (raw.type if raw.shape else model.point_type()) is ValueType.BOOL
    known.update(dict.fromkeys(visited, known[device, tag]))
    return known[device, tag]


def _with_types(specs: Mapping[str, TagSpec], types: tuple[tuple[str, ValueType], ...]) -> TemplateTags:
    changed = dict(specs)
    for name, type_ in types:
        spec = specs[name]
        assert isinstance(spec.model, VirtualTag)
        model = spec.model.with_type(boolean=type_ is ValueType.BOOL)
        changed[name] = replace(spec, model=model, point=point_of(spec.point.device, name, model))
    return TemplateTags(changed)
