"""Remembers what a destination has written, for servers whose search index lags behind their writes."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from drivers.fhir.definitions.resource import ID, Resource, UnreadableResourceError, read_json
from drivers.fhir.patient_types import patient_references
from drivers.fhir.rest.resources import escape_token

RESOURCES_MAX: Final = 5_000
_KEYS_MERGED: Final = 16  # the oldest keys are dropped, because a server that was reset reuses its ids
_LOCATION: Final = re.compile(r"(?:^|/)([A-Z][A-Za-z]+)/([^/]+)(?:/_history/([^/]+))?$")


class Write(NamedTuple):
    """The data needed to decide whether a search should have returned a resource, without its content."""

    version: str  # empty if the server did not report it
    subject: str  # `Patient/id`, or empty
    keys: tuple[int, ...]  # hashes of its identifiers, its subject and its time


class RecentWrites:
    """The last `RESOURCES_MAX` written resources, by `Type/id`. All connections share one instance."""

    def __init__(self) -> None:
        self._writes: Final[dict[str, Write]] = {}
        self._paths: Final[dict[int, list[str]]] = {}

    def record_transaction(self, entries: Sequence[Mapping[str, Any]], response: bytes) -> dict[str, str]:
        """Remember what a successful transaction has written or matched, and return the paths by fullUrl."""
        locations = _locations(response)
        if len(locations) != len(entries):
            locations = [""] * len(entries)
        matches = [
            _LOCATION.search(location or str(_child(entry.get("request"), "url")).partition("?")[0])
            for entry, location in zip(entries, locations, strict=True)
        ]
        located = [
            (entry, f"{match[1]}/{match[2]}", match[3] or "")
            for entry, match in zip(entries, matches, strict=True)
            if match and ID.fullmatch(match[2]) and _child(entry.get("resource"), "resourceType") == match[1]
        ]
        paths = {str(entry.get("fullUrl")): path for entry, path, _ in located}
        for entry, path, version in located:
            reference = _patient_of(entry["resource"])
            subject = paths.get(reference, reference)
            keys = _keys(path, entry["resource"], subject)
            if known := self.get(path):  # a conditional create may name only some of the stored identifiers
                limit = max(len(keys), len(known.keys), _KEYS_MERGED)
                keys = tuple(dict.fromkeys(keys + known.keys))[:limit]
            self._add(path, Write(version, subject, keys))
        return paths

    def record_read(self, path: str, resource: Resource, version: str) -> None:
        """Replace what is known about a resource by what the server has returned for its id."""
        subject = _patient_of(resource)
        self._add(path, Write(version, subject, _keys(path, resource, subject)))

    def get(self, path: str) -> Write | None:
        """Return the last write of `Type/id`, or None if it is not remembered."""
        return self._writes.get(path)

    def find_paths(self, type_: str, tokens: Iterable[str], subjects: Sequence[str]) -> list[str]:
        """Return the paths of resources with any of these tokens or times, and any of `subjects` if given."""
        paths = dict.fromkeys(path for token in tokens for path in self._paths.get(hash((type_, token)), ()))
        return [path for path in paths if not subjects or self._writes[path].subject in subjects]

    def paths_about(self, type_: str, subjects: Sequence[str]) -> list[str]:
        """Return the paths of all resources of a type that have any of these subjects."""
        return self.find_paths(type_, subjects, subjects)

    def discard(self, path: str) -> None:
        """Drop a resource, if it is remembered."""
        write = self._writes.pop(path, None)
        for key in write.keys if write else ():
            self._paths[key].remove(path)
            if not self._paths[key]:
                del self._paths[key]

    def _add(self, path: str, write: Write) -> None:
        self.discard(path)
        self._writes[path] = write
        for key in write.keys:
            self._paths.setdefault(key, []).append(path)
        if len(self._writes) > RESOURCES_MAX:
            self.discard(next(iter(self._writes)))


def search_tokens(resource: Mapping[str, Any]) -> set[str]:
    """Return the identifiers of a resource as `system|value`, escaped as in a search.

    Numbers, unlike derived identifiers, are also returned as `value`.
    """
    listed = resource.get("identifier")
    tokens = set()
    for identifier in listed if isinstance(listed, list) else [listed]:
        if isinstance(identifier, dict):
            value = str(identifier.get("value"))
            tokens.add(f"{escape_token(str(identifier.get('system', '')))}|{escape_token(value)}")
            if "system" in identifier and not value.startswith("urn:uuid:"):
                tokens.add(escape_token(value))
    return tokens


def _patient_of(resource: Mapping[str, Any]) -> str:
    return next(iter(patient_references(resource)), "")


def _keys(path: str, resource: Mapping[str, Any], subject: str) -> tuple[int, ...]:
    keys = (*search_tokens(resource), subject, str(resource.get("effectiveDateTime", "")))
    return tuple({hash((path.partition("/")[0], key)) for key in keys if key})


def _locations(response: bytes) -> list[str]:
    try:
        entries = read_json(response).get("entry")
    except UnreadableResourceError:
        return []
    listed = entries if isinstance(entries, list) else ()
    return [str(_child(_child(entry, "response"), "location")) for entry in listed]


def _child(value: object, key: str) -> object:
    return value.get(key, "") if isinstance(value, dict) else ""
