"""Changes to `meta` that some servers do not apply with a plain update."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from typing import Any, Final

from drivers.fhir.definitions.resource import Resource

_GENERATED_ID_PREFIX: Final = "updated-"


def with_stored_times(stored: Resource, resource: Resource) -> Resource:
    """Return the merged resource in a form that makes the server store its new event times.

    HAPI FHIR skips an update that changes only `meta.source`. In that case an identifier gets an element `id`
    that is derived from the times. A repeated message keeps that `id`, so it still changes nothing.
    """
    identifiers = resource.get("identifier")
    if not isinstance(identifiers, list) or not has_same_content(stored, resource):
        return resource
    if _source(stored) == _source(resource):
        return {**resource, "identifier": stored["identifier"]}
    identifiers = [_without_generated_id(identifier) for identifier in identifiers]
    free = next(
        (at for at, item in enumerate(identifiers) if isinstance(item, dict) and "id" not in item), None
    )
    if free is None:
        return resource
    stamp = _GENERATED_ID_PREFIX + hashlib.sha256(_source(resource).encode(errors="replace")).hexdigest()[:8]
    identifiers[free] = {**identifiers[free], "id": stamp}
    return {**resource, "identifier": identifiers}


def has_same_content(stored: Resource, resource: Resource) -> bool:
    """Return whether an update changes at most event times and the targets of references."""
    return bool(_content(stored) == _content(resource))


def security_labels(resource: Mapping[str, Any]) -> dict[str, Resource]:
    """Return the security labels of a resource by `system|code`."""
    meta = resource.get("meta")
    labels = meta.get("security") if isinstance(meta, dict) else None
    listed = labels if isinstance(labels, list) else ()
    return {
        f"{label.get('system')}|{label.get('code')}": label for label in listed if isinstance(label, dict)
    }


def removed_labels(stored: Resource, resource: Resource) -> list[Resource]:
    """Return the security labels that the merge has deleted."""
    remaining = security_labels(resource)
    return [label for key, label in security_labels(stored).items() if key not in remaining]


def _source(resource: Resource) -> str:
    meta = resource.get("meta")
    return str(meta.get("source", "") if isinstance(meta, dict) else "").partition("#")[0]


def _without_generated_id(value: Any) -> Any:
    if isinstance(value, dict) and str(value.get("id")).startswith(_GENERATED_ID_PREFIX):
        return {key: child for key, child in value.items() if key != "id"}
    return value


def _content(value: Any) -> Any:
    """Return a copy without stamps, and without what the server rewrites or resolves."""
    if isinstance(value, list):
        return [_content(item) for item in value]
    if not isinstance(value, dict):
        return value
    ignored = ("meta", "text") if "resourceType" in value else ("reference",)
    return {key: _content(child) for key, child in _without_generated_id(value).items() if key not in ignored}
