"""Brings one resource to a server so that it is there once, however often an answer is lost.

A new resource is created on the condition that none with its identifier is there (FHIR R4, "Conditional
create"). One without an identifier gets one, made of the document that it came with. After an answer that was
lost, the resource is searched first: some servers ignore conditions.
"""

from __future__ import annotations

import asyncio
import uuid
from functools import partial
from typing import Any, Final, NamedTuple

from drivers.fhir.definitions.resource import ID, Resource, UnreadableResource, read_json, write_json
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.rest.answers import refusal_in
from drivers.fhir.rest.client import FhirClient
from drivers.fhir.rest.recent_writes import RecentWrites
from drivers.fhir.rest.remote_state import RemoteState
from drivers.fhir.rest.resources import (
    business_query,
    has_conditional_references,
    is_found_by,
    is_kept_by,
    is_same,
    marked,
    token_query,
    version_of,
)
from drivers.fhir.rest.transaction_updates import ConflictTimer, has_ambiguous_condition, remove_labels
from drivers.fhir.studies import (
    OTHER_PATIENT,
    TYPE,
    UIDS,
    has_objects,
    is_of_other_patient,
    lacks_objects_of,
    study_uid,
    subject_at_server,
    with_objects_of,
)
from drivers.fhir.updates.completion import complete, needs_completion
from drivers.fhir.updates.server_state import UpdateRefused
from gateway.aio.http.async_client import NoResponse
from gateway.aio.http.client_session import HttpResponse
from gateway.aio.patient_thread import PatientThread
from gateway.core.clock import Clock
from gateway.core.errors import LinkError

SETTLE_S: Final = 1.0  # for a server that may still be at work on a request whose connection was lost
BRIEF_BYTES_MAX: Final = 100_000  # a longer one is worth a thread
ROUNDS_MAX: Final = 5  # in which somebody else changes the same resource
CONFLICTS: Final = frozenset({409, 412})


class Item(NamedTuple):
    """One resource on its way."""

    resource: Resource
    data: bytes  # as it came
    mark: uuid.UUID  # of the document, the same each time
    may_be_there: bool  # an answer was lost


