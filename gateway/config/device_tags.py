"""The tags of a device. What devices of a template have in common is there once for all of them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.core.point import Point, of_device

if TYPE_CHECKING:
    from gateway.config.tag import Tag
    from gateway.config.tag_spec import TagSpec


class TemplateTags:
    """Tags as a template has them, by name: their points have no device yet."""

    __slots__ = ("_parts", "specs")

    def __init__(self, specs: dict[str, TagSpec]) -> None:
        """`specs` may have tags among them that one device alone has: these name it."""
        self.specs: Final = specs
        self._parts: Final[dict[Callable[[Tag], bool], TemplateTags]] = {}

    def part(self, is_wanted: Callable[[Tag], bool]) -> TemplateTags:
        """Those whose model is wanted. It is worked out once for all devices."""
        found = self._parts.get(is_wanted)
        if found is None:
            specs = {name: spec for name, spec in self.specs.items() if is_wanted(spec.model)}
            found = self if len(specs) == len(self.specs) else TemplateTags(specs)
            self._parts[is_wanted] = found
        return found


class DeviceTags(Mapping[str, "TagSpec"]):
    """Those of one device of a template. Each is made when somebody asks for it. Never changed."""

    __slots__ = ("device", "of_template")

    def __init__(self, device: str, of_template: TemplateTags) -> None:
        self.device: Final = device
        self.of_template: Final = of_template

    def __getitem__(self, name: str) -> TagSpec:
        return self._own(self.of_template.specs[name])

    def __iter__(self) -> Iterator[str]:
        return iter(self.of_template.specs)

    def __len__(self) -> int:
        return len(self.of_template.specs)

    def __contains__(self, name: object) -> bool:
        return name in self.of_template.specs

    def __eq__(self, other: object) -> bool:
        if isinstance(other, DeviceTags) and other.device == self.device:
            return self.of_template.specs == other.of_template.specs or dict(self) == dict(other)
        return isinstance(other, Mapping) and dict(self) == dict(other)

    def __hash__(self) -> int:
        return hash((self.device, *self))

    def _own(self, spec: TagSpec) -> TagSpec:
        if spec.point.device:
            return spec
        return msgspec.structs.replace(spec, point=of_device(spec.point, self.device))


def declared_points(tags: Mapping[str, TagSpec]) -> Iterator[Point]:
    """The points of a device; those of a template as it has them, without the device."""
    specs = tags.of_template.specs if isinstance(tags, DeviceTags) else tags
    return (spec.point for spec in specs.values())


def tags_with(tags: Mapping[str, TagSpec], is_wanted: Callable[[Tag], bool]) -> Mapping[str, TagSpec]:
    """The tags of a device whose model is wanted; `tags` itself where all are.

    `is_wanted`: the same function each time, as what it said of a template is remembered.
    """
    if isinstance(tags, DeviceTags):
        part = tags.of_template.part(is_wanted)
        return tags if part is tags.of_template else DeviceTags(tags.device, part)
    found = {name: spec for name, spec in tags.items() if is_wanted(spec.model)}
    return tags if len(found) == len(tags) else found
