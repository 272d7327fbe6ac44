"""The gateway as a client of a FHIR server (FHIR R4, "RESTful API"): one request after the other."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from typing import Any, Final
from urllib.parse import quote, urlsplit

from drivers.fhir.definitions.resource import Resource, UnreadableResource, read_json
from drivers.fhir.rest.address import WebAddress, read_address
from drivers.fhir.rest.answers import refusal_in
from drivers.fhir.rest.http_client import client_for
from drivers.fhir.rest.tokens import TokenSource
from gateway.aio.http.async_client import NoResponse
from gateway.aio.http.client_session import HttpResponse
from gateway.aio.tls import TlsFiles
from gateway.core.clock import Clock
from gateway.core.errors import LinkError, RemoteProtocolError

JSON: Final = "application/fhir+json"
# Limit (FHIR): One response of a FHIR server.
# Beyond: The connection is closed. The document stays queued and is retried.
ANSWER_BYTES_MAX: Final = 64 << 20
REDIRECTS: Final = frozenset({301, 302, 303, 307, 308})
FRESH: Final = {"Cache-Control": "no-cache"}  # some servers keep the results of searches for a minute
_ADDRESS: Final = "%:/?#[]@!$&'()*+,;=|~"  # what may stand in one; servers forget to write the rest so
PAGES_MAX: Final = 10_000  # of one search


class FhirClient:
    """Of one server. Everything raises `LinkError`, `RemoteProtocolError` and TimeoutError."""

    def __init__(
        self,
        base: WebAddress,
        *,
        tls: TlsFiles,
        tokens: TokenSource | None = None,
        timeout_s: float,
        clock: Clock,
    ) -> None:
        """`tokens`: may be shared by several clients."""
        self.base: Final = base
        self._tokens: Final = tokens
        self._timeout_s: Final = timeout_s
        self._clock: Final = clock
        self._http: Final = client_for(base, tls=tls, clock=clock, body_bytes_max=ANSWER_BYTES_MAX)

    async def ask(
        self, method: str, path: str, headers: Mapping[str, str] | None = None, body: bytes = b""
    ) -> HttpResponse:
        """`path`: behind the base, such as `Patient/1`; empty for the base itself.

        A token that the server does not take any more is fetched anew, once. A redirect is refused: whoever
        is behind it must not get the token and the patient's data.
        """
        answer = await self._ask(method, path, headers or {}, body)
        if answer.status == 401 and self._tokens is not None:
            self._tokens.forget()
            answer = await self._ask(method, path, headers or {}, body)
        if answer.status in REDIRECTS:
            where = _shown_place(answer.headers.get("location", ""), path)
            raise LinkError(f"{self.base} sends us on to {where}: write the right address into `url`")
        return answer

    async def search(self, query: str) -> AsyncIterator[Mapping[str, Any]]:
        """The resources that match `Patient?name=x`, of all pages."""
        path = query
        seen: set[str] = set()
        while path not in seen and len(seen) < PAGES_MAX:
            seen.add(path)
            bundle = self._page(await self.ask("GET", path, FRESH))
            for entry in _listed(bundle.get("entry")):
                resource = entry.get("resource") if isinstance(entry, dict) else None
                if isinstance(resource, dict) and _mode(entry) != "outcome":
                    yield resource
            links = [one for one in _listed(bundle.get("link")) if isinstance(one, dict)]
            following = [one.get("url") for one in links if one.get("relation") == "next"]
            if not following:
                return
            path = self._path_of(str(following[0]))

    def close(self) -> None:
        """End the connection."""
        self._http.close()

    # Parts

    def _page(self, answer: HttpResponse) -> Resource:
        """Of a search. Raises `LinkError` and `RemoteProtocolError`."""
        refusal = refusal_in(answer, now_s=self._clock.wall_ns() / 1e9)
        if refusal is not None:
            raise LinkError(f"{self.base}: a search was refused: {refusal}")
        try:
            bundle = read_json(answer.body)
        except UnreadableResource as error:
            raise RemoteProtocolError(f"{self.base} answers a search with no resource: {error}") from None
        if bundle.get("resourceType") != "Bundle":
            raise RemoteProtocolError(f"{self.base} answers a search with something else than a Bundle")
        return bundle

    async def _ask(self, method: str, path: str, headers: Mapping[str, str], body: bytes) -> HttpResponse:
        fields = {"Host": self.base.authority, "Accept": JSON, "User-Agent": "edge-gateway", **headers}
        if body:
            fields.setdefault("Content-Type", f"{JSON}; charset=utf-8")
        if self._tokens is not None:
            fields["Authorization"] = f"Bearer {await self._tokens.token()}"
        separator = "" if path.startswith("?") or not path else "/"
        target = f"{self.base.path}{separator}{path}" or "/"
        try:
            return await self._http.request(method, target, fields.items(), body, timeout_s=self._timeout_s)
        except NoResponse as lost:
            if not lost.was_kept or method != "GET":
                raise
        await asyncio.sleep(0)  # it had closed a connection that was idle: nothing is wrong with it
        return await self._http.request(method, target, fields.items(), body, timeout_s=self._timeout_s)

    def _path_of(self, url: str) -> str:
        """Of the next page, which must be on the same server: the token goes there."""
        try:
            parts = urlsplit(quote(url, safe=_ADDRESS))
        except ValueError:
            raise RemoteProtocolError(f"{self.base} names a next page that is no address") from None
        query = f"?{parts.query}" if parts.query else ""
        if parts.netloc:
            try:
                origin = read_address(f"{parts.scheme}://{parts.netloc}")
            except ValueError:
                raise RemoteProtocolError(f"{self.base} names a next page that is no address") from None
            if (origin.scheme, origin.host) != (self.base.scheme, self.base.host):
                raise RemoteProtocolError(f"{self.base} names a next page on another server: {origin}")
            if parts.path != self.base.path and not parts.path.startswith(f"{self.base.path}/"):
                raise RemoteProtocolError(f"{self.base} names a next page that is not below its address")
            return f"{parts.path[len(self.base.path) :].lstrip('/')}{query}"
        return f"{parts.path.removeprefix(self.base.path).lstrip('/')}{query}"


def _listed(value: object) -> list[Any]:
    return value if isinstance(value, list) else []


def _mode(entry: Mapping[str, Any]) -> object:
    search = entry.get("search")
    return search.get("mode") if isinstance(search, dict) else None


def _shown_place(location: str, path: str) -> str:
    """The base of another server. Its query and the path that was asked for may be a patient's."""
    try:
        parts = urlsplit(location)
    except ValueError:
        return "a place that is no address"
    base = parts.path.rstrip("/").removesuffix(path.partition("?")[0]).rstrip("/")
    return f"{parts.scheme}://{parts.netloc}{base}" if parts.netloc else "another place"
