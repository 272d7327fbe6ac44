"""Adds the inner tags that windows need: the value of their expression at each moment."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from gateway.config.calculated import Calculated
from gateway.config.device_tags import DeviceTags, TemplateTags, tags_with
from gateway.config.site import DeviceSpec, TagSpec
from gateway.config.virtual import VirtualTag, is_over_time
from gateway.config.window_keys import Call, call_of
from gateway.core.time_spans import OVER_TRUTH


def add_moments(devices: Mapping[str, DeviceSpec], calculated: Calculated) -> None:
    """Calculate what stands in functions over time and in `while`, where that is more than a tag."""
    of_templates: dict[TemplateTags, list[str]] = {}
    for device, spec in devices.items():
        tags = tags_with(spec.tags, is_over_time)
        template = tags.of_template if isinstance(tags, DeviceTags) else None
        names = None if template is None else of_templates.get(template)
        if names is None:
            names = [name for name, tag in tags.items() if any(_calculated_in(tag, device, devices))]
            if template is not None:
                of_templates[template] = names
        for name in names:
            _add_moments(tags[name], _calculated_in(tags[name], device, devices), calculated)


class _CalculatedIn(NamedTuple):
    """What of a tag over time is more than a tag, and is to be calculated at each moment."""

    call: Call | None
    condition: str | None


def _calculated_in(tag: TagSpec, device: str, devices: Mapping[str, DeviceSpec]) -> _CalculatedIn:
    model = tag.model
    assert isinstance(model, VirtualTag)
    call, condition = call_of(model.expr), model.while_
    if call is not None and tag_in(call.inside, device, devices) is not None:
        call = None
    if condition is not None and tag_in(condition, device, devices) is not None:
        condition = None
    return _CalculatedIn(call, condition)


def _add_moments(tag: TagSpec, found: _CalculatedIn, calculated: Calculated) -> None:
    if found.call is not None:
        result = "bool" if found.call.function in OVER_TRUTH else None
        calculated.moment(tag.point, found.call.inside, result=result, path=tag.path)
    if found.condition is not None:
        name, path = condition_name(found.condition), (*tag.path, "while")
        calculated.moment(tag.point, found.condition, result="bool", path=path, name=name)


def condition_name(text: str) -> str:
    """Of the point for what stands behind `while`: one for all tags of a device that say the same."""
    return f"while {text.strip()}"


def tag_in(expr: str, device: str, devices: Mapping[str, DeviceSpec]) -> str | None:
    """The tag, as device/tag, that is all of an expression."""
    owner, slash, tag = expr.strip().partition("/")
    name = (owner, tag) if slash else (device, owner)
    return "/".join(name) if name[0] in devices and name[1] in devices[name[0]].tags else None
