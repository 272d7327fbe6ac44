"""Adds the internal tags that time windows need for the instantaneous values of their expressions."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from gateway.config.keys.window_keys import Call, parse_call
from gateway.config.resolve.calculated import Calculated
from gateway.config.site import DeviceSpec, TagSpec
from gateway.config.tags.device_tags import DeviceTags, TemplateTags, filter_tags
from gateway.config.tags.virtual import VirtualTag, is_over_time
from gateway.core.aggregates.time_spans import BOOLEAN_FUNCTIONS


def add_instantaneous_tags(devices: Mapping[str, DeviceSpec], calculated: Calculated) -> None:
    """Add an internal tag for each window function argument and `while` condition that is more than a plain
    tag reference.
    """
    of_templates: dict[TemplateTags, list[str]] = {}
    for device, spec in devices.items():
        tags = filter_tags(spec.tags, is_over_time)
        template = tags.template_tags if isinstance(tags, DeviceTags) else None
        names = None if template is None else of_templates.get(template)
        if names is None:
            names = [name for name, tag in tags.items() if any(_window_expressions(tag, device, devices))]
            if template is not None:
                of_templates[template] = names
        for name in names:
            _add_instantaneous_tags(tags[name], _window_expressions(tags[name], device, devices), calculated)


class _WindowExpressions(NamedTuple):
    """The parts of a time window tag that are expressions rather than tag references, and so need an internal
    tag.
    """

    call: Call | None
    condition: str | None


def _window_expressions(tag: TagSpec, device: str, devices: Mapping[str, DeviceSpec]) -> _WindowExpressions:
    model = tag.model
    assert isinstance(model, VirtualTag)
    call, condition = parse_call(model.expr), model.while_
    if call is not None and referenced_tag(call.inside, device, devices) is not None:
        call = None
    if condition is not None and referenced_tag(condition, device, devices) is not None:
        condition = None
    return _WindowExpressions(call, condition)


def _add_instantaneous_tags(tag: TagSpec, expressions: _WindowExpressions, calculated: Calculated) -> None:
    if expressions.call is not None:
        result = "bool" if expressions.call.function in BOOLEAN_FUNCTIONS else None
        calculated.add_instantaneous(tag.point, expressions.call.inside, result=result, path=tag.path)
    if expressions.condition is not None:
        name, path = condition_name(expressions.condition), (*tag.path, "while")
        calculated.add_instantaneous(tag.point, expressions.condition, result="bool", path=path, name=name)


def condition_name(text: str) -> str:
    """Return the name of the internal point for a `while` condition.

    Tags of a device with the same condition share it.
    """
    return f"while {text.strip()}"


def referenced_tag(expr: str, device: str, devices: Mapping[str, DeviceSpec]) -> str | None:
    """Return `device/tag` if the expression is just a reference to an existing tag, otherwise None."""
    owner, slash, tag = expr.strip().partition("/")
    name = (owner, tag) if slash else (device, owner)
    return "/".join(name) if name[0] in devices and name[1] in devices[name[0]].tags else None
