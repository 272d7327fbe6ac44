"""Sends the GET requests of a link over a few connections."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from typing import Final

from drivers.http.compression import decompress
from drivers.http.credentials import Credentials
from drivers.http.models import HttpLink
from gateway.aio.http.client_session import HttpResponse
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import AccessRejectedError, LinkError
from gateway.core.health.wire_counts import WireCounts
from gateway.kit.http.http_client import retry_after_s
from gateway.kit.http.web_client import WebClient
from gateway.kit.line_queue import LineQueue
from gateway.kit.messages.decoders import Decoders

# Limit (HTTP driver): Delay that a polled server can request with Retry-After.
# Beyond: The request is repeated after this time.
RETRY_AFTER_S_MAX: Final = 3600
_REREAD_NS: Final = 10 * NS_PER_S  # minimum interval for rereading the credentials while requests fail
_HEADERS: Final = {
    "Accept": "application/json, */*;q=0.5",
    "Accept-Encoding": "gzip",
    "Cache-Control": "no-cache",
}
_UNAVAILABLE: Final = frozenset({502, 503, 504})  # retried like no response; other errors may use up a quota
_ADVICE: Final = {
    401: "check the login",
    403: "check the login and its permissions",
    404: "check `url` and the device's `path`",
    429: "use a longer `scan`",
}


class Fetcher:
    """Fetches documents. Callers that want the same target at the same time share one request."""

    def __init__(self, model: HttpLink, credentials: Credentials, *, clock: Clock) -> None:
        self.clients: Final[list[WebClient]] = []
        self.unanswered = 0  # successive requests without any response
        self._model: Final = model
        self._credentials: Final = credentials
        self._clock: Final = clock
        self._idle: Final[list[WebClient]] = []
        self.line: Final = LineQueue("the server", clock, at_once=model.connections_max)
        # Targets that failed last time get half of the connections, so that they do not delay the others.
        self._retry_slots: Final = asyncio.Semaphore(max(1, model.connections_max // 2))
        self._failed: Final[set[str]] = set()
        self._requests: Final[dict[str, asyncio.Task[bytes]]] = {}
        self._paused_until_ns: Final[dict[str, int]] = {}  # by target; "" stands for the whole server
        self._decoders: Final = Decoders()
        self._reread_ns = clock.monotonic_ns()
        self._counts: Final = Counter[str]()
        self._statuses: Final = Counter[str]()

    def counts(self) -> WireCounts:
        """Return the counters for the link's status."""
        counts = self._counts
        return WireCounts(
            requests=counts["requests"], errors=counts["errors"], timeouts=counts["timeouts"],
            refusals=dict(self._statuses),
        )  # fmt: skip

    async def get(self, target: str, decoder: str | None = None) -> bytes:
        """Return the body at a path and query, with a decoder's result.

        Raises `LinkError` or `TimeoutError`.
        """
        request = self._requests.get(target)
        if request is None or request.done():
            request = self._requests[target] = asyncio.create_task(self._get(target, decoder))
            request.add_done_callback(lambda done: done.cancelled() or done.exception())  # callers may leave
        return await asyncio.shield(request)

    async def close(self) -> None:
        """Cancel all requests and close the connections."""
        for request in self._requests.values():
            request.cancel()
        for client in self.clients:
            client.close()
        self._decoders.close()
        await asyncio.gather(*self._requests.values(), return_exceptions=True)

    async def _get(self, target: str, decoder: str | None) -> bytes:
        is_retry = target in self._failed
        self._failed.add(target)
        await self._wait_until(target)
        async with self._retry_slots if is_retry else contextlib.nullcontext(), self.line:
            await self._wait_until("")
            if is_retry and self._clock.monotonic_ns() >= self._reread_ns:
                self._reread_ns = self._clock.monotonic_ns() + _REREAD_NS
                await asyncio.to_thread(self._credentials.reread)
            client = self._idle.pop() if self._idle else self._create_client()
            self._counts["requests"] += 1
            try:
                body = self._body_of(await self._request(client, target), target)
            except (LinkError, TimeoutError) as error:
                self._counts["timeouts" if isinstance(error, TimeoutError) else "errors"] += 1
                raise
            finally:
                self._idle.append(client)
        self._failed.discard(target)
        return await self._decoders.decode(decoder, body, target)

    async def _request(self, client: WebClient, target: str) -> HttpResponse:
        try:
            response = await client.request("GET", target, _HEADERS)
        except (LinkError, TimeoutError):
            self.unanswered += 1
            raise
        self.unanswered = 0
        return response

    async def _wait_until(self, key: str) -> None:
        while (wait_ns := self._paused_until_ns.get(key, 0) - self._clock.monotonic_ns()) > 0:  # noqa: ASYNC110
            await asyncio.sleep(wait_ns / NS_PER_S)

    def _create_client(self) -> WebClient:
        model = self._model
        client = WebClient(
            model, self._credentials, clock=self._clock, timeout_s=model.timeout_ns / NS_PER_S,
            body_bytes_max=model.message_bytes_max, is_device=True,
        )  # fmt: skip
        self.clients.append(client)
        return client

    def _body_of(self, response: HttpResponse, target: str) -> bytes:
        status, request = response.status, f"GET {target.partition('?')[0]}"  # a query may hold a secret
        if status in {200, 203}:
            if response.is_overlong:  # a number could be cut short
                raise LinkError(
                    f"{request}: found more data than declared, expected a correct Content-Length"
                )
            try:
                return decompress(response.body, response.headers, self._model.message_bytes_max)
            except ValueError as error:
                raise LinkError(f"{request}: {error}") from None
        self._statuses[response.status_text] += 1
        advice = _ADVICE.get(status, "")
        if 300 <= status < 400:
            advice = "redirects are not followed: set `url` to the final address"
        elif status == 401 and response.headers.get("www-authenticate", "").lower().startswith("digest"):
            advice = "the server requires Digest authentication, which is not supported"
        delay_s = min(retry_after_s(response, now_s=self._clock.wall_ns() / NS_PER_S), RETRY_AFTER_S_MAX)
        if delay_s and status in {429, 503}:
            until_ns = self._clock.monotonic_ns() + round(delay_s * NS_PER_S)
            self._paused_until_ns["" if status == 429 else target] = until_ns
            advice = "; ".join(filter(None, (f"waiting {delay_s:.0f} s, as the server requests", advice)))
        error_type = LinkError if status in _UNAVAILABLE else AccessRejectedError
        raise error_type(
            f"{request}: found {response.status_text}, expected 200 OK{advice and f': {advice}'}"
        )
