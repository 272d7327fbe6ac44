"""Divides a resource into the parts that an update replaces, keeps or deletes as a whole.

A part is an element (`gender`), all forms of a choice (`deceased`), a child of a backbone element
(`period.end`), or a group of items in a list that several fields or systems share (`telecom:work`).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from drivers.fhir.definitions.resource import Resource

ACCOUNT_ID: Final = "group-number.1"
"""The element id of the account number that the maps write for a visit."""
ORIGINAL_TEXT: Final = "http://hl7.org/fhir/StructureDefinition/originalText"
"""The extension in which the gateway keeps what R4 has no element for."""
_NESTED: Final = frozenset({"meta", "period", "hospitalization", "collection"})
_CHOICE: Final = re.compile(
    r"(value|effective|deceased|multipleBirth|occurrence|quantity|collected|onset|abatement|performed)"
    r"(Boolean|Integer|String|Date|DateTime|Time|Instant|Period|Timing|Quantity|Range|Ratio|Age|Duration"
    r"|CodeableConcept|SampledData)"
)
# alternatives to value[x] in an Observation
_FORMS_OF_VALUE: Final = frozenset({"component", "dataAbsentReason"})
_ATTACHMENT: Final = "extension-Observation.valueAttachment"
_NAMED_GROUP: Final = re.compile(r"group-([a-z-]+)\.[\w.-]+", re.ASCII)  # an item's id: `group-alias.1`
_RECORD_IDENTIFIER_TYPES: Final = frozenset({"", "MR", "MRT", "PI", "PT", "PN", "VN", "AN", "PLAC", "FILL"})
_MAIN_NAMES: Final = frozenset({"", "official", "usual", "temp", "anonymous"})
_MEMBER: Final = "#"  # prefix for the group of an item that updates add but never replace


class ResourceElement(NamedTuple):
    """One element of a resource, or one item of a grouped list."""

    part: str
    path: tuple[str, ...]
    value: Any
    is_item: bool = False

    @property
    def is_member(self) -> bool:
        """Whether this is a member of an unordered set, such as a patient's identifiers."""
        return f":{_MEMBER}" in self.part

    def is_named_by(self, name: str) -> bool:
        """Return whether a name is that of the part, of this element, or of an element that contains it."""
        return name == self.part or f"{'.'.join(self.path)}.".startswith(f"{name}.")


def split_resource(resource: Mapping[str, Any], parent: tuple[str, ...] = ()) -> Iterator[ResourceElement]:
    """Yield the elements of a resource in their order."""
    for key, value in resource.items():
        path = (*parent, key)
        if not parent and key in _NESTED and isinstance(value, dict):
            yield from split_resource(value, path)
        elif key in _GROUPS and isinstance(value, list):
            for item in value:
                yield ResourceElement(_part_of_item(".".join(path), key, item), path, item, is_item=True)
        else:
            yield ResourceElement(part_name(".".join(path)), path, value)


def part_name(name: str) -> str:
    """Return the part that an element belongs to: `value` for `valueString`, `birthDate` for `_birthDate`."""
    if ":" in name:
        return name
    parent, dot, key = name.rpartition(".")
    key = key.removeprefix("_")
    choice = _CHOICE.fullmatch(key)
    return parent + dot + (choice[1] if choice else "value" if key in _FORMS_OF_VALUE else key)


def assemble_resource(elements: Iterable[ResourceElement]) -> Resource:
    """Return the resource that consists of these elements."""
    resource: Resource = {}
    for element in elements:
        holder = resource
        for key in element.path[:-1]:
            holder = holder.setdefault(key, {})
        if element.is_item:
            holder.setdefault(element.path[-1], []).append(element.value)
        else:
            holder[element.path[-1]] = element.value
    return resource


def content_key(element: ResourceElement) -> object:
    """Return a key that is equal for two items with the same content, whichever group they are in."""
    item = element.value
    if not isinstance(item, dict):
        return element.path, item
    if element.path[-1] == "identifier":
        return element.path, item.get("system"), item.get("value")
    return element.path, {key: value for key, value in item.items() if key != "id"}


def _part_of_item(name: str, key: str, item: object) -> str:
    if named := _NAMED_GROUP.fullmatch(_text(item, "id")):
        return f"{name}:{named[1]}"
    if name == "extension" and _text(item, "url").endswith(_ATTACHMENT):
        return "value"
    return f"{name}:{_GROUPS[key](item)}"


def _text(value: object, *path: str) -> str:
    """Return the string at a path, taking the first item of each list. Empty if there is none."""
    for key in path:
        if isinstance(value, list) and value:
            value = value[0]
        value = value.get(key) if isinstance(value, dict) else None
    return value if isinstance(value, str) else ""


def _identifier_group(item: object) -> str:
    """Return an identifier's group.

    A new passport number replaces the old one, but record numbers are only added.
    """
    type_, system = _text(item, "type", "coding", "code"), _text(item, "system")
    if type_ in _RECORD_IDENTIFIER_TYPES:
        return f"{_MEMBER}{system}|{_text(item, 'value')}"
    return f"{type_}|{system}" if system else type_


def _label_group(item: object) -> str:
    return f"{_MEMBER}{_text(item, 'system')}|{_text(item, 'code')}"


_GROUPS: Final[Mapping[str, Callable[[object], str]]] = {
    "extension": lambda item: _text(item, "url"),
    "modifierExtension": lambda item: _text(item, "url"),
    "identifier": _identifier_group,
    "name": lambda item: "main" if _text(item, "use") in _MAIN_NAMES else _text(item, "use"),
    "telecom": lambda item: "home" if _text(item, "use") == "mobile" else _text(item, "use"),
    "generalPractitioner": lambda item: _text(item, "type") or _text(item, "reference").partition("/")[0],
    "participant": lambda item: _text(item, "type", "coding", "code"),
    "location": lambda item: "active" if _text(item, "status") in {"", "planned"} else _text(item, "status"),
    "link": lambda item: f"{_MEMBER}{_text(item, 'other', 'reference') or item}",
    "account": lambda _item: "other",
    "security": _label_group,
    "tag": _label_group,
    "profile": lambda item: f"{_MEMBER}{item}",
}
