"""An HTTP connection with the FHIR server's limits, as a `Session` for the listener. It does no I/O."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from http import HTTPStatus
from typing import Final

import msgspec

from gateway.aio.http.buffered_session import BufferedSession
from gateway.aio.http.server_session import RequestHead

# Limit (FHIR): Request line and header fields at the FHIR server.
# Beyond: Status 431.
HEADER_BYTES_MAX: Final = 32_768
# Limit (FHIR): Body of a request at the FHIR server.
# Beyond: Status 413.
BODY_BYTES_MAX: Final = 4 << 20
# Limit (FHIR): Body that the FHIR server reads before it checks the token.
# Beyond: Without a valid token the rest is discarded, and the status is 401.
UNCHECKED_BYTES_MAX: Final = 65_536
# Limit (FHIR): Time from the first to the last byte of a request at the FHIR server.
# Beyond: The connection is closed.
REQUEST_TIMEOUT_NS: Final = 30_000_000_000


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """An HTTP request. Header names are in lower case."""

    method: str
    target: str
    headers: Mapping[str, str]
    body: bytes = b""
    fault: int = 0  # error status if the request could not be read, otherwise 0
    is_partial: bool = False  # only the head, so that the token is checked before more of the body is read

    @property
    def error_text(self) -> str:
        """The explanation of `fault` for the client."""
        if self.fault == HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
            limit = f"{BODY_BYTES_MAX} bytes ({BODY_BYTES_MAX / (1 << 20):g} MiB)"
            return f"found a request body that is too long, expected at most {limit}"
        if self.fault == HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE:
            return f"found a request header that is too long, expected at most {HEADER_BYTES_MAX} bytes"
        return "found a malformed request, expected HTTP/1.1"


_UNREADABLE: Final = Request(method="", target="", headers={})


class Response(msgspec.Struct, frozen=True, kw_only=True):
    """An HTTP response."""

    status: int
    body: bytes = b""
    headers: Sequence[tuple[str, str]] = ()
    # called after the response was sent on a connection that was still open
    on_sent: Callable[[], None] | None = None


class ServerSession(BufferedSession[Request]):
    """A `Session` whose events are HTTP requests. The next one is delivered after the previous response."""

    def __init__(self, *, checks_token: bool = False) -> None:
        """With `checks_token`, a long request is announced by a partial one. See `Request.is_partial`."""
        super().__init__(header_bytes_max=HEADER_BYTES_MAX, timeout_ns=REQUEST_TIMEOUT_NS)
        self._checks_token: Final = checks_token
        self._is_unchecked = False
        self._request = _UNREADABLE

    @property
    def is_over(self) -> bool:
        """Whether the connection can carry no more requests or responses."""
        return self._http.is_over

    def reject(self, response: Response) -> None:
        """Respond to a partial request and discard the rest of it."""
        self._deadline_ns, self.is_rejected = None, True
        self.respond(response)

    def respond(self, response: Response) -> list[Request]:
        """Queue a response and return the next pipelined request, if there is one."""
        headers = [("Content-Length", str(len(response.body))), ("Cache-Control", "no-store")]
        self._queue(response.status, [*headers, *response.headers], response.body)
        self._request = _UNREADABLE
        return [] if self.is_over else self._parse(None)

    def _before_body(self, head: RequestHead) -> int:
        self._request = Request(method=head.method, target=head.target, headers=head.headers)
        self._is_unchecked = self._checks_token
        return BODY_BYTES_MAX

    def _parse(self, now_ns: int | None) -> list[Request]:
        requests = super()._parse(now_ns)
        if self._is_unchecked and self._http.body_bytes > UNCHECKED_BYTES_MAX:
            self._is_unchecked = False
            return [msgspec.structs.replace(self._request, is_partial=True)]
        return requests

    def _on_request(self, body: bytes, fault: int) -> list[Request]:
        if fault not in {0, HTTPStatus.REQUEST_ENTITY_TOO_LARGE}:
            return [msgspec.structs.replace(_UNREADABLE, method=self._request.method, fault=fault)]
        return [msgspec.structs.replace(self._request, body=body, fault=fault)]
