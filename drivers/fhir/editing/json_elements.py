"""The elements of a resource in JSON (FHIR R4, "JSON Representation of Resources").

A primitive is spread over two members: `given` holds the values, and `_given` their ids and extensions. In
lists, null keeps the two aligned.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from itertools import zip_longest
from typing import Final

from drivers.fhir.editing.elements import TYPE, is_literal
from drivers.fhir.fhirpath.model import ValueType
from gateway.pipeline.translate.json_editing.paths import Budget
from gateway.pipeline.translate.json_editing.tree import NULL, Value, encode_string

_VALUE, _EXTRAS = range(2)


class _Group:
    """The occurrences of one element in an object."""

    __slots__ = ("budget", "elements", "is_list", "keys", "owner")

    def __init__(self, owner: Value, name: str, budget: Budget) -> None:
        self.owner: Final = owner
        self.keys: Final = name, f"_{name}"
        self.budget: Final = budget
        members = [owner.items(budget).get(key) for key in self.keys]
        self.is_list = any(member is not None and member.is_array for member in members)
        columns = [
            () if member is None else member.items(budget).values() if member.is_array else (member,)
            for member in members
        ]
        self.elements: Final = dict.fromkeys(
            JsonElement(budget, self, *pair) for pair in zip_longest(*columns)
        )

    def fill(self, column: int) -> None:
        """Give every occurrence a value, or extras, by adding null."""
        key, budget = self.keys[column], self.budget
        member = self.owner.items(budget).get(key)
        if member is None:
            member = self.owner.append(key, b"[]" if self.is_list else NULL, budget)
        elif self.is_list and member.is_null:
            member.replace(b"[]")
            next(iter(self.elements)).parts[column] = None
        if self.is_list and not member.is_array:
            raise ValueError(f"found a single value in {key}, expected a list")
        missing = []
        for element in reversed(self.elements):  # only the last ones can lack it
            if element.parts[column] is not None:
                break
            missing.append(element)
        for element in reversed(missing):
            element.parts[column] = member.append(None, NULL, budget) if self.is_list else member

    def drop_unused(self, column: int) -> None:
        """Remove a member that has no content, which is invalid in FHIR."""
        parts = (element.parts[column] for element in self.elements)
        if any(part is not None and not part.is_null for part in parts):
            return
        if (member := self.owner.items(self.budget).get(self.keys[column])) is not None:
            member.remove()
        for element in self.elements:
            element.parts[column] = None


class JsonElement:
    """Implements `Element`."""

    __slots__ = ("_budget", "_group", "_groups", "parts")

    def __init__(
        self, budget: Budget, group: _Group | None, value: Value | None, extras: Value | None
    ) -> None:
        """`group` is None for the resource at the root."""
        self._budget: Final = budget
        self._group: Final = group
        self._groups: Final[dict[str, _Group]] = {}
        self.parts: Final = [value, extras]

    @property
    def resource_type(self) -> str:
        """The text of `resourceType`."""
        holder = self._holder()
        value = None if holder is None else holder.items(self._budget).get(TYPE)
        return value.text() if value is not None and value.is_string else ""

    def names(self) -> Iterable[str]:
        """Return the names of the children."""
        holder = self._holder()
        keys = () if holder is None else holder.items(self._budget)
        return dict.fromkeys(str(key).removeprefix("_") for key in keys)

    def children(self, name: str) -> Collection[JsonElement]:
        """Return the children with this name."""
        holder = self._holder()
        return () if holder is None else self._named(holder, name).elements.keys()

    def add(self, name: str, parent_type: ValueType) -> JsonElement:
        """Append an empty child."""
        holder = self._holder() or self._create_holder(_EXTRAS if parent_type.is_primitive else _VALUE)
        group, child = self._named(holder, name), parent_type.keys[name]
        if not group.elements:
            group.is_list = child.is_list
        elif not group.is_list:
            raise ValueError(f"found a single value in {name}, expected a list")
        element = JsonElement(self._budget, group, None, None)
        group.elements[element] = None
        group.fill(_VALUE)
        if group.keys[_EXTRAS] in holder.items(self._budget):
            group.fill(_EXTRAS)
        return element

    def text(self) -> str:
        """Return the value of a primitive."""
        value = self.parts[_VALUE]
        return "" if value is None or value.is_object else value.text()

    def set_text(self, text: str, type_: ValueType) -> None:
        """Set or remove the value of a primitive."""
        value = self._part(_VALUE)
        if value.is_object or value.is_array:
            raise ValueError(f"found an object or a list, expected a value of the type {type_.name}")
        value.replace(NULL if not text else text.encode() if is_literal(type_) else encode_string(text))

    def remove(self) -> None:
        """Remove the element, with its id and extensions."""
        if self._group is not None:
            self._group.elements.pop(self, None)
        for part in filter(None, self.parts):
            part.remove()

    def tidy(self, name: str) -> None:
        """Remove the nulls, empty objects and empty lists that changes have left in the children."""
        group = self._groups[name]
        for element in group.elements:
            extras = element.parts[_EXTRAS]
            if extras is not None and extras.is_object and not extras.items(self._budget):
                extras.replace(NULL)
        group.drop_unused(_VALUE)
        group.drop_unused(_EXTRAS)

    def _holder(self) -> Value | None:
        """Return the object that has the children."""
        value, extras = self.parts
        if value is not None and value.is_object:
            return value
        return extras if extras is not None and extras.is_object else None

    def _create_holder(self, column: int) -> Value:
        holder = self._part(column)
        if not holder.is_null:
            raise ValueError("found a single value or a list, expected an object")
        holder.replace(b"{}")
        return holder

    def _part(self, column: int) -> Value:
        part = self.parts[column]
        if part is None and self._group is not None:
            self._group.fill(column)
            part = self.parts[column]
        return part or Value(NULL)  # the element has been removed

    def _named(self, holder: Value, name: str) -> _Group:
        group = self._groups.get(name)
        if group is None or group.owner is not holder:
            group = self._groups[name] = _Group(holder, name, self._budget)
        return group
