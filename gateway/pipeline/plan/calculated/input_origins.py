"""Defines when an input has changed, so that the step between two of its readings was not counted.

The origin of a tag is its device's address, its own address and its `Scaling`. That of a calculated tag is
its formula and the origins of its inputs. Names and units are not part of it.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from functools import lru_cache
from typing import Final, NamedTuple

from pydantic import BaseModel

from gateway.config.resolve.field_points import FieldPoints
from gateway.config.resolve.outlines import discovered_address
from gateway.config.tag import Tag
from gateway.config.tags.device_tags import DeviceTags
from gateway.config.tags.virtual import VirtualTag
from gateway.core.matching.pattern import matching_names
from gateway.core.point import INTERNAL_PREFIX, Point
from gateway.core.values.scale import Scale
from gateway.pipeline.flow.calculated.virtual_plan import AT_PLACE, complete_origin
from gateway.pipeline.plan.calculated.signatures import Signatures, digest

DECODING_DIGITS: Final = 8
_DECODING_KEYS: Final = ("type", "order", "encoding", "expr", "convert")
_MEMORY_ADDRESS: Final = re.compile(r" at 0x[0-9a-f]+")
# The `field_address` of a register or number that is written elsewhere. The history has only this text.
_WRITTEN_ELSEWHERE: Final = re.compile(r"((?:\w+:)?\d+(?: bit [\d,]+)?) (?:write|off) .*")


class Scaling(NamedTuple):
    """The conversion of a tag's raw value. This is a stored format."""

    factor: float = 1.0
    offset: float = 0.0
    decoding: str = (
        ""  # a digest of the other settings, followed by `Tag.address_conversion` or a plug-in's keys
    )


def scaling_of(model: Tag) -> Scaling:
    """Return the scaling of a tag that is read from a device."""
    scale, factor, offset = model.scale, 1.0, 0.0
    if isinstance(scale, Scale):
        factor, offset, scale = scale.numerator / scale.denominator, scale.shift / scale.denominator, None
    # The `repr` of a type can contain memory addresses, which change at a restart.
    settings = "\n".join(map(str, (scale, *map(vars(model).get, _DECODING_KEYS))))
    decoding = hashlib.sha256(settings.encode()).hexdigest()[:DECODING_DIGITS]
    return Scaling(factor, offset, decoding + model.address_conversion() + _plugin_settings(model))


def read_address(field_address: str) -> str:
    """Return a tag's address without the separate ones to which it is written."""
    return match[1] if (match := _WRITTEN_ELSEWHERE.fullmatch(field_address)) else field_address


def _plugin_settings(model: Tag) -> str:
    """Return a digest of a plug-in's own keys, any of which may scale the value; "" if none is set."""
    settings = {
        key: value
        for key, default in _plugin_defaults(type(model))
        if (value := getattr(model, key)) != default
    }
    return digest(_stable_text(settings)) if settings else ""


@lru_cache(maxsize=64)
def _plugin_defaults(model: type[Tag]) -> list[tuple[str, object]]:
    """Return the keys that a plug-in adds, unless its `address_conversion` names those that matter."""
    if model.address_conversion is not Tag.address_conversion:
        return []
    return [
        (key, field.default)
        for cls in model.__mro__
        if issubclass(cls, Tag) and not cls.__module__.startswith(("gateway.", "drivers."))
        for key, field in cls.model_fields.items()
        if key not in {"at", *_DECODING_KEYS}
        and not any(key in getattr(base, "model_fields", ()) for base in cls.__bases__)
    ]


def _stable_text(value: object) -> str:
    """Return a text for a setting that is the same in each process."""
    if isinstance(value, BaseModel):
        value = vars(value)
    if isinstance(value, Mapping | AbstractSet):
        return str(sorted(map(_stable_text, value.items() if isinstance(value, Mapping) else value)))
    if isinstance(value, list | tuple):
        return str([*map(_stable_text, value)])
    return _MEMORY_ADDRESS.sub("", repr(value))


class _Origin(NamedTuple):
    settings: str  # a digest
    places: tuple[str, ...] | None  # of the devices that are read; None if it names no device


