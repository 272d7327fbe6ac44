"""A validated tag. Drivers import it from `gateway.config.site`."""

from __future__ import annotations

import msgspec

from gateway.config.tag import Tag
from gateway.core.errors import PathPart
from gateway.core.point import DESCRIPTION, Point


# gc=False: instances are numerous and never part of a reference cycle
class TagSpec(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """One tag of one device. Devices of the same template share the model."""

    name: str
    model: Tag
    point: Point
    written: tuple[PathPart, ...] = ()  # its field path, if it is not among the tags of its device

    @property
    def path(self) -> tuple[PathPart, ...]:
        """The field path at which the tag is declared."""
        return self.written or ("devices", self.point.device, "tags", self.name)


def point_of(device: str, name: str, tag: Tag) -> Point:
    """Return the point of a tag. `device` is empty for the tag of a template."""
    low, high = tag.range if tag.range is not None else (None, None)
    return Point(
        device=device,
        tag=name,
        type=tag.point_type(),
        unit=tag.unit or (tag.convert.to if tag.convert is not None else ""),
        low=low,
        high=high,
        writable=tag.write is not None,
        deadband=tag.deadband.absolute,
        deadband_percent=tag.deadband.percent,
        priority=tag.lane(),
        labels=tuple(tag.labels.items()),
        flags=tuple(tag.flags.items()),
        attributes=point_attributes(tag.attributes, tag.description),
        native=(tag.point_native_type() or msgspec.UNSET) if tag.native else msgspec.UNSET,
    )


def point_attributes(attributes: dict[str, str], description: str) -> tuple[tuple[str, str], ...]:
    """Return a tag's attributes and description as `Point.attributes`."""
    if not attributes:
        return ((DESCRIPTION, description),) if description else ()
    return tuple(({**attributes, DESCRIPTION: description} if description else attributes).items())
