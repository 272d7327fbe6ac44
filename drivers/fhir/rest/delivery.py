"""Delivers a resource to a server without duplicates, however many responses are lost.

A new resource is created on the condition that none with its identifier exists (FHIR R4, "Conditional
create"). A resource without an identifier gets one derived from its document. After a lost response, the
resource is searched for first, because some servers ignore conditions.
"""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Collection
from functools import partial
from typing import Any, Final, NamedTuple

from drivers.fhir.definitions.resource import ID, Resource, UnreadableResourceError, read_json, write_json
from drivers.fhir.patient_types import CHART_TYPES
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.rest.chart_access import ChartAccess
from drivers.fhir.rest.client import FhirClient
from drivers.fhir.rest.index_lag import IndexLag
from drivers.fhir.rest.recent_writes import RecentWrites
from drivers.fhir.rest.remote_state import RemoteState
from drivers.fhir.rest.resources import (
    add_tracking_identifier,
    business_query,
    has_conditional_references,
    is_contained_in,
    is_same,
    matches_query,
    token_query,
    version_of,
)
from drivers.fhir.rest.responses import rejection_reason
from drivers.fhir.rest.search_batches import BatchSupport, Searches
from drivers.fhir.rest.transaction_updates import ConflictTimer, has_ambiguous_condition, remove_labels
from drivers.fhir.results.identity import objects
from drivers.fhir.studies import (
    OTHER_PATIENT,
    TYPE,
    UID_SYSTEM,
    belongs_to_other_patient,
    is_study_with_series,
    lacks_objects_of,
    merge_studies,
    study_uid,
    subject_at_server,
)
from drivers.fhir.updates.completion import Completed, complete, has_update_instructions
from drivers.fhir.updates.instructions import BundleEntry
from drivers.fhir.updates.locations import LOCATION
from drivers.fhir.updates.server_state import (
    RequestDeniedError,
    UnauthorisedError,
    UnknownPathError,
    UpdateRejectedError,
)
from gateway.aio.http.async_client import NoResponseError
from gateway.aio.http.client_session import HttpResponse
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.core.clock import Clock
from gateway.core.errors import LinkError

# delay for a server that may still be processing a request whose connection was lost
RESEND_DELAY_S: Final = 1.0
INLINE_PARSE_BYTES_MAX: Final = 100_000  # larger resources are parsed in a worker thread
CONFLICT_ATTEMPTS_MAX: Final = 5  # attempts while another client keeps changing the same resource
# Limit (FHIR): Transactions with which one message moves a merged patient's resources.
# Beyond: The next message is delivered, and the status has a warning. Sending the merge again moves more.
MERGE_TRANSACTIONS_MAX: Final = 25
CONFLICTS: Final = frozenset({409, 412})


class Item(NamedTuple):
    """A resource that is being delivered."""

    resource: Resource
    data: bytes  # the serialised resource as received
    mark: uuid.UUID  # ID derived from the document, the same for every attempt
    may_be_there: bool  # a response was lost, so the server may already have it
    needs_check: bool = False  # its searches may lack writes: see `IndexLag`


class _Outcome(NamedTuple):
    rejection: str | None
    continuation: list[BundleEntry]  # see `Completed`


class _OptionalEntriesRejectedError(Exception):
    """The server has rejected a transaction that may succeed without some of `types`."""

    def __init__(self, types: set[str], skipped: Collection[str]) -> None:
        self.types: Final = types
        self.skipped: Final = set(skipped)  # the types that it already lacked


