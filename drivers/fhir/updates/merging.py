"""Merges a message into a stored resource by the rules of HL7 v2 (chapter 2, "Fields").

A part that the message has replaces the stored one, a part that it lacks stays, and a null value deletes.
docs/reference/hospital-tables.md describes the instructions.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.updates.event_times import EventTime, PartTimes, parse_event_time, times_of
from drivers.fhir.updates.instructions import Instructions
from drivers.fhir.updates.parts import (
    ResourceElement,
    assemble_resource,
    content_key,
    part_name,
    split_resource,
)
from drivers.fhir.updates.server_state import UpdateRejectedError
from gateway.pipeline.translate.steps import to_text

JOINED: Final = "joined"
"""The instruction for parts that include the newer stored content, so that a late message writes them."""
_SERVER_MANAGED: Final = frozenset({"meta.versionId", "meta.lastUpdated"})
_NOT_MERGED: Final = _SERVER_MANAGED | {"resourceType", "id"}


def merge_resource(
    stored: Mapping[str, Any] | None, resource: Resource, instructions: Instructions, *, now_s: float
) -> Resource:
    """Return the stored resource with the message's `resource` merged into it. Neither is modified.

    `stored` is None if the server has no such resource yet.
    """
    base = stored or {"resourceType": resource.get("resourceType")}
    merge = _Merge(base, instructions, now_s)
    incoming: dict[str, list[ResourceElement]] = {}
    for element in split_resource(resource):
        is_repeated = element.is_member and element in incoming.get(element.part, ())  # as in PID-2 and PID-3
        if element.part not in _NOT_MERGED and not is_repeated:
            incoming.setdefault(element.part, []).append(element)
    for name, values in _rules(instructions, "delete"):
        merge.delete(name, values)
    for part, elements in incoming.items():
        merge.put(part, elements)
    for part in instructions.get("unclear", ()):
        merge.require_replaced(part)
    return merge.result()


def with_newer_parts(resource: Resource, other: Resource) -> Resource:
    """Return a stored resource with each part that another copy has set or deleted later, or alone has."""
    ours, theirs = times_of(resource), times_of(other)
    own = [element for element in split_resource(resource) if element.part != "text"]
    known = {element.part for element in own}

    def is_taken(part: str) -> bool:
        time, other_time = ours.get(part), theirs.get(part)
        if time is None:
            return other_time is not None or part not in known
        return other_time is not None and time.is_before(other_time)

    taken = [
        item
        for item in split_resource(other)
        if item.part not in {*_NOT_MERGED, "text"} and is_taken(item.part)
    ]
    # A copy may come without its identifiers, so it deletes none.
    kept = {element.part for element in own if element.path == ("identifier",)} - {
        item.part for item in taken
    }
    elements = [element for element in own if element.part in kept or not is_taken(element.part)] + taken
    return with_later_times(assemble_resource(elements), other)


def with_later_times(resource: Resource, other: Resource) -> Resource:
    """Return a resource with the later of two event times for each part."""
    times = times_of(resource)
    times.update(times_of(other))
    return {**resource, "meta": {**resource.get("meta", {}), "source": times.source()}}


class _Merge:
    """The state of one merge. All conditions refer to the resource as it was stored."""

    def __init__(self, stored: Mapping[str, Any], instructions: Instructions, now_s: float) -> None:
        self._stored: Final = [
            element for element in split_resource(stored) if element.part not in _SERVER_MANAGED
        ]
        self._elements = list(self._stored)
        self._instructions: Final = instructions
        self._time: Final[EventTime | None] = parse_event_time(instructions.get("time", [""])[0])
        self._times: Final = PartTimes(
            next((element.value for element in self._stored_elements("meta.source")), None)
        )
        if self._time is not None and not self._time.is_in_future(now_s):
            self._times.drop_future_times(now_s)
        self._changed: Final[set[str]] = set()

    def delete(self, name: str, values: Sequence[str]) -> None:
        """Delete what a name selects. If `values` are given, delete it only if it has one of them."""
        part = part_name(name)
        selected = [element for element in self._elements if element.is_named_by(name)]
        if values:
            selected = [element for element in selected if to_text(element.value) in values]
        outer, _, child = name.rpartition(".")
        if self._stored_elements(outer):  # a child of each item: `address.district`
            if not self._is_protected(outer):
                elements = (
                    _without_child(element, child) if element.part == outer else element
                    for element in self._elements
                )
                self._elements = [element for element in elements if element.value not in ([], {})]
            return
        parts = {
            affected
            for affected in {part, *(element.part for element in selected)}
            if not self._is_protected(affected)
        }
        self._elements = [
            element for element in self._elements if not (element.part in parts and element in selected)
        ]
        self._changed.update(parts - {element.part for element in selected if not _has_time(element)})

    def put(self, part: str, elements: Sequence[ResourceElement]) -> None:
        """Replace a part, unless the instructions or a newer event protect it."""
        if self._is_protected(part):
            return
        present = [element for element in self._elements if element.part == part]
        defaults = [values for name, values in _rules(self._instructions, "default") if name == part]
        if defaults and present and not any(_has_value(present, values) for values in defaults):
            return
        if present and part in self._instructions.get("amend", ()):
            elements = [_amend(present[0], elements[0]), *present[1:]]
        keys = [content_key(element) for element in elements if element.is_item]
        is_replaced = [
            element.part == part or (element.is_item and content_key(element) in keys)
            for element in self._elements
        ]
        at = is_replaced.index(True) if any(is_replaced) else len(is_replaced)
        self._elements = [
            element for element, is_removed in zip(self._elements, is_replaced, strict=True) if not is_removed
        ]
        self._elements[at:at] = elements
        if not defaults and _has_time(elements[0]):
            self._changed.add(part)

    def require_replaced(self, part: str) -> None:
        """Raise `UpdateRejectedError` if a stored part stays although the message deletes something in it."""
        is_kept = part not in self._changed and any(element.part == part for element in self._elements)
        if is_kept and not self._is_protected(part):
            raise UpdateRejectedError(
                f'found a null ("") for a detail of `{part}` without the rest of it, expected the whole '
                "field or segment as it should be: send a copy with that, or without the null"
            )

    def result(self) -> Resource:
        """Return the merged resource, with the times of its parts."""
        resource = assemble_resource(self._elements)
        if _is_replaced_patient(resource):
            if "active" not in resource:  # a registration has deleted it: the time of the merge stays
                self._changed.discard("active")
            resource["active"] = False
        if (
            _is_generated(resource.get("text"))
            and "text" not in self._changed
            and self._elements != self._stored
        ):
            del resource["text"]  # it describes the old version
        if self._time is not None and self._changed:
            for part in [part for part in self._changed if not self._is_late(part)]:
                self._times.record(part, self._time)
            resource["meta"] = {**resource.get("meta", {}), "source": self._times.source()}
        return resource

    def _is_late(self, part: str) -> bool:
        stored_time = self._times.get(part)
        return self._time is not None and stored_time is not None and self._time.is_before(stored_time)

    def _is_protected(self, part: str) -> bool:
        if self._is_late(part):
            return part not in self._instructions.get(JOINED, ())
        message_time, stored_time = self._time, self._times.get(part)
        is_newer = (
            message_time is not None and stored_time is not None and stored_time.is_before(message_time)
        )
        return any(
            name == part and _has_value(self._stored_elements(part), values)
            for rule in (("keep",) if is_newer else ("keep", "keep-unless-newer"))
            for name, values in _rules(self._instructions, rule)
        )

    def _stored_elements(self, part: str) -> list[ResourceElement]:
        return [element for element in self._stored if element.part == part]


def _rules(instructions: Instructions, kind: str) -> Iterator[tuple[str, list[str]]]:
    """Yield (name, values) for each rule of the form `status` or `status=finished,cancelled`."""
    for rule in instructions.get(kind, ()):
        name, _, values = (rule, "", "") if ":" in rule else rule.partition("=")
        yield name, values.split(",") if values else []


def _has_time(element: ResourceElement) -> bool:
    """Return whether an element's event time is tracked.

    Set members are only added, so their order does not matter. Security labels are tracked because they can
    be deleted.
    """
    return not element.is_member or element.path == ("meta", "security")


def _has_value(elements: Sequence[ResourceElement], values: Sequence[str]) -> bool:
    return any(to_text(element.value) in values for element in elements)


def _without_child(element: ResourceElement, child: str) -> ResourceElement:
    def stripped(value: Any) -> Any:
        if isinstance(value, list):
            return [item for item in map(stripped, value) if item != {}]
        return (
            {key: item for key, item in value.items() if key != child} if isinstance(value, dict) else value
        )

    return element._replace(value=stripped(element.value))


def _amend(stored: ResourceElement, incoming: ResourceElement) -> ResourceElement:
    """Return the stored object, or the first item of a stored list, updated with the children of the incoming
    one.
    """
    match stored.value, incoming.value:
        case [dict(first), *others], [dict(children), *_]:
            return stored._replace(value=[first | children, *others])
        case dict(first), dict(children):
            return stored._replace(value=first | children)
    return incoming


def _is_generated(narrative: object) -> bool:
    return isinstance(narrative, dict) and narrative.get("status") in {"generated", "extensions"}


def _is_replaced_patient(resource: Resource) -> bool:
    """Return whether the patient was merged into another one. No message makes such a record active."""
    links = resource.get("link") if resource.get("resourceType") == "Patient" else None
    return isinstance(links, list) and any(
        isinstance(link, dict) and link.get("type") == "replaced-by" for link in links
    )
