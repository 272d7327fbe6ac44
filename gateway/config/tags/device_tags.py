"""Tag collections of devices. Devices that use the same template share one copy of their common tags."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final, TypeVar

import msgspec

from gateway.core.point import with_device

if TYPE_CHECKING:
    from gateway.config.tag import Tag
    from gateway.config.tags.tag_spec import TagSpec

Result = TypeVar("Result")


class TemplateTags:
    """The tags of a template, by name. Their points are not yet bound to a device."""

    __slots__ = ("_subsets", "derived", "specs")

    def __init__(self, specs: dict[str, TagSpec]) -> None:
        """`specs` may include device-specific tags, whose points already name the device."""
        self.specs: Final = specs
        self.derived: Final[dict[Hashable, Any]] = {}  # see `per_template`
        self._subsets: Final[dict[Callable[[Tag], bool], TemplateTags]] = {}

    def subset(self, predicate: Callable[[Tag], bool]) -> TemplateTags:
        """Return the tags whose model satisfies the predicate. The result is cached for all devices."""
        subset = self._subsets.get(predicate)
        if subset is None:
            specs = {name: spec for name, spec in self.specs.items() if predicate(spec.model)}
            subset = self if len(specs) == len(self.specs) else TemplateTags(specs)
            self._subsets[predicate] = subset
        return subset


class DeviceTags(Mapping[str, "TagSpec"]):
    """Immutable mapping of the tags of a device that uses a template. Each spec is created on access."""

    __slots__ = ("device", "template_tags")

    def __init__(self, device: str, of_template: TemplateTags) -> None:
        self.device: Final = device
        self.template_tags: Final = of_template

    def __getitem__(self, name: str) -> TagSpec:
        return self._bind_to_device(self.template_tags.specs[name])

    def __iter__(self) -> Iterator[str]:
        return iter(self.template_tags.specs)

    def __len__(self) -> int:
        return len(self.template_tags.specs)

    def __contains__(self, name: object) -> bool:
        return name in self.template_tags.specs

    def __eq__(self, other: object) -> bool:
        if isinstance(other, DeviceTags) and other.device == self.device:
            return self.template_tags.specs == other.template_tags.specs or dict(self) == dict(other)
        return isinstance(other, Mapping) and dict(self) == dict(other)

    def __hash__(self) -> int:
        return hash((self.device, *self))

    def _bind_to_device(self, spec: TagSpec) -> TagSpec:
        if spec.point.device:
            return spec
        return msgspec.structs.replace(spec, point=with_device(spec.point, self.device))


class OwnTags(dict[str, "TagSpec"]):
    """The tags of a device that shares none. They do not change, so a reload need not examine them again."""

    __slots__ = ("summaries",)

    def __init__(self, specs: Mapping[str, TagSpec]) -> None:
        super().__init__(specs)
        self.summaries: Final[dict[Hashable, Any]] = {}


def per_template(tags: Mapping[str, TagSpec], build: Callable[..., Result], *arguments: Hashable) -> Result:
    """Return `build(specs, *arguments)`, computed once for all devices that share their tags.

    Points in `specs` that come from a template have no device name. Pass the same function object each time.
    """
    if not isinstance(tags, DeviceTags):
        return build(tags, *arguments)
    derived, key = tags.template_tags.derived, (build, *arguments)
    if key not in derived:
        derived[key] = build(tags.template_tags.specs, *arguments)
    result: Result = derived[key]
    return result


def summary_of(tags: Mapping[str, TagSpec], build: Callable[[Mapping[str, TagSpec]], Result]) -> Result:
    """Like `per_template`, for a result that is small enough to be kept for each device."""
    if not isinstance(tags, OwnTags):
        return per_template(tags, build)
    if build not in tags.summaries:
        tags.summaries[build] = build(tags)
    result: Result = tags.summaries[build]
    return result


def filter_tags(tags: Mapping[str, TagSpec], predicate: Callable[[Tag], bool]) -> Mapping[str, TagSpec]:
    """Return the tags whose model satisfies the predicate, or `tags` itself if all do.

    Pass the same function object each time, because results are cached per template and function.
    """
    if isinstance(tags, DeviceTags):
        part = tags.template_tags.subset(predicate)
        return tags if part is tags.template_tags else DeviceTags(tags.device, part)
    counts = tags.summaries if isinstance(tags, OwnTags) else {}
    if counts.get(predicate) in {0, len(tags)}:
        return tags if counts[predicate] == len(tags) else {}
    subset = {name: spec for name, spec in tags.items() if predicate(spec.model)}
    counts[predicate] = len(subset)
    return tags if len(subset) == len(tags) else subset
