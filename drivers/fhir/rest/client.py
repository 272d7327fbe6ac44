"""Client for a FHIR server (FHIR R4, "RESTful API") that sends one request at a time."""

from __future__ import annotations

import ssl
from collections.abc import AsyncGenerator, Iterator, Mapping
from typing import Any, Final
from urllib.parse import quote, urlsplit

from drivers.fhir.definitions.resource import Resource, UnreadableResourceError, read_json
from drivers.fhir.rest.address import read_address
from drivers.fhir.rest.resources import list_or_empty
from drivers.fhir.rest.responses import rejection_reason
from drivers.fhir.rest.tokens import TokenSource
from drivers.fhir.updates.server_state import RequestDeniedError
from gateway.aio.http.client_session import HttpResponse
from gateway.aio.tls import TlsFiles
from gateway.config.keys.proxy import HttpProxy
from gateway.config.keys.web_address import WebAddress
from gateway.config.keys.web_client import WebClientKeys
from gateway.core.clock import Clock
from gateway.core.errors import LinkError, RemoteProtocolError
from gateway.kit.http.web_client import WebClient
from gateway.kit.one_shot import CONNECT_S, load_client_context

JSON: Final = "application/fhir+json"
# Limit (FHIR): One response of a FHIR server.
# Beyond: The connection is closed. The document stays queued and is retried.
RESPONSE_BYTES_MAX: Final = 64 << 20
REDIRECTS: Final = frozenset({301, 302, 303, 307, 308})
NO_CACHE: Final = {"Cache-Control": "no-cache"}  # some servers cache search results for a minute
# characters allowed in a URL; some servers fail to percent-encode the others
_URL_SAFE: Final = "%:/?#[]@!$&'()*+,;=|~"
PAGES_MAX: Final = 10_000  # per search


class _Certificates:
    """`WebCredentials` that are read for each connection, so that renewed certificates apply."""

    def __init__(self, files: TlsFiles) -> None:
        self.secrets: Final[dict[str, str]] = {}
        self._files: Final = files

    @property
    def tls(self) -> ssl.SSLContext:
        return load_client_context(self._files)


class FhirClient:
    """Client for one FHIR server. Its requests raise `LinkError`, `RemoteProtocolError` or TimeoutError."""

    def __init__(
        self,
        base: WebAddress,
        *,
        tls: TlsFiles,
        tokens: TokenSource | None = None,
        proxy: HttpProxy | None = None,
        timeout_s: float,
        clock: Clock,
    ) -> None:
        """Create a client. Several clients may share `tokens`."""
        self.base: Final = base
        self._clock: Final = clock
        self._http: Final = WebClient(
            WebClientKeys.model_construct(url=f"{base.scheme}://{base.authority}", proxy=proxy),
            _Certificates(tls),
            clock=clock,
            timeout_s=timeout_s,
            connect_timeout_s=CONNECT_S,
            body_bytes_max=RESPONSE_BYTES_MAX,
            tokens=tokens,
            repeatable={"GET"},  # the server may have executed a write whose response was lost
            is_device=True,
        )

    async def request(
        self, method: str, path: str, headers: Mapping[str, str] | None = None, body: bytes = b""
    ) -> HttpResponse:
        """Send a request.

        `path` is relative to the base URL, such as `Patient/1`, and empty for the base itself.

        If the server rejects the token, a new one is fetched and the request is retried once. Redirects are
        not followed, because their target must not receive the token or patient data.
        """
        fields = {"Accept": JSON, **(headers or {})}
        if body:
            fields.setdefault("Content-Type", f"{JSON}; charset=utf-8")
        separator = "" if path.startswith("?") or not path else "/"
        response = await self._http.request(method, f"{self.base.path}{separator}{path}" or "/", fields, body)
        if response.status in REDIRECTS:
            target = _sanitise_redirect(response.headers.get("location", ""), path)
            raise LinkError(f"{self.base} redirects to {target}: set `url` to the correct address")
        return response

    async def search(self, query: str) -> AsyncGenerator[Mapping[str, Any], None]:
        """Yield the resources from all result pages of a search such as `Patient?name=x`."""
        path, type_ = query, query.partition("?")[0].partition("/")[0]
        seen: set[str] = set()
        while path not in seen and len(seen) < PAGES_MAX:
            seen.add(path)
            bundle = self._page(await self.request("GET", path, NO_CACHE), type_)
            for resource in resources_in_page(bundle):
                yield resource
            links = [link for link in list_or_empty(bundle.get("link")) if isinstance(link, dict)]
            following = [link.get("url") for link in links if link.get("relation") == "next"]
            if not following:
                return
            path = self._next_page_path(str(following[0]))

    def close(self) -> None:
        """Close the connection."""
        self._http.close()

    # Helpers

    def _page(self, response: HttpResponse, type_: str) -> Resource:
        """Parse one page of search results. Raises `LinkError` or `RemoteProtocolError`."""
        rejection = rejection_reason(response, now_s=self._clock.wall_ns() / 1e9)
        if rejection is not None:
            raise RequestDeniedError(f"{self.base}: search for {type_} rejected: {rejection}")
        try:
            bundle = read_json(response.body)
        except UnreadableResourceError as error:
            raise RemoteProtocolError(
                f"{self.base} returned an unreadable search response: {error}"
            ) from None
        if bundle.get("resourceType") != "Bundle":
            raise RemoteProtocolError(f"{self.base} returned a search response that is not a Bundle")
        return bundle

    def _next_page_path(self, url: str) -> str:
        """Return the relative path of the next page.

        It must be on the same server, because the token is sent there.
        """
        try:
            parts = urlsplit(quote(url, safe=_URL_SAFE))
        except ValueError:
            raise RemoteProtocolError(f"{self.base} returned an invalid URL for the next page") from None
        query = f"?{parts.query}" if parts.query else ""
        if parts.netloc:
            try:
                origin = read_address(f"{parts.scheme}://{parts.netloc}")
            except ValueError:
                raise RemoteProtocolError(f"{self.base} returned an invalid URL for the next page") from None
            if (origin.scheme, origin.host) != (self.base.scheme, self.base.host):
                raise RemoteProtocolError(f"{self.base} returned a next page on another server: {origin}")
            if parts.path != self.base.path and not parts.path.startswith(f"{self.base.path}/"):
                raise RemoteProtocolError(f"{self.base} returned a next page outside its base URL")
            return f"{parts.path[len(self.base.path) :].lstrip('/')}{query}"
        return f"{parts.path.removeprefix(self.base.path).lstrip('/')}{query}"


def resources_in_page(bundle: Resource) -> Iterator[Resource]:
    """Yield the resources of one page of search results."""
    for entry in list_or_empty(bundle.get("entry")):
        resource = entry.get("resource") if isinstance(entry, dict) else None
        if isinstance(resource, dict) and _mode(entry) != "outcome":
            yield resource


def _mode(entry: Mapping[str, Any]) -> object:
    search = entry.get("search")
    return search.get("mode") if isinstance(search, dict) else None


def _sanitise_redirect(location: str, path: str) -> str:
    """Return the base URL of a redirect target.

    The query and the requested path may be patient data and are removed.
    """
    try:
        parts = urlsplit(location)
    except ValueError:
        return "an invalid URL"
    base = parts.path.rstrip("/").removesuffix(path.partition("?")[0]).rstrip("/")
    return f"{parts.scheme}://{parts.netloc}{base}" if parts.netloc else "another location"
