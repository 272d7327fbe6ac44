"""Builds the tag specs of a `TagTable`, validating each shape only a few times instead of once per tag."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Final

from msgspec.structs import replace
from pydantic import ValidationError

from gateway.config.parsing.tree import Mapping, merge_nodes, to_python
from gateway.config.tag import Tag
from gateway.config.tags.compact_models import FieldValidators, cell_validators, compact_factory
from gateway.config.tags.tag_spec import TagSpec, point_attributes, point_of
from gateway.config.tags.tag_tables import AT, DESCRIPTION, Cell, Shape, TagTable
from gateway.core.point import Point

ORDINARY_ROWS: Final = 3
"""Rows of each shape that get an ordinary model. A class for compact models costs as much as these."""


class _SimilarTags:
    """Makes the specs of tags that differ from a valid example only in name, `at` and `description`."""

    def __init__(self, example: Tag, validators: FieldValidators, addresses: dict[Cell, object]) -> None:
        """`addresses` caches validated addresses for all tags of the example's type."""
        self._make: Final = compact_factory(example)
        self._validators: Final = validators
        self._addresses: Final = addresses
        self._attributes: Final = example.attributes
        # A subclass may add checks that an inherited `address_group` does not know.
        self._has_groups: Final = "address_group" in vars(type(example))
        self._points: Final[dict[Hashable, Point]] = {}  # the point of a valid tag, by address group

    def spec(self, device: str, name: str, at: Cell, description: Cell) -> TagSpec | None:
        """Return the spec of one row, or None if it has errors."""
        try:
            address = self._addresses.get(at)
            if address is None and at is not None:
                address = self._addresses[at] = self._validators[AT](at)
            text = None if description is None else self._validators[DESCRIPTION](description)
        except ValidationError:
            return None  # the ordinary path reports it
        if (address is None and at is not None) or (text is None and description is not None):
            return None
        model = self._make(address, text)
        group = model.address_group() if self._has_groups else None
        similar = self._points.get(group)
        if similar is not None:
            attributes = point_attributes(self._attributes, model.description)
            point = replace(similar, device=device, tag=name, attributes=attributes)
            return TagSpec(name=name, model=model, point=point)
        if any(True for _ in model.problems()):
            return None
        point = point_of(device, name, model)
        if group is not None:
            self._points[group] = point
        return TagSpec(name=name, model=model, point=point)


class TableSpecs:
    """Builds the specs of the tables of one configuration."""

    def __init__(self) -> None:
        # both by driver and the device's defaults, then by shape
        self._similar: dict[tuple[str, str], dict[Shape, _SimilarTags]] = {}
        self._counts: dict[tuple[str, str], dict[Shape, int]] = {}
        self._addresses: dict[type[Tag], dict[Cell, object]] = {}

    def build(
        self,
        table: TagTable,
        *,
        device: str,
        driver: str,
        defaults: Mapping,
        validate: Callable[[Mapping], Tag | None],
    ) -> dict[str, TagSpec] | None:
        """Return the specs of a device's tags, or None if any has an error.

        `validate` returns the model of a tag that is merged with its defaults, or None if it has errors.
        """
        key = driver, repr(to_python(defaults))
        known, counts = self._similar.setdefault(key, {}), self._counts.setdefault(key, {})
        specs: dict[str, TagSpec] = {}
        for name, shape, at, description in table.rows():
            similar = known.get(shape)
            if similar is not None:
                spec = similar.spec(device, name, at, description)
                if spec is None:
                    return None
                specs[name] = spec
                continue
            node = shape.filled(at, description)
            model = validate(merge_nodes(defaults, node) if defaults.items else node)
            if model is None:
                return None
            specs[name] = TagSpec(name=name, model=model, point=point_of(device, name, model))
            counts[shape] = counts.get(shape, 0) + 1
            if counts[shape] == ORDINARY_ROWS and (validators := cell_validators(type(model))) is not None:
                known[shape] = _SimilarTags(model, validators, self._addresses.setdefault(type(model), {}))
        return specs
