"""The destination that stores routed resources for the gateway's own FHIR server.

A Bundle specifies which stored resource each of its entries refers to. Any other resource replaces the stored
one with the same id, or else the same identifier. Results that share an order's identifier are distinguished
by their code.
"""

from __future__ import annotations

import uuid
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qsl, quote

from drivers.fhir.definitions.resource import (
    BYTES_MAX,
    LEVELS_MAX,
    Resource,
    UnreadableResourceError,
    read_json,
)
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.rest.outgoing_validation import OutgoingValidator
from drivers.fhir.rest.resources import business_query
from drivers.fhir.server.local_state import complete_locally
from drivers.fhir.server.queries import InvalidSearchError, read_query
from drivers.fhir.server.search_parameters import PARAMETERS
from drivers.fhir.server.store import ResourceStore, is_stored_type
from drivers.fhir.studies import (
    OTHER_PATIENT,
    TYPE,
    belongs_to_other_patient,
    is_study_with_series,
    lacks_objects_of,
    merge_studies,
    subject_of,
)
from drivers.fhir.study_batcher import StudyBatcher, study_bundle
from drivers.fhir.updates.completion import has_update_instructions
from drivers.fhir.updates.server_state import UpdateRejectedError
from gateway.aio.environment import current_environment
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.core.clock import Clock
from gateway.core.contracts.document_transport import OutgoingDocument
from gateway.core.errors import LinkError, StorageError

_CODED: Final = frozenset({"Observation", "DiagnosticReport", "ServiceRequest"})
# UUID namespace for resource ids derived from documents
_ORIGIN: Final = uuid.UUID("6b0f7c56-0d8c-4d4e-8c8e-0f3f1b1f7d55")


class LocalStoreDestination:
    """Destination that writes to the gateway's resource store.

    Implements `DocumentDestination` and `KeepsFiles`.
    """

    def __init__(self, clock: Clock | None = None) -> None:
        self._clock: Final = clock or current_environment().clock
        self._thread: Final = DetachedWorker("documents-fhir-kept")
        self._folder = Path("state") / "fhir"
        self._store: ResourceStore | None = None
        self._is_closed = False
        self._studies: Final = StudyBatcher(self._store_bytes, self._thread.run)
        self._validator: Final = OutgoingValidator((), (), rejects=True, thread=self._thread)

    def set_state_dir(self, state: Path) -> None:
        """Set the state directory. See `KeepsFiles.set_state_dir`."""
        self._folder = state / "fhir"

    async def send(self, document: OutgoingDocument) -> str | None:
        """Store the resources of a document. See `DocumentDestination.send`."""
        if document.document.size_bytes > BYTES_MAX:
            return f"found {document.document.size_bytes} bytes, expected at most {BYTES_MAX}"
        data, origin = document.document.data, document.origin or document.id
        if data is None:
            data = await self._thread.run(lambda: b"".join(document.chunks()))
        if document.original_digest:  # the source's validation does not cover the result of an edit
            invalid = await self._validator.check(document.id, data)
            self._validator.mark_done(document.id)
            if invalid is not None:
                return f"invalid after the edit, {invalid.reason}"
        if (bundle := study_bundle(data)) is not None:
            return await self._studies.send(bundle, data, origin)
        return await self._store_bytes(data, [origin])

    async def _store_bytes(self, data: bytes, origins: Sequence[str]) -> str | None:
        """Store data in the worker thread. `origins` identifies the documents that it contains."""
        try:
            return await self._thread.run(lambda: self._store_document(data, origins[0]))
        except StorageError as error:
            raise LinkError(str(error)) from error

    def close(self) -> None:
        """Stop batching and close the store."""
        self._studies.close()
        self._is_closed = True
        self._thread.close(self._close_store)

    def _close_store(self) -> None:
        if self._store is not None:
            self._store.close()

    # Methods that run in the worker thread

    def _store_document(self, data: bytes, origin: str) -> str | None:
        try:
            resource = read_json(data)
            if not has_update_instructions(resource):
                return self._store_entries(resource, origin)
            store = self._open_store()
            with store.transaction():
                completed = complete_locally(resource, store, now_s=self._clock.wall_ns() / 1e9)
                return self._store_entries(completed, origin)
        except (UnreadableResourceError, UpdateRejectedError) as error:
            return str(error)
        except RecursionError:
            return f"found too many levels of nesting, expected at most {LEVELS_MAX}"
        except InvalidSearchError as error:
            return f"unsupported search condition: {error}"

    def _open_store(self) -> ResourceStore:
        if self._store is None:
            self._store = ResourceStore(self._folder)
        return self._store

    def _store_entries(self, resource: Resource, origin: str) -> str | None:
        entries = list(_entries(resource))
        unsupported = [entry.type for entry in entries if not is_stored_type(entry.type)]
        if unsupported or not entries:
            known_types = sorted(
                {type_ for type_ in unsupported if isinstance(type_, str) and type_ in RESOURCE_TYPES}
            )
            named = ", ".join(known_types) or "no FHIR R4 resource"
            return f"found {named}, expected a type that the gateway stores: {', '.join(PARAMETERS)}"
        if any(entry.method not in {"POST", "PUT"} for entry in entries):
            return "found a Bundle that deletes or reads, expected only POST and PUT"
        store = self._open_store()
        paths: dict[str, str] = {}
        new: list[Resource] = []
        for number, entry in enumerate(entries):
            stored_id = self._existing_id(entry)
            id_ = stored_id or str(uuid.uuid5(_ORIGIN, f"{origin} {number}"))
            paths[entry.address] = f"{entry.type}/{id_}"
            if "id" in entry.resource:
                paths.setdefault(f"{entry.type}/{entry.resource['id']}", f"{entry.type}/{id_}")
            if stored_id is None or entry.method == "PUT":
                resource = (
                    merge_studies(entry.resource, {})
                    if is_study_with_series(entry.resource)
                    else entry.resource
                )
                new.append({**resource, "id": id_})
            elif is_study_with_series(entry.resource) and (stored := store.get(TYPE, stored_id)):
                study, subject = read_json(stored.content), subject_of(entry.resource)
                if belongs_to_other_patient(study, paths.get(subject, subject)):
                    return OTHER_PATIENT
                if lacks_objects_of(study, entry.resource):
                    new.append(merge_studies(study, entry.resource))
        resolved = [self._with_references(item, paths) for item in new]
        with store.transaction():
            if self._is_closed:  # its successor repeats this document, and may have stored later ones
                raise StorageError("the destination has stopped")
            store.put(resolved, self._clock.wall_ns())
        return None

    def _existing_id(self, entry: Entry) -> str | None:
        """Return the id of the resource that an entry refers to, or None if it is new."""
        given_id, query = entry.resource.get("id"), entry.query
        if query is None and entry.method == "POST":
            return None  # always a new resource, whatever its id (R4, "create")
        if query is None and isinstance(given_id, str):
            return given_id
        query = query or identity_query(entry.resource)
        if query is None:
            return None
        assert self._store is not None
        newest = read_query(str(entry.type), f"{query}&_sort=-_lastUpdated&_count=1", is_lenient=False)
        page = self._store.search(newest)
        return page.resources[0].id if page.resources else None

    def _with_references(self, value: Any, paths: Mapping[str, str]) -> Any:
        """Resolve `urn:uuid:…` and `Patient?identifier=…` references to stored resources.

        A search without a unique match becomes a reference by identifier.
        """
        if isinstance(value, list):
            return [self._with_references(item, paths) for item in value]
        if not isinstance(value, dict):
            return value
        resolved = {name: self._with_references(child, paths) for name, child in value.items()}
        reference = resolved.get("reference")
        if not isinstance(reference, str):
            return resolved
        if reference in paths:
            return {**resolved, "reference": paths[reference]}
        type_, separator, query = reference.partition("?")
        if separator and is_stored_type(type_):
            assert self._store is not None
            page = self._store.search(read_query(type_, f"{query}&_count=2", is_lenient=True))
            if len(page.resources) == 1:
                return {**resolved, "reference": page.resources[0].name}
            identifier = _parse_identifier(query)
            if identifier is not None:  # no unique match is stored, so refer to it by identifier alone
                del resolved["reference"]
                return {**resolved, "type": type_, "identifier": identifier}
        return resolved


