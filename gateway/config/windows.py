"""Adds the internal tags that time windows need for the instantaneous values of their expressions."""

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
    """Add an internal tag for each window function argument and `while` condition that is more than a plain
    tag reference.
    """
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
    """The parts of a time window tag that are expressions rather than tag references, and so need an internal
    tag.
    """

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


def _add_moments(tag: TagSpec, expressions: _CalculatedIn, calculated: Calculated) -> None:
    if expressions.call is not None:
        result = "bool" if expressions.call.function in OVER_TRUTH else None
        calculated.moment(tag.point, expressions.call.inside, result=result, path=tag.path)
    if expressions.condition is not None:
        name, path = condition_name(expressions.condition), (*tag.path, "while")
        calculated.moment(tag.point, expressions.condition, result="bool", path=path, name=name)


def condition_name(text: str) -> str:
    """Return the name of the internal point for a `while` condition.

    Tags of a device with the same condition share it.
    """
    return f"while {text.strip()}"


def tag_in(expr: str, device: str, devices: Mapping[str, DeviceSpec]) -> str | None:
    """Return `device/tag` if the expression is just a reference to an existing tag, otherwise None."""
    owner, slash, tag = expr.strip().partition("/")
    name = (owner, tag) if slash else (device, owner)
    return "/".join(name) if name[0] in devices and name[1] in devices[name[0]].tags else None