class ResourceDelivery:
    """Through one client. Methods return None, or why the server will never take it.

    They raise `LinkError`, `RemoteProtocolError` and TimeoutError where it has to be sent again.
    """

    def __init__(
        self,
        client: FhirClient,
        *,
        replaces: bool,
        overwrites: bool,
        clock: Clock,
        thread: PatientThread,
        recent: RecentWrites | None = None,
        conflicts: ConflictTimer | None = None,
    ) -> None:
        """`replaces`: a resource with the same id or identifier. `overwrites`: also what others changed.

        `thread` reads large resources, and those in XML. Connections share `recent` and `conflicts`.
        """
        self._recent: Final = recent or RecentWrites()
        self._conflicts: Final = conflicts or ConflictTimer(clock)
        self._thread: Final = thread
        self._client: Final = client
        self._replaces: Final = replaces
        self._overwrites: Final = overwrites
        self._clock: Final = clock
        self.refused_with = b""  # what the server said when it refused the last one

    async def deliver(self, data: bytes, *, mark: uuid.UUID, may_be_there: bool) -> str | None:
        """`mark`: the same each time that the document is sent."""
        self.refused_with = b""
        try:
            if len(data) <= BRIEF_BYTES_MAX and data.startswith(b"{"):
                resource, data = read_resource(data)
            else:  # other connections must not wait for it, nor for the definitions that XML needs
                whole = data
                resource, data = await self._thread.run(lambda: read_resource(whole))
        except UnreadableResource as error:
            return str(error)
        type_ = resource.get("resourceType")
        if not isinstance(type_, str) or type_ not in RESOURCE_TYPES:
            return "found no resource of FHIR R4, expected one: see `resourceType`"
        item = Item(resource, data, mark, may_be_there)
        try:
            return await self._deliver(type_, item)
        except NoResponse as lost:
            if not lost.was_kept:
                raise
            await asyncio.sleep(SETTLE_S)
            return await self._deliver(type_, item._replace(may_be_there=True))

    async def _deliver(self, type_: str, item: Item) -> str | None:
        if type_ == "Bundle" and item.resource.get("type") in ("transaction", "batch"):
            if needs_completion(item.resource):
                return await self._send_updates(item)
            return await self._send_bundle(item)
        if self._replaces:
            return await self._replace(type_, item)
        return await self._create(type_, item)

    # A new resource

    async def _create(self, type_: str, item: Item) -> str | None:
        resource, data = item.resource, item.data
        query = business_query(resource)
        if query is None:
            resource, query = marked(resource, item.mark)
            data = write_json(resource)
        if item.may_be_there:
            found = await self._found(type_, query)
            if found:
                return _difference(type_, resource, found)
        answer = await self._write("POST", type_, resource, data, {"If-None-Exist": query})
        if answer.status == 412:
            return f"the server has several resources of type {type_} with the identifier of this one"
        refusal = self._refusal(answer)
        if refusal is None and answer.status == 200:  # one was there already
            found = await self._found(type_, query)
            return _difference(type_, resource, found) if found else None
        return refusal

    async def _found(self, type_: str, query: str) -> list[Resource]:
        """Those that really have the identifier."""
        return [dict(one) async for one in self._client.search(f"{type_}?{query}") if is_found_by(one, query)]

    # One that may be there

    async def _replace(self, type_: str, item: Item) -> str | None:
        resource, id_, query = item.resource, item.resource.get("id"), business_query(item.resource)
        if not isinstance(id_, str) and query is None:
            if not item.may_be_there:
                return await self._create(type_, item)
            resource, query = marked(resource, item.mark)
        if isinstance(id_, str) and not ID.fullmatch(id_):
            return f"found another id, expected 1 to 64 letters, digits, dots and hyphens: see `{type_}.id`"
        expected = version_of(resource)
        for _ in range(ROUNDS_MAX):
            if isinstance(id_, str):
                there = await RemoteState(self._client, self._clock).read(type_, id_)
            else:
                found = await self._found(type_, query or "")
                if len(found) > 1:
                    return f"the server has several resources of type {type_} with the identifier of this one"
                there = found[0] if found else None
            if there is None and not isinstance(id_, str):
                return await self._create(type_, item)
            if there is not None and is_same(resource, there):
                return None
            version = "" if there is None else version_of(there)
            if expected and there is not None and expected != version and not self._overwrites:
                if item.may_be_there and is_kept_by(resource, there):
                    return None  # it is ours, with what the server added
                return "the resource has been changed on the server since, and `conflict` is refuse"
            there_id = id_ if there is None else there.get("id")
            whole = resource if resource.get("id") == there_id else {**resource, "id": there_id}
            data = item.data if whole is item.resource else write_json(whole)
            conditions = {"If-Match": f'W/"{version}"'} if version else {}
            answer = await self._write("PUT", f"{type_}/{there_id}", whole, data, conditions)
            if answer.status not in CONFLICTS:
                return self._refusal(answer)
            if not self._overwrites:
                return "somebody else changed the resource at the same time, and `conflict` is refuse"
        raise LinkError("the server has a newer version each time: somebody else changes the same resource")

    # Several at once

    async def _write(
        self, method: str, path: str, resource: Resource, data: bytes, conditions: dict[str, str]
    ) -> HttpResponse:
        """A write; one that refers to others by their identifiers goes as a transaction."""
        if not has_conditional_references(resource):
            return await self._client.ask(method, path, conditions, data)
        names = {"If-None-Exist": "ifNoneExist", "If-Match": "ifMatch"}
        request = {"method": method, "url": path, **{names[key]: one for key, one in conditions.items()}}
        entry = {"fullUrl": f"urn:uuid:{uuid.uuid4()}", "resource": resource, "request": request}
        bundle = write_json({"resourceType": "Bundle", "type": "transaction", "entry": [entry]})
        answer = await self._client.ask("POST", "", {}, bundle)
        statuses = [status for status, _ in _entries(answer)] if answer.status == 200 else []
        return (
            HttpResponse(status=statuses[0], headers=answer.headers, body=answer.body) if statuses else answer
        )

    async def _send_updates(self, item: Item) -> str | None:
        """Complete a transaction from the server's state and send it; start again after a conflict."""
        previous: bytes | None = None
        refusal: str | None = None
        for _ in range(ROUNDS_MAX):
            server = RemoteState(self._client, self._clock, self._recent, rereads=previous is not None)
            try:
                bundle, created, labels = await complete(
                    item.resource, server, now_s=self._clock.wall_ns() / 1e9
                )
            except UpdateRefused as error:
                return str(error)
            data = write_json(bundle)
            if data == previous:  # the server shows no change that explains the conflict
                reason = (
                    refusal or "the server matches a condition to a resource that its search does not return"
                )
                if not await has_ambiguous_condition(bundle["entry"], server):
                    self._conflicts.retry_or_expire(item.mark, reason)
                return reason
            previous, self.refused_with = data, b""
            statuses: list[int] = []
            refusal = await self._send_bundle(item._replace(resource=bundle, data=data), statuses)
            is_conflict = not CONFLICTS.isdisjoint(statuses)
            was_created_by_other = len(statuses) == len(bundle["entry"]) and any(
                statuses[number] == 200 for number in created
            )
            if not (is_conflict if refusal else was_created_by_other):
                return refusal or await remove_labels(labels, self._client, self._clock)
        raise LinkError("the server has a newer version each time: somebody else changes the same resource")

    async def _send_bundle(self, item: Item, statuses: list[int] | None = None) -> str | None:
        """Send a Bundle. Creates get a condition, so that a lost response does not lead to a duplicate.

        `statuses` receives the status of each entry, or that of the request if it was refused. With it,
        the written resources are remembered for later updates.
        """
        entries, studies = [], dict[int, Resource]()
        made: dict[int, tuple[Resource, str]] = {}  # what has a condition of ours
        listed = item.resource.get("entry")
        for number, entry in enumerate(listed if isinstance(listed, list) else ()):
            request = entry.get("request") if isinstance(entry, dict) else None
            resource = entry.get("resource") if isinstance(entry, dict) else None
            if isinstance(request, dict) and isinstance(resource, dict) and request.get("method") == "POST":
                if not request.get("ifNoneExist") and request.get("url") == resource.get("resourceType"):
                    resource, query = marked(resource, uuid.uuid5(item.mark, str(number)))
                    entry = {**entry, "resource": resource, "request": {**request, "ifNoneExist": query}}
                    made[number] = resource, query
                elif has_objects(resource) and study_uid(resource):
                    studies[number] = resource = with_objects_of(resource, {})
                    entry = {**entry, "resource": resource}
            entries.append(entry)
        there = await self._there(item, made) if item.may_be_there else {}
        if there and item.resource["type"] == "transaction":  # all of it is there, or nothing
            number, found = next(iter(there.items()))
            resource, _ = made[number]
            return _difference(str(resource["resourceType"]), resource, found)
        if there:
            rest = [entry for number, entry in enumerate(entries) if number not in there]
            bundle = {**item.resource, "entry": rest}
            left = item._replace(resource=bundle, data=write_json(bundle), may_be_there=False)
            return await self._send_bundle(left) if rest else None
        data = write_json({**item.resource, "entry": entries}) if made or studies else item.data
        answer = await self._client.ask("POST", "", {}, data)
        refusal = self._refusal(answer)
        answers = _entries(answer)
        if statuses is not None:
            statuses += [answer.status] if refusal else [status for status, _ in answers]
            if refusal is None:
                self._recent.record_transaction(entries, answer.body)
        if refusal is not None:
            return refusal
        refused = [
            reason
            for status, outcome in answers
            if (reason := self._refusal(HttpResponse(status=status, body=outcome)))
        ]
        if refused:
            return f"{len(refused)} of {len(entries)} entries: {refused[0]}"
        for number, study in studies.items():
            is_new = len(answers) == len(entries) and answers[number][0] == 201
            if not is_new and (
                refusal := await self._add_objects(study, subject_at_server(study, entries, answer.body))
            ):
                return refusal
        return None

    async def _there(self, item: Item, made: dict[int, tuple[Resource, str]]) -> dict[int, list[Resource]]:
        """What the server has of the resources that a Bundle creates. Of a transaction one tells of all."""
        there: dict[int, list[Resource]] = {}
        for number, (resource, query) in made.items():
            if found := await self._found(str(resource["resourceType"]), query):
                there[number] = found
            if item.resource["type"] == "transaction":
                break
        return there

    async def _add_objects(self, study: Resource, subject: str) -> str | None:
        """To a study that was there already: it gets the series and instances that it lacks."""
        query = token_query("identifier", UIDS, study_uid(study))
        for _ in range(ROUNDS_MAX):
            found = await self._found(TYPE, query)
            if len(found) > 1:
                return f"the server has several resources of type {TYPE} with the identifier of this one"
            if not found:
                raise LinkError("the server has the study of an object, and a search does not find it")
            there = found[0]
            if is_of_other_patient(there, subject):
                return OTHER_PATIENT
            if not lacks_objects_of(there, study):
                return None
            data = await self._thread.run(partial(_grown, there, study))
            version = version_of(there)
            conditions = {"If-Match": f'W/"{version}"'} if version else {}
            answer = await self._client.ask("PUT", f"{TYPE}/{there.get('id')}", conditions, data)
            if answer.status not in CONFLICTS:
                return self._refusal(answer)
        raise LinkError("the server has a newer version of the study each time: somebody else changes it")

    def _refusal(self, answer: HttpResponse) -> str | None:
        refusal = refusal_in(answer, now_s=self._clock.wall_ns() / 1e9)
        if refusal is not None:
            self.refused_with = answer.body
        return refusal