def _parse_identifier(query: str) -> dict[str, str] | None:
    system, _, value = dict(parse_qsl(query)).get("identifier", "").partition("|")
    return {"system": system, "value": value} if system and value else None


def identity_query(resource: Resource) -> str | None:
    """Return the search that finds a resource sent without a Bundle, or None if nothing identifies it."""
    query, code = business_query(resource), resource.get("code")
    if query is None or resource.get("resourceType") not in _CODED:
        return query
    codings = code.get("coding") if isinstance(code, dict) else None
    coding = codings[0] if isinstance(codings, list) and codings else None
    if not isinstance(coding, dict) or not coding.get("code"):
        return None
    return f"{query}&code=" + quote(f"{coding.get('system', '')}|{coding['code']}", safe="")


class Entry(NamedTuple):
    """A resource, alone or from a Bundle, with the Bundle's request for it."""

    resource: Resource
    address: str  # the fullUrl by which other entries refer to it
    method: str
    query: str | None  # the search that finds the stored resource

    @property
    def type(self) -> object:
        """The `resourceType` that the resource declares."""
        return self.resource.get("resourceType")


def _entries(resource: Resource) -> Iterator[Entry]:
    if resource.get("resourceType") != "Bundle":
        yield Entry(resource, "", "PUT", None)
        return
    listed = resource.get("entry")
    for entry in listed if isinstance(listed, list) else ():
        if isinstance(entry, dict) and isinstance(entry.get("resource"), dict):
            request = entry.get("request")
            request = request if isinstance(request, dict) else {}
            query = request.get("ifNoneExist") or str(request.get("url", "")).partition("?")[2]
            method = str(request.get("method", "PUT"))
            yield Entry(entry["resource"], str(entry.get("fullUrl", "")), method, query or None)