class ResourceDelivery:
    """Delivery of resources through one client. Methods return None, or the reason for a permanent rejection.

    They raise `LinkError`, `RemoteProtocolError` or TimeoutError if the resource must be resent.
    """

    def __init__(
        self,
        client: FhirClient,
        *,
        replaces: bool,
        overwrites: bool,
        clock: Clock,
        thread: DetachedWorker,
        recent: RecentWrites | None = None,
        conflicts: ConflictTimer | None = None,
        charts: ChartAccess | None = None,
        batches: BatchSupport | None = None,
        index: IndexLag | None = None,
    ) -> None:
        """Create a delivery. With `replaces`, a resource replaces the one with the same id or identifier.

        With `overwrites`, it also replaces changes by other clients. `thread` parses large and XML resources.
        All connections share `recent`, `conflicts`, `charts`, `batches` and `index`.
        """
        self._recent: Final = recent or RecentWrites()
        self._conflicts: Final = conflicts or ConflictTimer(clock)
        self._charts: Final = charts or ChartAccess()
        self._batches: Final = batches or BatchSupport()
        self._index: Final = index or IndexLag(clock, thread)
        self._thread: Final = thread
        self._client: Final = client
        self._replaces: Final = replaces
        self._overwrites: Final = overwrites
        self._clock: Final = clock
        self.responses: list[HttpResponse] = []  # responses to the writes of the last resource
        self.rejection_body = b""  # body of the response that rejected the last resource

    async def deliver(self, data: bytes, *, mark: uuid.UUID, may_be_there: bool) -> str | None:
        """Deliver a resource. `mark` must be the same each time that the document is sent."""
        self.rejection_body, self.responses = b"", []
        try:
            if len(data) <= INLINE_PARSE_BYTES_MAX and data.startswith(b"{"):
                resource, data = read_resource(data)
            else:  # parsing it, or loading the definitions for XML, must not block other connections
                original = data
                resource, data = await self._thread.run(lambda: read_resource(original))
        except UnreadableResourceError as error:
            return str(error)
        type_ = resource.get("resourceType")
        if not isinstance(type_, str) or type_ not in RESOURCE_TYPES:
            return "found no FHIR R4 resource, expected one: check `resourceType`"
        item = Item(resource, data, mark, may_be_there)
        try:
            return await self._deliver(type_, item)
        except NoResponseError as lost:
            if not lost.was_kept:
                raise
            await asyncio.sleep(RESEND_DELAY_S)
            return await self._deliver(type_, item._replace(may_be_there=True))

    async def _deliver(self, type_: str, item: Item) -> str | None:
        if type_ == "Bundle" and item.resource.get("type") in ("transaction", "batch"):
            if has_update_instructions(item.resource):
                rejection = await self._send_updates(item) or await self._mark_missed_versions(item)
                await self._index.forget(item.mark)
                return rejection
            return await self._send_bundle(item)
        if self._replaces:
            return await self._replace(type_, item)
        return await self._create(type_, item)

    # Creating a resource

    async def _create(self, type_: str, item: Item) -> str | None:
        resource, data = item.resource, item.data
        query = business_query(resource)
        if query is None:
            resource, query = add_tracking_identifier(resource, item.mark)
            data = write_json(resource)
        if item.may_be_there:
            matches = await self._search_by_identifier(type_, query)
            if matches:
                return _difference(type_, resource, matches)
        response = await self._write("POST", type_, resource, data, {"If-None-Exist": query})
        if response.status == 412:
            return f"the server has several resources of type {type_} with the same identifier"
        rejection = self._check_response(response)
        if rejection is None and response.status == 200:  # a matching resource already existed
            matches = await self._search_by_identifier(type_, query)
            return _difference(type_, resource, matches) if matches else None
        return rejection

    async def _search_by_identifier(self, type_: str, query: str) -> list[Resource]:
        """Search for an identifier and return only the results that really have it."""
        return [
            dict(match)
            async for match in self._client.search(f"{type_}?{query}")
            if matches_query(match, query)
        ]

    # Replacing a resource that may exist

    async def _replace(self, type_: str, item: Item) -> str | None:
        resource, id_, query = item.resource, item.resource.get("id"), business_query(item.resource)
        if not isinstance(id_, str) and query is None:
            if not item.may_be_there:
                return await self._create(type_, item)
            resource, query = add_tracking_identifier(resource, item.mark)
        if isinstance(id_, str) and not ID.fullmatch(id_):
            return (
                f"found an invalid id, expected 1 to 64 letters, digits, dots and hyphens: check `{type_}.id`"
            )
        expected = version_of(resource)
        for _ in range(CONFLICT_ATTEMPTS_MAX):
            if isinstance(id_, str):
                stored = await RemoteState(self._client, self._clock).read(type_, id_)
            else:
                matches = await self._search_by_identifier(type_, query or "")
                if len(matches) > 1:
                    return f"the server has several resources of type {type_} with the same identifier"
                stored = matches[0] if matches else None
            if stored is None and not isinstance(id_, str):
                return await self._create(type_, item)
            if stored is not None and is_same(resource, stored):
                return None
            version = "" if stored is None else version_of(stored)
            if expected and stored is not None and expected != version and not self._overwrites:
                if item.may_be_there and is_contained_in(resource, stored):
                    return None  # it is our earlier write plus the server's additions
                return "the resource has changed on the server in the meantime, and `conflict` is refuse"
            stored_id = id_ if stored is None else stored.get("id")
            with_id = resource if resource.get("id") == stored_id else {**resource, "id": stored_id}
            data = item.data if with_id is item.resource else write_json(with_id)
            conditions = {"If-Match": f'W/"{version}"'} if version else {}
            if stored is None:  # if this request is delayed, it must not replace a later version
                conditions = {"If-None-Match": "*"}
            response = await self._write("PUT", f"{type_}/{stored_id}", with_id, data, conditions)
            if response.status not in CONFLICTS:
                return self._check_response(response)
            if not self._overwrites and not (stored is None and item.may_be_there):
                return "another client changed the resource at the same time, and `conflict` is refuse"
        raise LinkError("repeated version conflicts: another client keeps changing the same resource")

    # Transactions and batches

    async def _write(
        self, method: str, path: str, resource: Resource, data: bytes, conditions: dict[str, str]
    ) -> HttpResponse:
        """Send a create or update. A resource with conditional references is wrapped in a transaction."""
        if not has_conditional_references(resource):
            return await self._request(method, path, conditions, data)
        names = {"If-None-Exist": "ifNoneExist", "If-Match": "ifMatch", "If-None-Match": "ifNoneMatch"}
        request = {"method": method, "url": path, **{names[key]: value for key, value in conditions.items()}}
        entry = {"fullUrl": f"urn:uuid:{uuid.uuid4()}", "resource": resource, "request": request}
        bundle = write_json({"resourceType": "Bundle", "type": "transaction", "entry": [entry]})
        response = await self._request("POST", "", {}, bundle)
        statuses = [status for status, _ in _entries(response)] if response.status == 200 else []
        return (
            HttpResponse(status=statuses[0], headers=response.headers, body=response.body)
            if statuses
            else response
        )

    async def _send_updates(self, item: Item) -> str | None:
        """Send a transaction with update instructions, and those that move the rest of a merged record."""
        is_in_doubt = await self._index.begin(item.mark, RemoteState(self._client, self._clock))
        item = item._replace(needs_check=is_in_doubt or item.may_be_there)
        for number in range(MERGE_TRANSACTIONS_MAX):
            rejection, continuation = await self._send_permitted(item)
            if rejection and number:
                return f"the message is stored, but a part of the merged record has not moved: {rejection}"
            if rejection or not continuation:
                return rejection
            item = item._replace(
                resource={"resourceType": "Bundle", "type": "transaction", "entry": continuation}
            )
        self._charts.record_unfinished_merge()
        return None

    async def _mark_missed_versions(self, item: Item) -> str | None:
        """Check results again that were written in doubt. The message stays queued until that is done."""
        view = partial(RemoteState, self._client, self._clock)
        try:
            entries = await self._index.late_notes(
                item.mark, item.resource["entry"], view(self._recent), view
            )
        except UpdateRejectedError as error:
            return f"the message is stored, but the gateway {error}"
        if not entries:
            return None
        bundle, statuses = {"resourceType": "Bundle", "type": "transaction", "entry": entries}, list[int]()
        rejection = await self._send_bundle(item._replace(resource=bundle, data=write_json(bundle)), statuses)
        if not CONFLICTS.isdisjoint(statuses):
            self._conflicts.retry_or_expire(item.mark, rejection or "version conflict")
        return rejection and f"the message is stored, but an outdated result is not marked: {rejection}"

    async def _send_permitted(self, item: Item) -> _Outcome:
        """Send a transaction with update instructions, if need be without `Completed.optional_types`.

        A server does not say reliably which entry it rejects. So each type is left out in turn, then all
        chart entries, and then all types.
        """
        omissions: list[set[str]] = [set()]
        while True:
            try:
                return await self._send_completed(item, omissions.pop(0))
            except _OptionalEntriesRejectedError as error:
                if not omissions:
                    groups = [{type_} for type_ in sorted(error.types)]
                    for group in (error.types.intersection(CHART_TYPES), error.types):
                        groups += [group] if group and group not in groups else []
                    omissions = [error.skipped | group for group in groups]

    async def _send_completed(self, item: Item, skipped: Collection[str]) -> _Outcome:
        """Complete a transaction from the server's state and send it; start again after a conflict."""
        previous: bytes | None = None
        rejection: str | None = None
        now_s = self._clock.monotonic_ns() / 1e9
        omitted = self._charts.skipped_types(now_s).union(skipped)
        for _ in range(CONFLICT_ATTEMPTS_MAX):
            try:
                completed, server = await self._complete(
                    item.resource, omitted, is_retry=previous is not None
                )
            except UpdateRejectedError as error:
                return _Outcome(str(error), [])
            bundle, created, labels, denied, optional, continuation = completed
            self._index.require_originals(completed)
            await self._index.watch(item.mark, completed, server, needs_check=item.needs_check)
            data = write_json(bundle)
            if data == previous:  # the server shows no change that explains the conflict
                if LOCATION in optional:  # it may have a ward twice
                    raise _OptionalEntriesRejectedError({LOCATION}, skipped)
                reason = (
                    rejection
                    or "the server matches a condition to a resource that its search does not return"
                )
                if not await has_ambiguous_condition(bundle["entry"], server):
                    self._conflicts.retry_or_expire(item.mark, reason)
                return _Outcome(reason, [])
            previous, self.rejection_body = data, b""
            statuses: list[int] = []
            try:
                rejection = await self._send_bundle(item._replace(resource=bundle, data=data), statuses)
            except UnauthorisedError:
                if LOCATION not in optional:
                    raise
                raise _OptionalEntriesRejectedError({LOCATION}, skipped) from None
            except (RequestDeniedError, UnknownPathError):
                if not optional:
                    raise
                raise _OptionalEntriesRejectedError(optional, skipped) from None
            is_conflict = not CONFLICTS.isdisjoint(statuses)
            if rejection and optional and not is_conflict:
                raise _OptionalEntriesRejectedError(optional, skipped)
            was_created_by_other = len(statuses) == len(bundle["entry"]) and any(
                statuses[number] == 200 for number in created
            )
            if not (is_conflict if rejection else was_created_by_other):
                if rejection is None:
                    self._batches.has_delivered = True
                    self._charts.record_denied(searches=denied, updates=set(skipped) - {LOCATION})
                    if LOCATION in optional.union(skipped):
                        self._charts.record_locations(is_denied=LOCATION in skipped, now_s=now_s)
                rejection = rejection or await remove_labels(labels, self._client, self._clock)
                return _Outcome(rejection, continuation)
        raise LinkError("repeated version conflicts: another client keeps changing the same resource")

    async def _complete(
        self, bundle: Resource, skipped: Collection[str], *, is_retry: bool
    ) -> tuple[Completed, RemoteState]:
        """Return a completed transaction and the state that it is based on. Raises `UpdateRejectedError`."""
        has_results = any(
            resource.get("resourceType") == "Observation"
            for entry in bundle["entry"]
            for resource in objects(entry.get("resource"))
        )
        uses_batch = has_results and not is_retry and await self._batches.is_ready(self._client)
        searches = Searches(self._client, self._batches if uses_batch else None)
        while True:  # at most twice, because `confirm` ends the guessing
            server = RemoteState(self._client, self._clock, self._recent, rereads=is_retry, searches=searches)
            try:
                completed = await complete(
                    bundle,
                    server,
                    now_s=self._clock.wall_ns() / 1e9,
                    written_types=self._charts.written_types,
                    skipped_types=skipped,
                )
            except (UpdateRejectedError, RequestDeniedError):
                if await searches.confirm():
                    raise
            else:
                if await searches.confirm():
                    return completed, server

    async def _send_bundle(self, item: Item, statuses: list[int] | None = None) -> str | None:
        """Send a Bundle. Creates get a condition, so that a lost response does not lead to a duplicate.

        `statuses` receives the status of each entry, or that of the request if it was rejected. If it is
        given, the written resources are remembered for later updates.
        """
        entries, studies = [], dict[int, Resource]()
        conditional: dict[int, tuple[Resource, str]] = {}  # entries to which the gateway added a condition
        listed = item.resource.get("entry")
        for number, entry in enumerate(listed if isinstance(listed, list) else ()):
            request = entry.get("request") if isinstance(entry, dict) else None
            resource = entry.get("resource") if isinstance(entry, dict) else None
            if isinstance(request, dict) and isinstance(resource, dict) and request.get("method") == "POST":
                if not request.get("ifNoneExist") and request.get("url") == resource.get("resourceType"):
                    resource, query = add_tracking_identifier(resource, uuid.uuid5(item.mark, str(number)))
                    entry = {**entry, "resource": resource, "request": {**request, "ifNoneExist": query}}
                    conditional[number] = resource, query
                elif is_study_with_series(resource) and study_uid(resource):
                    studies[number] = resource = merge_studies(resource, {})
                    entry = {**entry, "resource": resource}
            entries.append(entry)
        stored = await self._find_stored(item, conditional) if item.may_be_there else {}
        # a transaction is atomic, so all of it is stored
        if stored and item.resource["type"] == "transaction":
            number, matches = next(iter(stored.items()))
            resource, _ = conditional[number]
            return _difference(str(resource["resourceType"]), resource, matches)
        if stored:
            rest = [entry for number, entry in enumerate(entries) if number not in stored]
            bundle = {**item.resource, "entry": rest}
            left = item._replace(resource=bundle, data=write_json(bundle), may_be_there=False)
            return await self._send_bundle(left) if rest else None
        data = write_json({**item.resource, "entry": entries}) if conditional or studies else item.data
        response = await self._request("POST", "", {}, data)
        rejection = self._check_response(response)
        entry_results = _entries(response)
        if statuses is not None:
            statuses += [response.status] if rejection else [status for status, _ in entry_results]
            if rejection is None:
                paths = self._recent.record_transaction(entries, response.body)
                await self._index.record(item.mark, entries, statuses, paths)
        if rejection is not None:
            return rejection
        rejected = [
            reason
            for status, outcome in entry_results
            if status != 200  # the outcome of a successful entry has only hints
            if (reason := self._check_response(HttpResponse(status=status, body=outcome)))
        ]
        if rejected:
            return f"{len(rejected)} of {len(entries)} entries: {rejected[0]}"
        for number, study in studies.items():
            is_new = len(entry_results) == len(entries) and entry_results[number][0] == 201
            if not is_new and (
                rejection := await self._add_objects(study, subject_at_server(study, entries, response.body))
            ):
                return rejection
        return None

    async def _find_stored(
        self, item: Item, conditional: dict[int, tuple[Resource, str]]
    ) -> dict[int, list[Resource]]:
        """Return the server's copies of the resources that a Bundle creates.

        For a transaction, checking one is enough.
        """
        stored: dict[int, list[Resource]] = {}
        for number, (resource, query) in conditional.items():
            if matches := await self._search_by_identifier(str(resource["resourceType"]), query):
                stored[number] = matches
            if item.resource["type"] == "transaction":
                break
        return stored

    async def _add_objects(self, study: Resource, subject: str) -> str | None:
        """Add the missing series and instances to a study that the server already has."""
        query = token_query("identifier", UID_SYSTEM, study_uid(study))
        for _ in range(CONFLICT_ATTEMPTS_MAX):
            matches = await self._search_by_identifier(TYPE, query)
            if len(matches) > 1:
                return f"the server has several resources of type {TYPE} with the same identifier"
            if not matches:
                raise LinkError("the server reports that the study exists, but a search does not find it")
            stored = matches[0]
            if belongs_to_other_patient(stored, subject):
                return OTHER_PATIENT
            if not lacks_objects_of(stored, study):
                return None
            data = await self._thread.run(partial(_merged_study_json, stored, study))
            version = version_of(stored)
            conditions = {"If-Match": f'W/"{version}"'} if version else {}
            response = await self._request("PUT", f"{TYPE}/{stored.get('id')}", conditions, data)
            if response.status not in CONFLICTS:
                return self._check_response(response)
        raise LinkError("repeated version conflicts: another client keeps changing the study")

    async def _request(self, method: str, path: str, conditions: dict[str, str], data: bytes) -> HttpResponse:
        response = await self._client.request(method, path, conditions, data)
        self.responses.append(response)
        return response

    def _check_response(self, response: HttpResponse) -> str | None:
        rejection = rejection_reason(response, now_s=self._clock.wall_ns() / 1e9)
        if rejection is not None:
            self.rejection_body = response.body
        return rejection


