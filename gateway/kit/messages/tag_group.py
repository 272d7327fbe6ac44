"""The compiled form of the tags that are read from the same messages."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property
from typing import Final, cast

from gateway.config.site import TagSpec
from gateway.core.point import Point
from gateway.kit.messages.fields import compile_fields
from gateway.kit.messages.items import ItemReader
from gateway.kit.messages.models import MessageTag, QualityField
from gateway.kit.messages.paths import has_key


class TagGroup:
    """The data for one group of tags, shared by all devices of a template."""

    def __init__(
        self,
        specs: Mapping[str, TagSpec],
        names: tuple[str, ...],
        quality: QualityField | None,
        time: str | None,
    ) -> None:
        self.names: Final = names
        self.rows: Final = {name: row for row, name in enumerate(names)}
        self.tags: Final = [cast("MessageTag", specs[name].model) for name in names]
        self._quality: Final = quality
        self._time: Final = time
        self.has_items: Final = quality is not None or any(has_key(tag.steps) for tag in self.tags)
        self.extract: Final = compile_fields(() if self.has_items else self.tags)
        self.is_plain: Final = all(not tag.at and tag.type != "structure" for tag in self.tags)
        bands = {row: _deadband(specs[name].point) for row, name in enumerate(names)}
        self.deadbands: Final = {
            row: band for row, band in bands.items() if band and not self.tags[row].has_expression
        }

    @cached_property
    def items(self) -> ItemReader:
        """The reader for any record. `extract` is faster for most, but cannot be used with `has_items`."""
        return ItemReader(self.tags, self._quality, self._time)


def _deadband(point: Point) -> float:
    return point.deadband or point.deadband_percent * ((point.high or 0) - (point.low or 0)) / 100
