"""Request handling of the FHIR server: the read, search, create and update interactions."""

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
"""A validator that takes a resource and its original bytes, and returns the findings."""

RETRY: Final = ("Retry-After", "5")
_VERSION: Final = re.compile(r'(?:W/)?"(\d{1,18})"')
_AUDITED_MAX: Final = 1000  # resources listed in one audit record


class KnownRequest(NamedTuple):
    """A request from an authenticated client."""

    request: Request
    base: str
    client: Client
    by: str  # such as `emr at 10.0.3.7`, for the audit log
    query: str


class FhirRequests:
    """Handler that responds to every request, valid or not. Use it only on the event loop."""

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
        """Create a handler. `thread` runs all access to the store. `read_audit(query)` and `judge` block."""
        self.trouble = ""  # why the store is unavailable; empty if it works
        self._last_poison = ""  # the last reason that was logged
        self._model: Final = model
        self._store: Final = store
        self._thread: Final = thread
        self._access: Final = access
        self._intake: Final = intake
        self._clock: Final = clock
        self._writes: Final = writes
        self._since_ns: Final = clock.wall_ns()
        self._read_audit: Final = read_audit
        self._judge: Final = judge  # takes a few milliseconds, and longer on first use

    async def answer(self, request: Request, host: str, bound: tuple[str, int]) -> Response:
        """Handle a request. `host` is the client's address and `bound` is the server's listening address."""
        try:
            parts = urlsplit(request.target)
            requested_format = (
                dict(parse_qsl(parts.query, max_num_fields=100)).get("_format") if parts.query else None
            )
        except ValueError:
            return answers.refusal(Refused(400, "invalid URL, or too many parameters"))
        format_ = wanted_format(request, requested_format)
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
                raise Refused(404, f"expected a URL under {base}")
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
        except Refused as rejection:
            return answers.refusal(rejection)
        except PoisonInput as error:
            return self._refuse_poison(request, parts, host, str(error))
        except StorageError as error:
            self.trouble = str(error)  # it contains local paths, which clients must not see
            reason = (
                "the disk is full"
                if isinstance(error, StorageFull)
                else "see the gateway's status for details"
            )
            return answers.refusal(Refused(503, f"storage is unavailable: {reason}", headers=[RETRY]))

    def _refuse_poison(self, request: Request, parts: SplitResult, host: str, reason: str) -> Response:
        """Respond to a request whose processing raised an exception.

        For a write, 422 tells the client not to retry.
        """
        if reason != self._last_poison:
            self._last_poison = reason
            _log.error("a request to the FHIR server was rejected", extra={"peer": host, "reason": reason})
        is_write = request.method in {"POST", "PUT"} and not parts.path.rstrip("/").endswith("/_search")
        return answers.refusal(Refused(422 if is_write else 500, reason))

    async def check_token(self, request: Request) -> Response | None:
        """Return the rejection for a request without a valid token, or None. The body is not needed."""
        try:
            await self._client(request)
        except Refused as rejection:
            return answers.refusal(rejection)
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
            raise Refused(503, "tokens cannot be verified at the moment", headers=[RETRY]) from None

    async def _answer(self, call: KnownRequest, path: list[str]) -> Response:
        method, type_ = call.request.method, unquote(path[0]) if path else ""
        if type_ == AUDIT and len(path) == 1 and method == "GET":
            return await self._audit_events(call)
        if not type_:
            reason = "transactions and system-wide searches are not supported"
            raise Refused(405, f"{reason}: see {call.base}/metadata")
        if type_ not in PARAMETERS:
            supported = ", ".join([*PARAMETERS, AUDIT])
            raise Refused(404, f"found an unsupported resource type, expected one of: {supported}")
        match method, path[1:]:
            case "GET" | "HEAD", []:
                return await self._search(call, type_, call.query)
            case "POST", ["_search"]:
                form = call.request.body.decode("utf-8", errors="replace")
                return await self._search(call, type_, "&".join(filter(None, (call.query, form))))
            case "GET" | "HEAD", [id_] if id_[:1] not in {"_", "$"}:  # excludes _history and operations
                return await self._read(call, type_, unquote(id_), "")
            case "GET" | "HEAD", [id_, "_history", version]:
                return await self._read(call, type_, unquote(id_), version)
            case "POST", []:
                return await self._create(call, type_)
            case "PUT", [id_]:
                return await self._update(call, type_, unquote(id_))
        raise Refused(405, f"{method} is not supported for this URL: see {call.base}/metadata")

    # Reading

    async def _read(self, call: KnownRequest, type_: str, id_: str, version: str) -> Response:
        self._check_scope(call, READ, type_)
        stored = await self._thread.run(lambda: self._store.get(type_, id_))
        await self._write_down(call, READ, [f"{type_}/{id_}" if ID.fullmatch(id_) else type_])
        if stored is None or (version and version != str(stored.version)):
            raise Refused(404, "the resource, or this version of it, does not exist")
        seen = call.request.headers.get("if-none-match", "")
        if f'"{stored.version}"' in seen:
            return Response(status=304, headers=answers.version_fields(stored))
        return answers.resource(stored)

    async def _search(self, call: KnownRequest, type_: str, text: str) -> Response:
        self._check_scope(call, SEARCH, type_)
        is_lenient = "handling=lenient" in call.request.headers.get("prefer", "")
        try:
            query = await self._thread.run(lambda: read_query(type_, text, is_lenient=is_lenient))
        except WrongQuery as error:
            raise Refused(400, str(error), place=f"http.{error.place}" if error.place else "") from None
        for searched_type in query.types:
            self._check_scope(call, SEARCH, searched_type)
        page = await self._thread.run(lambda: self._store.search(query))
        await self._write_down(
            call, SEARCH, [stored.name for stored in page.resources], query.names or ("_type",)
        )
        return answers.content(answers.search_set(page, query, call.base))

    async def _audit_events(self, call: KnownRequest) -> Response:
        self._check_scope(call, SEARCH, AUDIT)
        try:
            page = await self._thread.run(lambda: self._read_audit(call.query))
        except ValueError as error:
            raise Refused(400, str(error)) from None
        except GatewayError as error:
            raise StorageError(str(error)) from error
        await self._write_down(call, SEARCH, [AUDIT])
        return answers.content(audit_page(page, call.base))

    # Writing

    async def _create(self, call: KnownRequest, type_: str) -> Response:
        resource = await self._taken(call, CREATE, type_)
        condition = call.request.headers.get("if-none-exist", "")
        async with self._writes.turn():
            if condition:
                matches = await self._matching(call, type_, condition)
                if len(matches) > 1:
                    raise Refused(412, "several resources match If-None-Exist")
                if matches:
                    await self._repeat(call, resource, matches[0])
                    headers = [_location(call, matches[0])]
                    if not call.client.may(READ, type_):
                        return Response(status=200, headers=[*answers.version_fields(matches[0]), *headers])
                    await self._write_down(call, READ, [matches[0].name])
                    return answers.resource(matches[0], headers=headers)
            try:
                stored, is_new, on_sent = await self._writes.create(resource, by=call.by)
            except ValueError as error:
                raise Refused(422, str(error)) from None
        if not is_new:
            await self._write_down(call, READ, [stored.name])
        return msgspec.structs.replace(self._written(call, stored, 201), told=on_sent)

    async def _repeat(self, call: KnownRequest, resource: Resource, stored: StoredResource) -> None:
        try:
            await self._writes.repeat(resource, stored, by=call.by)
        except ValueError as error:
            raise Refused(422, str(error)) from None

    async def _matching(self, call: KnownRequest, type_: str, condition: str) -> tuple[StoredResource, ...]:
        try:
            query = read_query(type_, condition.removeprefix(f"{type_}?"), is_lenient=False)
        except WrongQuery as error:
            raise Refused(400, f"If-None-Exist: {error}") from None
        if not query.conditions:
            raise Refused(400, "If-None-Exist: expected a search, such as identifier=system|value")
        for searched_type in query.types[1:]:
            self._check_scope(call, SEARCH, searched_type)
        return (await self._thread.run(lambda: self._store.search(query))).resources

    async def _update(self, call: KnownRequest, type_: str, id_: str) -> Response:
        resource = await self._taken(call, UPDATE, type_)
        if not ID.fullmatch(id_) or resource.get("id") != id_:
            raise Refused(
                400, "found a different id in the resource, expected the id in the URL", place=f"{type_}.id"
            )
        condition = call.request.headers.get("if-match", "")
        async with self._writes.turn():
            existing = await self._thread.run(lambda: self._store.get(type_, id_))
            if existing is not None and await self._thread.run(lambda: _has_content(existing, resource)):
                # This also covers an update that succeeded but whose response was lost (RFC 9110, 13.1.1)
                await self._repeat(call, resource, existing)
                await self._write_down(call, READ, [existing.name])
                return self._written(call, existing, 200)
            if condition:
                version = _VERSION.fullmatch(condition.strip())
                if version is None or existing is None or int(version[1]) != existing.version:
                    raise Refused(412, "the resource's version has changed: read it again")
            try:
                stored = await self._writes.write(resource, by=call.by)
            except ValueError as error:
                raise Refused(422, str(error)) from None
        return self._written(call, stored, 201 if existing is None else 200)

    async def _taken(self, call: KnownRequest, action: str, type_: str) -> Resource:
        """Check write access, then parse, validate and return the resource in the request."""
        if type_ not in self._model.write:
            raise Refused(405, f"{type_} is read-only on this server")
        self._check_scope(call, action, type_)
        try:
            resource, findings = await self._thread.run(lambda: self._read_and_judge(call.request))
        except UnreadableResource as error:
            status = 415 if "Content-Type" in error.found else 400
            raise Refused(status, str(error), place=error.place) from None
        if resource.get("resourceType") != type_:
            raise Refused(400, f"found a different resource type, expected {type_}", place="resourceType")
        if any(not finding.is_warning for finding in findings):
            raise Refused(422, "", details=outcome_of(findings))
        return resource

    def _read_and_judge(self, request: Request) -> tuple[Resource, Sequence[Finding]]:
        """Parse the request body and return the resource with its findings. Runs in the worker thread."""
        resource = read_body(request)
        return resource, self._judge(resource, request.body)

    def _written(self, call: KnownRequest, stored: StoredResource, status: int) -> Response:
        headers = [_location(call, stored)]
        preferred = call.request.headers.get("prefer", "")
        if "return=minimal" in preferred:
            return Response(status=status, headers=[*answers.version_fields(stored), *headers])
        if "return=OperationOutcome" in preferred:
            body = write_json(
                outcome("informational", "the resource is stored on disk", severity="information")
            )
            return answers.content(body, status=status, headers=headers)
        return answers.resource(stored, status=status, headers=headers)

    # Shared helpers

    def _check_scope(self, call: KnownRequest, action: str, type_: str) -> None:
        if not call.client.may(action, type_):
            scope = f"system/{type_}.{'read' if action in {READ, SEARCH} else 'write'}"
            challenge = (
                "WWW-Authenticate",
                f'Bearer realm="fhir", error="insufficient_scope", scope="{scope}"',
            )
            raise Refused(403, f"expected a token with the scope {scope}", headers=[challenge])

    async def _write_down(
        self, call: KnownRequest, action: str, resources: list[str], search_fields: tuple[str, ...] = ()
    ) -> None:
        """Record an access in the audit log. Call this before any of the data is sent."""
        if isinstance(self._intake, AccessAudit):
            await self._intake.accessed(
                action, by=call.by, resources=resources[:_AUDITED_MAX], places=search_fields
            )


def _has_content(stored: StoredResource, resource: Resource) -> bool:
    return content_of(read_json(stored.content)) == content_of(resource)


def _location(call: KnownRequest, stored: StoredResource) -> tuple[str, str]:
    return "Location", f"{call.base}/{stored.name}/_history/{stored.version}"
