"""What callers of the FHIR server ask, and what they get: reading, searching, creating, updating."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, TypeAlias
from urllib.parse import SplitResult, parse_qsl, unquote, urlsplit

import msgspec

from drivers.fhir.config import FhirSource
from drivers.fhir.definitions.resource import ID, Resource, UnreadableResource, read_json, write_json
from drivers.fhir.rest.jwt import TokenRefused
from drivers.fhir.rest.outcomes import outcome, outcome_of
from drivers.fhir.server import answers
from drivers.fhir.server.access import CREATE, READ, SEARCH, UPDATE, AccessControl, Client
from drivers.fhir.server.answers import BASE, Refused
from drivers.fhir.server.audit_events import AuditPage, audit_page
from drivers.fhir.server.capabilities import AUDIT, capability_statement
from drivers.fhir.server.formats import XML, read_body, wanted_format
from drivers.fhir.server.http_session import Request, Response
from drivers.fhir.server.queries import WrongQuery, read_query
from drivers.fhir.server.search_parameters import PARAMETERS
from drivers.fhir.server.store import ResourceStore, StoredResource, content_of
from drivers.fhir.server.writes import ResourceWrites
from gateway.aio.patient_thread import PatientThread
from gateway.core.clock import Clock
from gateway.core.document_transport import AccessAudit, DocumentIntake
from gateway.core.errors import GatewayError, LinkError, StorageError, StorageFull
from gateway.core.poison import PoisonInput, isolated
from gateway.core.validation import Finding

_log = logging.getLogger("gateway.documents")

Judge: TypeAlias = Callable[[Resource, bytes], Sequence[Finding]]
"""(resource, the bytes in which it came) → what is wrong with it."""

RETRY: Final = ("Retry-After", "5")
_VERSION: Final = re.compile(r'(?:W/)?"(\d{1,18})"')
_AUDITED_MAX: Final = 1000  # resources that one line of the audit names


class KnownRequest(NamedTuple):
    """A request whose caller is known."""

    request: Request
    base: str
    client: Client
    by: str  # `emr at 10.0.3.7`, for the audit
    query: str


class FhirRequests:
    """For the event loop. Answers each request, whatever it is."""

    def __init__(
        self,
        model: FhirSource,
        *,
        store: ResourceStore,
        thread: PatientThread,
        writes: ResourceWrites,
        access: AccessControl,
        intake: DocumentIntake,
        clock: Clock,
        read_audit: Callable[[str], AuditPage],
        judge: Judge,
    ) -> None:
        """`thread`: on which the store is used. `read_audit(query)` and `judge` block."""
        self.trouble = ""  # why nothing can be read or stored
        self._last_poison = ""  # the reason that was logged last
        self._model: Final = model
        self._store: Final = store
        self._thread: Final = thread
        self._access: Final = access
        self._intake: Final = intake
        self._clock: Final = clock
        self._writes: Final = writes
        self._since_ns: Final = clock.wall_ns()
        self._read_audit: Final = read_audit
        self._judge: Final = judge  # takes some milliseconds, the first time longer

    async def answer(self, request: Request, host: str, bound: tuple[str, int]) -> Response:
        """`host`: of the caller; `bound`: where the server listens."""
        try:
            parts = urlsplit(request.target)
            asked = dict(parse_qsl(parts.query, max_num_fields=100)).get("_format") if parts.query else None
        except ValueError:
            return answers.refusal(Refused(400, "found no address that can be read, or too many parameters"))
        format_ = wanted_format(request, asked)
        response = await self._in_json(request, host, bound, parts, is_format_known=format_ is not None)
        if format_ == XML and response.body:
            return await self._thread.run(lambda: answers.as_xml(response))
        return response

    async def _in_json(
        self,
        request: Request,
        host: str,
        bound: tuple[str, int],
        parts: SplitResult,
        *,
        is_format_known: bool,
    ) -> Response:
        try:
            if request.fault:
                raise Refused(request.fault, request.fault_text)
            if not is_format_known:
                raise Refused(406, "expected application/fhir+json or application/fhir+xml")
            path, base = parts.path.strip("/").split("/"), answers.base_of(request, bound)
            if path[0] != BASE:
                raise Refused(404, f"expected an address below {base}")
            if path[1:] == ["metadata"] and request.method in {"GET", "HEAD"}:
                writable = self._model.write
                statement = capability_statement(base, writable=writable, since_ns=self._since_ns)
                return answers.content(write_json(statement))
            client = await self._client(request)
            by = f"{client.name} at {host}"
            with isolated(Refused, StorageError):
                response = await self._answer(KnownRequest(request, base, client, by, parts.query), path[1:])
            self.trouble = ""
            return response
        except Refused as refused:
            return answers.refusal(refused)
        except PoisonInput as error:
            return self._refuse_poison(request, parts, host, str(error))
        except StorageError as error:
            self.trouble = str(error)  # it has places on this machine, which are no concern of callers
            why = (
                "the disk is full" if isinstance(error, StorageFull) else "the status of the gateway says why"
            )
            return answers.refusal(Refused(503, f"nothing can be read or stored now: {why}", headers=[RETRY]))

    def _refuse_poison(self, request: Request, parts: SplitResult, host: str, reason: str) -> Response:
        """Answer a request whose processing raised. For a write, 422 tells the client not to retry it."""
        if reason != self._last_poison:
            self._last_poison = reason
            _log.error("a request to the FHIR server was refused", extra={"peer": host, "reason": reason})
        is_write = request.method in {"POST", "PUT"} and not parts.path.rstrip("/").endswith("/_search")
        return answers.refusal(Refused(422 if is_write else 500, reason))

    async def check_token(self, request: Request) -> Response | None:
        """Return the refusal of a request without a valid token, or None. The body is not needed."""
        try:
            await self._client(request)
        except Refused as refused:
            return answers.refusal(refused)
        return None

    async def _client(self, request: Request) -> Client:
        try:
            return await self._access.client(request.headers.get("authorization", ""))
        except TokenRefused as error:
            challenge = ("WWW-Authenticate", 'Bearer realm="fhir", error="invalid_token"')
            raise Refused(
                401, f"expected a token (Authorization: Bearer): {error}", headers=[challenge]
            ) from None
        except LinkError:
            raise Refused(503, "tokens cannot be checked now", headers=[RETRY]) from None

    async def _answer(self, asked: KnownRequest, path: list[str]) -> Response:
        method, type_ = asked.request.method, unquote(path[0]) if path else ""
        if type_ == AUDIT and len(path) == 1 and method == "GET":
            return await self._audit_events(asked)
        if not type_:
            why = "transactions, and searches through all types, are not supported"
            raise Refused(405, f"{why}: see {asked.base}/metadata")
        if type_ not in PARAMETERS:
            known = ", ".join([*PARAMETERS, AUDIT])
            raise Refused(404, f"found no such type of resource here, expected one of: {known}")
        match method, path[1:]:
            case "GET" | "HEAD", []:
                return await self._search(asked, type_, asked.query)
            case "POST", ["_search"]:
                form = asked.request.body.decode("utf-8", errors="replace")
                return await self._search(asked, type_, "&".join(filter(None, (asked.query, form))))
            case "GET" | "HEAD", [id_] if id_[:1] not in {"_", "$"}:  # _history and operations
                return await self._read(asked, type_, unquote(id_), "")
            case "GET" | "HEAD", [id_, "_history", version]:
                return await self._read(asked, type_, unquote(id_), version)
            case "POST", []:
                return await self._create(asked, type_)
            case "PUT", [id_]:
                return await self._update(asked, type_, unquote(id_))
        raise Refused(405, f"{method} is not supported there: see {asked.base}/metadata")

    # Reading

    async def _read(self, asked: KnownRequest, type_: str, id_: str, version: str) -> Response:
        self._check_scope(asked, READ, type_)
        held = await self._thread.run(lambda: self._store.get(type_, id_))
        await self._write_down(asked, READ, [f"{type_}/{id_}" if ID.fullmatch(id_) else type_])
        if held is None or (version and version != str(held.version)):
            raise Refused(404, "there is no such resource, or not in this version")
        seen = asked.request.headers.get("if-none-match", "")
        if f'"{held.version}"' in seen:
            return Response(status=304, headers=answers.version_fields(held))
        return answers.resource(held)

    async def _search(self, asked: KnownRequest, type_: str, text: str) -> Response:
        self._check_scope(asked, SEARCH, type_)
        is_lenient = "handling=lenient" in asked.request.headers.get("prefer", "")
        try:
            query = await self._thread.run(lambda: read_query(type_, text, is_lenient=is_lenient))
        except WrongQuery as error:
            raise Refused(400, str(error), place=f"http.{error.place}" if error.place else "") from None
        for one in query.types:
            self._check_scope(asked, SEARCH, one)
        page = await self._thread.run(lambda: self._store.search(query))
        await self._write_down(asked, SEARCH, [one.name for one in page.resources], query.names or ("_type",))
        return answers.content(answers.search_set(page, query, asked.base))

    async def _audit_events(self, asked: KnownRequest) -> Response:
        self._check_scope(asked, SEARCH, AUDIT)
        try:
            found = await self._thread.run(lambda: self._read_audit(asked.query))
        except ValueError as error:
            raise Refused(400, str(error)) from None
        except GatewayError as error:
            raise StorageError(str(error)) from error
        await self._write_down(asked, SEARCH, [AUDIT])
        return answers.content(audit_page(found, asked.base))

    # Writing

    async def _create(self, asked: KnownRequest, type_: str) -> Response:
        resource = await self._taken(asked, CREATE, type_)
        condition = asked.request.headers.get("if-none-exist", "")
        async with self._writes.turn():
            if condition:
                found = await self._matching(asked, type_, condition)
                if len(found) > 1:
                    raise Refused(412, "several resources match If-None-Exist")
                if found:
                    await self._repeat(asked, resource, found[0])
                    headers = [_location(asked, found[0])]
                    if not asked.client.may(READ, type_):
                        return Response(status=200, headers=[*answers.version_fields(found[0]), *headers])
                    await self._write_down(asked, READ, [found[0].name])
                    return answers.resource(found[0], headers=headers)
            try:
                held, is_new, told = await self._writes.create(resource, by=asked.by)
            except ValueError as error:
                raise Refused(422, str(error)) from None
        if not is_new:
            await self._write_down(asked, READ, [held.name])
        return msgspec.structs.replace(self._written(asked, held, 201), told=told)

    async def _repeat(self, asked: KnownRequest, resource: Resource, held: StoredResource) -> None:
        try:
            await self._writes.repeat(resource, held, by=asked.by)
        except ValueError as error:
            raise Refused(422, str(error)) from None

    async def _matching(self, asked: KnownRequest, type_: str, condition: str) -> tuple[StoredResource, ...]:
        try:
            query = read_query(type_, condition.removeprefix(f"{type_}?"), is_lenient=False)
        except WrongQuery as error:
            raise Refused(400, f"If-None-Exist: {error}") from None
        if not query.conditions:
            raise Refused(400, "If-None-Exist: expected a search, such as identifier=system|value")
        for one in query.types[1:]:
            self._check_scope(asked, SEARCH, one)
        return (await self._thread.run(lambda: self._store.search(query))).resources

    async def _update(self, asked: KnownRequest, type_: str, id_: str) -> Response:
        resource = await self._taken(asked, UPDATE, type_)
        if not ID.fullmatch(id_) or resource.get("id") != id_:
            raise Refused(
                400, "found another id in the resource, expected that of the address", place=f"{type_}.id"
            )
        condition = asked.request.headers.get("if-match", "")
        async with self._writes.turn():
            there = await self._thread.run(lambda: self._store.get(type_, id_))
            if there is not None and await self._thread.run(lambda: _has_content(there, resource)):
                # Also where it was done already, and the answer lost (RFC 9110, 13.1.1)
                await self._repeat(asked, resource, there)
                await self._write_down(asked, READ, [there.name])
                return self._written(asked, there, 200)
            if condition:
                version = _VERSION.fullmatch(condition.strip())
                if version is None or there is None or int(version[1]) != there.version:
                    raise Refused(412, "the resource has another version now: read it again")
            try:
                held = await self._writes.write(resource, by=asked.by)
            except ValueError as error:
                raise Refused(422, str(error)) from None
        return self._written(asked, held, 201 if there is None else 200)

    async def _taken(self, asked: KnownRequest, did: str, type_: str) -> Resource:
        """What came, if it may be written and is right."""
        if type_ not in self._model.write:
            raise Refused(405, f"{type_} can only be read here")
        self._check_scope(asked, did, type_)
        try:
            resource, findings = await self._thread.run(lambda: self._read_and_judge(asked.request))
        except UnreadableResource as error:
            status = 415 if "Content-Type" in error.found else 400
            raise Refused(status, str(error), place=error.place) from None
        if resource.get("resourceType") != type_:
            raise Refused(400, f"found another type of resource, expected {type_}", place="resourceType")
        if any(not one.is_warning for one in findings):
            raise Refused(422, "", details=outcome_of(findings))
        return resource

    def _read_and_judge(self, request: Request) -> tuple[Resource, Sequence[Finding]]:
        """On the thread: what came, and what is wrong with it."""
        resource = read_body(request)
        return resource, self._judge(resource, request.body)

    def _written(self, asked: KnownRequest, held: StoredResource, status: int) -> Response:
        headers = [_location(asked, held)]
        preferred = asked.request.headers.get("prefer", "")
        if "return=minimal" in preferred:
            return Response(status=status, headers=[*answers.version_fields(held), *headers])
        if "return=OperationOutcome" in preferred:
            said = write_json(outcome("informational", "it is on disk", severity="information"))
            return answers.content(said, status=status, headers=headers)
        return answers.resource(held, status=status, headers=headers)

    # What each of them needs

    def _check_scope(self, asked: KnownRequest, did: str, type_: str) -> None:
        if not asked.client.may(did, type_):
            scope = f"system/{type_}.{'read' if did in {READ, SEARCH} else 'write'}"
            challenge = (
                "WWW-Authenticate",
                f'Bearer realm="fhir", error="insufficient_scope", scope="{scope}"',
            )
            raise Refused(403, f"expected a token with the scope {scope}", headers=[challenge])

    async def _write_down(
        self, asked: KnownRequest, did: str, resources: list[str], places: tuple[str, ...] = ()
    ) -> None:
        """Before anything of it leaves."""
        if isinstance(self._intake, AccessAudit):
            await self._intake.accessed(did, by=asked.by, resources=resources[:_AUDITED_MAX], places=places)


def _has_content(held: StoredResource, resource: Resource) -> bool:
    return content_of(read_json(held.content)) == content_of(resource)


def _location(asked: KnownRequest, held: StoredResource) -> tuple[str, str]:
    return "Location", f"{asked.base}/{held.name}/_history/{held.version}"