def _merged_study_json(stored: Resource, study: Resource) -> bytes:
    return write_json(merge_studies(stored, study))


def read_resource(data: bytes) -> tuple[Resource, bytes]:
    """Parse a resource and return it with the JSON to send. Raises `UnreadableResourceError`."""
    if not data.startswith(b"{"):
        data = _as_json(data)
    return read_json(data), data


def _as_json(data: bytes) -> bytes:
    """Convert an XML resource to JSON, which every R4 server accepts. Return other data unchanged."""
    from drivers.fhir.definitions.definitions import standard_definitions
    from drivers.fhir.validation.files import is_xml
    from drivers.fhir.xml.reading import read_xml

    if not is_xml(data):
        return data
    return write_json(read_xml(data, standard_definitions()).resource)


def _difference(type_: str, resource: Resource, matches: list[Resource]) -> str | None:
    """Return None if a stored match has the same content, otherwise the reason for rejecting the resource."""
    if any(is_contained_in(resource, match) for match in matches):
        return None
    return f"the server has a different {type_} with the same identifier: set `write: update` to replace it"


def _entries(http_response: HttpResponse) -> list[tuple[int, bytes]]:
    """Return the (status, OperationOutcome) pair of each entry in the response to a Bundle."""
    try:
        bundle = read_json(http_response.body)
    except UnreadableResourceError:
        return []
    results: list[tuple[int, bytes]] = []
    listed = bundle.get("entry")
    for entry in listed if isinstance(listed, list) else ():
        response: Any = entry.get("response") if isinstance(entry, dict) else None
        status = str(response.get("status", "")) if isinstance(response, dict) else ""
        if status[:3].isascii() and status[:3].isdigit():
            outcome = response.get("outcome")
            results.append((int(status[:3]), write_json(outcome) if isinstance(outcome, dict) else b""))
    return results