def _grown(there: Resource, study: Resource) -> bytes:
    return write_json(with_objects_of(there, study))


def read_resource(data: bytes) -> tuple[Resource, bytes]:
    """A resource, and how it is sent. Raises `UnreadableResource`."""
    if not data.startswith(b"{"):
        data = _as_json(data)
    return read_json(data), data


def _as_json(data: bytes) -> bytes:
    """A resource in XML as JSON, which every server of R4 reads. Anything else stays as it is."""
    from drivers.fhir.definitions.definitions import standard_definitions
    from drivers.fhir.validation.files import is_xml
    from drivers.fhir.xml.reading import read_xml

    if not is_xml(data):
        return data
    return write_json(read_xml(data, standard_definitions()).resource)


def _difference(type_: str, resource: Resource, found: list[Resource]) -> str | None:
    """None: what is there says the same."""
    if any(is_kept_by(resource, one) for one in found):
        return None
    return (
        f"the server has another {type_} with the same identifier, which says something else: "
        "`write: update` replaces it"
    )


def _entries(answer: HttpResponse) -> list[tuple[int, bytes]]:
    """(status, OperationOutcome) of each entry of a response to a bundle."""
    try:
        bundle = read_json(answer.body)
    except UnreadableResource:
        return []
    found: list[tuple[int, bytes]] = []
    listed = bundle.get("entry")
    for entry in listed if isinstance(listed, list) else ():
        response: Any = entry.get("response") if isinstance(entry, dict) else None
        status = str(response.get("status", "")) if isinstance(response, dict) else ""
        if status[:3].isascii() and status[:3].isdigit():
            said = response.get("outcome")
            found.append((int(status[:3]), write_json(said) if isinstance(said, dict) else b""))
    return found
