"""The connection of an uplink that posts batches, and the meaning of HTTP statuses for the engine."""

from __future__ import annotations

import zlib
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final, Protocol, TypeVar
from urllib.parse import urlsplit

from gateway.aio.http.client_session import HttpResponse
from gateway.config.keys.web_client import SECRET_FILE_KEYS
from gateway.config.site import Site, UplinkSpec
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import GatewayError, Problem
from gateway.core.tasks import RunInThread
from gateway.kit.http.http_client import retry_after_s
from gateway.kit.http.web_client import LoginError, WebClient, token_problems
from gateway.uplink.batching.credentials import Credentials
from gateway.uplink.batching.sink import (
    BatchRejectedError,
    BatchTooLargeError,
    BusyError,
    NotReadyError,
    Sink,
)
from gateway.uplink.http.config import PostingModel

T = TypeVar("T")

# Limit (Databases and HTTP): One response to an HTTP or InfluxDB uplink, in addition to twice the batch.
# Beyond: The connection is closed. The values wait and are sent again.
RESPONSE_BYTES_MAX: Final = 1 << 20
SERVER_ERRORS_MAX: Final = 3  # responses with status 500 after which a row is suspected of causing them
_INLINE_GZIP_BYTES_MAX: Final = 65_536  # larger bodies are compressed in a thread
_GZIP_WINDOW_BITS: Final = 31
_TEMPORARY: Final = frozenset({408, 425, 429})
_REFUSED: Final = frozenset({400, 409, 422})
_ADVICE: Final = {
    401: "check the login",
    403: "check the login and its right to write",
    404: "check `url`",
    405: "check `url`",
    415: "check `format`, `body` and `compression`",
}


class Attempts(Protocol):
    """The data of a row, which counts the responses with status 500 to requests that contained it."""

    server_errors: int


def load_credentials(site: Site, spec: UplinkSpec) -> Credentials:
    """Read an uplink's secrets and TLS files. Its `problems` include an unusable token."""
    assert isinstance(spec.model, PostingModel)
    credentials = Credentials(site.directory, spec, secrets=SECRET_FILE_KEYS, is_tls=spec.model.uses_tls)
    for problem in token_problems(credentials.secrets):
        credentials.problems.append(Problem((*spec.path, *problem.path), problem.found, problem.expected))
    return credentials


class PostingSink(Sink[T]):
    """The base of sinks that post their rows."""

    def __init__(
        self,
        model: PostingModel,
        credentials: Credentials,
        *,
        clock: Clock,
        run_in_thread: RunInThread,
        token_scheme: str = "Bearer",  # noqa: S107 - the scheme, not a token
    ) -> None:
        self.client: Final = WebClient(
            model,
            credentials,
            clock=clock,
            timeout_s=model.timeout_ns / NS_PER_S,
            # a server may quote the request
            body_bytes_max=RESPONSE_BYTES_MAX + 2 * model.batch.size_bytes * model.batch_scale_max,
            token_scheme=token_scheme,
        )
        self.address = str(self.client.address)
        self._credentials: Final = credentials
        self._is_gzip: Final = model.compression == "gzip"
        self._clock: Final = clock
        self._run_in_thread: Final = run_in_thread

    async def open(self) -> None:
        """Read the credentials again, so that renewed ones apply, and check the server."""
        await self._run_in_thread(self._credentials.reread)
        await self.check()

    async def check(self) -> None:
        """Connect if necessary, without sending a request."""
        try:
            await self.client.connect()
        except LoginError as error:
            raise NotReadyError(str(error)) from None

    async def close(self) -> None:
        """Close the connection."""
        self.client.close()

    def transferred_bytes(self) -> tuple[int, int]:
        """Return the bytes sent and received, with headers and after compression."""
        return self.client.traffic.bytes_sent, self.client.traffic.bytes_received

    async def post(self, target: str, headers: Mapping[str, str], body: bytes) -> HttpResponse:
        """Post a body, compressed if that is configured, and return the response."""
        if self._is_gzip and body:
            headers, body = {**headers, "Content-Encoding": "gzip"}, await self._compress(body)
        return await self.request("POST", target, headers, body)

    async def request(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes = b""
    ) -> HttpResponse:
        """Send a request. Raises `NotReadyError` if the login fails."""
        try:
            return await self.client.request(method, target, headers, body)
        except LoginError as error:
            raise NotReadyError(str(error)) from None

    def status_error(self, response: HttpResponse, rows: Sequence[Attempts] = ()) -> GatewayError:
        """Return the error for a response that is not a success. It never quotes the body.

        Some servers respond to one bad row with status 500. If that repeats, the engine searches `rows`.
        """
        status, reason = response.status, f"the server responded with {response.status_text}"
        if status == 413:
            return BatchTooLargeError(reason)
        if status in _REFUSED:
            return BatchRejectedError(reason)
        if status == 500 and "retry-after" not in response.headers:
            for row in rows:
                row.server_errors += 1
            if any(row.server_errors >= SERVER_ERRORS_MAX for row in rows):
                return BatchRejectedError(reason)
        if status >= 500 or status in _TEMPORARY:
            delay_s = retry_after_s(response, now_s=self._clock.wall_ns() / NS_PER_S)
            return BusyError(reason, retry_after_s=delay_s)
        if 300 <= status < 400:
            return NotReadyError(f"{reason}{_redirect_origin(response)}, which is not followed: check `url`")
        return NotReadyError(f"{reason}: {_ADVICE[status]}" if status in _ADVICE else reason)

    async def _compress(self, body: bytes) -> bytes:
        compress = partial(zlib.compress, body, level=4, wbits=_GZIP_WINDOW_BITS)
        return compress() if len(body) <= _INLINE_GZIP_BYTES_MAX else await self._run_in_thread(compress)


def _redirect_origin(response: HttpResponse) -> str:
    """Return ` to SCHEME://HOST` for a redirect. Its path and query are omitted: they may hold secrets."""
    try:
        parts = urlsplit(response.headers.get("location", ""))
    except ValueError:
        return ""
    is_valid = parts.scheme in {"http", "https"} and parts.hostname and parts.hostname.isprintable()
    return f" to {parts.scheme}://{parts.hostname}" if is_valid else ""
