"""Internal points that are calculated from a tag by the `expr` of a server entry or a bridge."""

from __future__ import annotations

from typing import Final

from pydantic import Field

from gateway.config.site import DeviceSpec, TagSpec
from gateway.config.tag import Tag
from gateway.config.tags.virtual import VirtualDevice, VirtualTag
from gateway.config.values import Text
from gateway.core.errors import PathPart
from gateway.core.point import INTERNAL_PREFIX, Point, ValueType


class CalculatedTag(VirtualTag):
    """Internal tag generated from the `expr` of an `expose` entry or a bridge. Users do not configure it."""

    source: Text = Field(description="The tag, as device/tag, that `value` refers to.")


class InstantaneousTag(CalculatedTag):
    """Internal tag for the instantaneous value of the argument of a time-based function.

    `source` is the tag that uses the function.
    """


class ResettableCounterTag(Tag):
    """Internal tag for a counter's increase since a server's clients last reset it."""

    source: Text = Field(description="The counter, as device/tag.")

    def value_type(self) -> ValueType:
        return ValueType.INT


class Calculated:
    """Registry of internal calculated points.

    They are evaluated like virtual tags. No `publish`, `commands` or `history` rule matches them.
    """

    def __init__(self) -> None:
        self.devices: Final[dict[str, DeviceSpec]] = {}  # internal devices by name, each with its tags
        self._tags: Final[dict[str, dict[str, TagSpec]]] = {}  # tags of the internal devices, by device name

    def point(
        self, source: Point, expr: str, *, result: str | None, deadband: float, path: tuple[PathPart, ...]
    ) -> Point:
        """Return the point for an expression over `source`. `path` is the field path of the `expr`.

        The point's name is derived from its definition, so that data queued for a server's clients keeps its
        meaning after a reload.
        """
        device, tags = self._device(f"{INTERNAL_PREFIX}{source.device}", path)
        tag = f"{source.tag} = {expr}" + (f" as {result}" if result not in {None, "float"} else "")
        tag += f" (by {deadband:g})" if deadband else ""
        if tag not in tags:
            model = CalculatedTag.model_validate(
                {"expr": expr, "result": result, "source": source.name, "deadband": deadband}
            )
            point = Point(
                device=device,
                tag=tag,
                type=model.point_type(),
                writable=source.writable,
                deadband=deadband,
                priority=source.priority,
            )
            tags[tag] = TagSpec(name=tag, model=model, point=point, written=path)
        return tags[tag].point

    def add_instantaneous(
        self, of: Point, expr: str, *, result: str | None, path: tuple[PathPart, ...], name: str = ""
    ) -> None:
        """Add the point for the argument of a time-based function in the tag `of`.

        `name` defaults to that tag's name.
        """
        name = name or of.tag
        device, tags = self._device(f"{INTERNAL_PREFIX}{of.device}", path)
        model = InstantaneousTag.model_validate({"expr": expr, "result": result, "source": of.name})
        point = Point(device=device, tag=name, type=model.point_type())
        tags[name] = TagSpec(name=name, model=model, point=point, written=path)

    def resettable_counter(self, source: Point, server: str, path: tuple[PathPart, ...]) -> Point:
        """Return the point for a counter's increase since the server's clients last reset it."""
        device, tags = self._device(f"{INTERNAL_PREFIX}{source.device.removeprefix(INTERNAL_PREFIX)}", path)
        tag = f"{source.tag} since {server} cleared it"
        if tag not in tags:
            point = Point(device=device, tag=tag, type=ValueType.INT, priority=source.priority)
            model = ResettableCounterTag.model_validate({"source": source.name})
            tags[tag] = TagSpec(name=tag, model=model, point=point, written=path)
        return tags[tag].point

    def _device(self, name: str, path: tuple[PathPart, ...]) -> tuple[str, dict[str, TagSpec]]:
        """Return the name and the mutable tag dictionary of an internal device, creating the device if
        necessary.
        """
        if name not in self.devices:
            tags = self._tags[name] = {}
            model = VirtualDevice.model_validate({})
            self.devices[name] = DeviceSpec(
                name=name, link="", driver="", model=model, tags=tags, template=None, attributes={}, path=path
            )
        return name, self._tags[name]