class InputOrigins:
    """Computes the origins of one configuration on demand, once for all devices of a template.

    The texts are stored: a release that computes others makes each counter lose one step.
    """

    def __init__(self, points: FieldPoints) -> None:
        self._points: Final = points
        self._origins: Final[dict[object, _Origin]] = {}  # by name, or by `_shared_key` if without places
        self._places: Final[dict[str, str]] = {}
        self._of_models: Final[dict[object, _Origin]] = {}  # a device with tags of its own shares the others

    def of(self, name: str) -> str:
        """Return the origin of `device/tag`."""
        return complete_origin(self.within_device(name), self.place(name.partition("/")[0]))

    def of_point(self, point: Point) -> str:
        """Return the origin of a point."""
        return self.of(point.name)

    def within_device(self, name: str) -> str:
        """Return a tag's origin for `complete_origin`, without the place if it names no device."""
        settings, places = self._cached(name) or self._resolve(name)
        place = "" if places is None else places[0] if len(places) == 1 else digest(" ".join(places))
        return f"{settings}{AT_PLACE}{place}"

    def place(self, device: str) -> str:
        """Return a digest of a device's address."""
        if device not in self._places:
            self._places[device] = digest(Signatures(self._points).place(device))
        return self._places[device]

    def _shared_key(self, name: str) -> object:
        device, _, tag = name.partition("/")
        spec = self._points.devices.get(device)
        return (spec.tags.template_tags, tag) if spec and isinstance(spec.tags, DeviceTags) else name

    def _cached(self, name: str) -> _Origin | None:
        return self._origins.get(self._shared_key(name)) or self._origins.get(name)

    def _resolve(self, target: str) -> _Origin:
        """Compute an origin after those of its inputs. A chain may be too long for recursion."""
        pending, inputs = [target], dict[str, dict[str, list[str]]]()
        found: dict[str, _Origin] = {}
        while pending:
            name = pending.pop()
            origin = self._cached(name)
            if origin is None and name not in inputs:
                inputs[name] = self._inputs(name)
                pending += [
                    name,
                    *[tag for tags in inputs[name].values() for tag in tags if tag not in inputs],
                ]
                continue
            if origin is None:
                origin = self._build(name, inputs[name], found)
                self._origins[self._shared_key(name) if origin.places is None else name] = origin
            found[name] = origin
        return found[target]

    def _inputs(self, name: str) -> dict[str, list[str]]:
        """Return the tags that each reference in a tag's expression stands for."""
        spec, device = self._points.tag(name), name.partition("/")[0].removeprefix(INTERNAL_PREFIX)
        if spec is None or not isinstance(spec.model, VirtualTag):
            return {}
        inputs = {}
        for text in references(spec.model.expr):
            tags = matching_tags(self._points, text if "/" in text else f"{device}/{text}")
            inputs[text] = [tag for tag in tags if not tag.startswith(INTERNAL_PREFIX)]
        return inputs

    def _build(self, name: str, inputs: Mapping[str, list[str]], found: Mapping[str, _Origin]) -> _Origin:
        spec = self._points.tag(name)
        if spec is None:  # a driver adds it
            return _Origin("", None)
        if isinstance(spec.model, VirtualTag):
            return self._calculated(name, spec.model, inputs, found)
        device = self._points.devices[name.partition("/")[0]]
        key = id(spec.model), discovered_address(device, spec)
        if key not in self._of_models:
            address = key[1] or read_address(spec.model.field_address())
            self._of_models[key] = _Origin(digest(f"{address} {tuple(scaling_of(spec.model))}"), None)
        return self._of_models[key]

    def _calculated(
        self, name: str, model: VirtualTag, inputs: Mapping[str, list[str]], found: Mapping[str, _Origin]
    ) -> _Origin:
        from gateway.pipeline.translate.expressions.expression_tags import replace_references

        is_local = not name.startswith(INTERNAL_PREFIX) and not any("/" in text for text in inputs)
        settings, places = dict[str, str](), dict[str, None]()
        for text, tags in inputs.items():
            matches = []
            for tag in tags:
                if (origin := found.get(tag)) is not None:  # None in a cycle, which the compiler rejects
                    is_local = is_local and origin.places is None
                    matches.append((origin.settings, origin.places or (self.place(tag.partition("/")[0]),)))
            matches.sort()
            settings[text] = ",".join([of_tag for of_tag, _ in matches])
            places |= {place: None for _, of_tag in matches for place in of_tag}
        formula = "".join(replace_references(model.expr, lambda text: settings[text] or text).split())
        keys = model.convert, model.start, model.every, model.offset, model.over
        return _Origin(digest(" ".join([formula, *map(str, keys)])), None if is_local else tuple(places))


@lru_cache(maxsize=256)
def references(expression: str) -> tuple[str, ...]:
    """Return the patterns in an expression, and the names that may be tags."""
    from gateway.pipeline.translate.expressions.expression_tags import replace_references

    texts: dict[str, str] = {}
    replace_references(expression, lambda text: texts.setdefault(text, text))
    return tuple(texts)


def matching_tags(points: FieldPoints, pattern: str) -> list[str]:
    """Return the tags that match `device/tag`, either part of which may have wildcards."""
    device, _, tag = pattern.partition("/")
    return [
        f"{owner}/{name}"
        for owner in matching_names(device, points.devices)
        for name in matching_names(tag, points.devices[owner].tags)
    ]
