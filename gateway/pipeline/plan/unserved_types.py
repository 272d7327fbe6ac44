"""Warnings about exposed tags whose type a server cannot carry."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from gateway.config.resolve.selection import declared_tags
from gateway.config.site import ExposedPoint, Site
from gateway.core.errors import Problem
from gateway.core.formatting import first_few
from gateway.core.point import ValueType

_NAMES_SHOWN: Final = 3


def unserved_types(site: Site) -> Iterator[Problem]:
    """Yield a warning for the tags that each `expose` rule leaves out, and for those that can overflow."""
    for rule in site.expose:
        if rule.omitted:
            names = first_few(list(dict.fromkeys(rule.omitted)), _NAMES_SHOWN)
            is_native = any(exposed.model.supports_native for exposed in rule.points)
            fix = "native: true on each array" if is_native else "a tag for each element"
            found = f"arrays or structures that {rule.link} leaves out: {names}"
            yield Problem(rule.path, found, f"{fix}, or a pattern that does not match them")
        if unsigned := [exposed.point.name for exposed in rule.points if _is_narrowed(site, exposed)]:
            names = first_few(unsigned, _NAMES_SHOWN)
            found = f"unsigned 64-bit integers that {rule.link} serves as bad from 2^63: {names}"
            yield Problem(rule.path, found, "native: true on each of these tags")


def _is_narrowed(site: Site, exposed: ExposedPoint) -> bool:
    """Return whether an unsigned 64-bit tag is served as the server's default, signed integer."""
    point, model = exposed.declared, exposed.model
    if point.type is not ValueType.INT or point.native_type or not model.supports_native:
        return False
    device = site.devices.get(exposed.device)
    if device is None or model.wire_form(point.type) is not None:
        return False
    return declared_tags(device)[point.tag].model.point_native_type() is not None
