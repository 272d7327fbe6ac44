"""Finds the target of a reference within one document (R4, "Resolving references in Bundles")."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Any, Final, NamedTuple, TypeAlias

_Object: TypeAlias = Mapping[str, Any]


class _Entry(NamedTuple):
    url: Any
    resource: _Object


class IndexedRoot(dict[str, Any]):
    """The root of a document, which builds its index when the first reference is followed."""

    @cached_property
    def index(self) -> BundleIndex:
        """The index of this document."""
        return BundleIndex(self)


class BundleIndex:
    """The entries and contained resources of a document, by everything that a reference can name."""

    def __init__(self, root: Any) -> None:
        self._by_url: Final[dict[str, list[_Entry]]] = defaultdict(list)
        self._by_id: Final[dict[tuple[str, str], list[_Entry]]] = defaultdict(list)  # (type, id)
        # By `id()` of a resource: its entry, or the entry that contains it. The root has no URL.
        self._holders: Final[dict[int, _Entry]] = {}
        # By `id()` of the container, or None for any, and the id of the contained resource
        self._contained: Final[dict[tuple[int | None, str], list[_Object]]] = defaultdict(list)
        self._targets: Final[dict[tuple[str, object], _Object | None]] = {}
        for entry in (_Entry(None, root), *_entries(root)):
            url, resource = entry
            self._holders[id(resource)] = entry
            if isinstance(url, str):
                self._by_url[url].append(entry)
            if resource is not root:
                type_, id_ = resource.get("resourceType"), resource.get("id")
                if isinstance(type_, str) and isinstance(id_, str):
                    self._by_id[type_, id_].append(entry)
            for contained in _contained_resources(resource):
                self._holders[id(contained)] = entry
                if isinstance(id_ := contained.get("id"), str):
                    self._contained[id(resource), id_].append(contained)
                    self._contained[None, id_].append(contained)

    def target(self, reference: str, source: _Object | None) -> _Object | None:
        """Return what a reference in `source` names, or None if it is missing or ambiguous."""
        holder = self._holders.get(id(source))
        base = "" if holder is None else _base(holder.url)
        is_local = reference.startswith("#") and holder is not None
        key = reference, id(holder) if is_local else base
        if key not in self._targets:
            candidates = self._candidates(reference, holder, base)
            # A guess between different targets could pick another patient.
            is_unique = bool(candidates) and all(candidate == candidates[0] for candidate in candidates[1:])
            self._targets[key] = candidates[0] if is_unique else None
        return self._targets[key]

    def _candidates(self, reference: str, holder: _Entry | None, base: str) -> Sequence[_Object]:
        if reference in self._by_url:
            return [entry.resource for entry in self._by_url[reference]]
        if reference == "#":
            return () if holder is None else (holder.resource,)
        if reference.startswith("#"):  # such an id is unique only within its container
            return self._contained.get((None if holder is None else id(holder.resource), reference[1:]), ())
        address, _, version = reference.partition("/_history/")
        type_, _, id_ = address.partition("/")
        by_url = [*self._by_url.get(address, ()), *self._by_url.get(f"{base}/{address}", ())]
        # The same id on another server is another resource.
        by_id = [
            entry for entry in self._by_id.get((type_, id_), ()) if not base or _base(entry.url) in ("", base)
        ]
        return _filter_by_version(by_url, version) or _filter_by_version(by_id, version)


def _filter_by_version(entries: Sequence[_Entry], version: str) -> list[_Object]:
    return [entry.resource for entry in entries if not version or _version(entry.resource) in (None, version)]


def _base(url: Any) -> str:
    """Return the server of a RESTful `fullUrl`, or an empty string."""
    return url.rsplit("/", 2)[0] if isinstance(url, str) and url.startswith(("http:", "https:")) else ""


def _version(resource: _Object) -> Any:
    meta = resource.get("meta")
    return meta.get("versionId") if isinstance(meta, Mapping) else None


def _entries(root: Any) -> Sequence[_Entry]:
    entries = root.get("entry") if isinstance(root, dict) else None
    return [
        _Entry(entry.get("fullUrl"), entry["resource"])
        for entry in (entries if isinstance(entries, list) else ())
        if isinstance(entry, dict) and isinstance(entry.get("resource"), dict)
    ]


def _contained_resources(container: Any) -> Sequence[_Object]:
    listed = container.get("contained") if isinstance(container, dict) else None
    return (
        [contained for contained in listed if isinstance(contained, dict)] if isinstance(listed, list) else ()
    )
