"""A validated tag. Drivers import it from `gateway.config.site`."""

from __future__ import annotations

import msgspec

from gateway.config.tag import Tag
from gateway.core.errors import PathPart
from gateway.core.point import Point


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
