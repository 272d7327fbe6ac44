"""Client for the HTTP API of a running gateway."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, TypeVar
from urllib.parse import quote, urlencode

import msgspec

from gateway.aio.http.blocking import REQUEST_ERRORS, Reply, describe
from gateway.api.request import ErrorBody
from gateway.core.errors import GatewayError, LinkError
from gateway.pipeline.views.network_links import LineList
from gateway.pipeline.views.source import Frames, Health, Points, Status
from gateway.terminal.http_client import NotAGatewayError, open_connection

RESPONSE_TIMEOUT_S: Final = 2.0

T = TypeVar("T")


class GatewayStatusError(NotAGatewayError):
    """The server responded with a status other than 200."""

    def __init__(self, what: str, code: int, reason: str) -> None:
        super().__init__(f"{what}: HTTP status {code}, expected 200: {reason}")
        self.code: Final = code
        self.reason: Final = reason


class GatewayClient:
    """Client for the HTTP API of one gateway, over a single persistent connection."""

    def __init__(self, url: str, *, timeout_s: float = RESPONSE_TIMEOUT_S) -> None:
        """Raises `NotAGatewayError` if `url` is not an HTTP address."""
        self._connection, self.url = open_connection(url, timeout_s=timeout_s)

    def points(self, *, since: int = 0) -> Points:
        """Fetch `/v1/points`. Raises `LinkError` or `NotAGatewayError`."""
        return self.get(f"/v1/points?since={since}" if since else "/v1/points", Points)

    def status(self) -> Status:
        """Fetch `/v1/status`. Raises `LinkError` or `NotAGatewayError`."""
        return self.get("/v1/status", Status)

    def uplinks(self) -> LineList:
        """Fetch `/v1/uplinks`. Raises `LinkError` or `NotAGatewayError`."""
        return self.get("/v1/uplinks", LineList)

    def health(self) -> Health:
        """Fetch `/healthz`, accepting any status code. Raises `LinkError` or `NotAGatewayError`."""
        return self.get("/healthz", Health)

    def frames(self, link: str, *, since: int) -> Frames:
        """Fetch `/v1/links/NAME/frames`. Raises `LinkError` or `NotAGatewayError`."""
        return self.get(f"/v1/links/{quote(link, safe='')}/frames?since={since}", Frames)

    def watch_frames(self, link: str, *, for_s: float) -> Frames:
        """Make the gateway capture a link's frames for `for_s` seconds.

        Raises `LinkError` or `NotAGatewayError`.
        """
        path = f"/v1/links/{quote(link, safe='')}/frames?for={for_s:g}s"
        return self.get(path, Frames, method="PUT")

    def query(self, path: str, fields: Mapping[str, str], kind: type[T]) -> T:
        """Send a GET request. Raises `GatewayError` with the reason if the gateway rejects it."""
        try:
            return self.get(f"{path}?{urlencode(fields)}", kind)
        except GatewayStatusError as error:
            raise GatewayError(error.reason) from None

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()

    def get(self, path: str, kind: type[T], *, method: str = "GET") -> T:
        """Request `path` and decode the response as `kind`. Raises `LinkError`, `GatewayStatusError`,
        `NotAGatewayError`.
        """
        try:
            code, _, body = self._request(path, method)
        except REQUEST_ERRORS as error:
            self._connection.close()
            reason = describe(error)
            raise LinkError(f"{self.url}{path}: {reason}") from error
        if code != 200 and kind is not Health:
            raise GatewayStatusError(f"{self.url}{path}", code, _reason(body))
        try:
            return msgspec.json.decode(body, type=kind)
        except msgspec.DecodeError as error:
            raise NotAGatewayError(
                f"{self.url}{path}: the response is not from a gateway: {error}"
            ) from error

    def _request(self, path: str, method: str) -> Reply:
        try:
            return self._connection.fetch(method, path)
        except (BrokenPipeError, ConnectionResetError):  # the gateway may have closed an idle connection
            self._connection.close()
            return self._connection.fetch(method, path)


def _reason(body: bytes) -> str:
    """Return the error message in a gateway's error response, or else the truncated body."""
    try:
        return msgspec.json.decode(body, type=ErrorBody).error
    except msgspec.DecodeError:
        return repr(body[:200])
