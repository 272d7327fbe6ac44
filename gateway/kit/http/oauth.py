"""OAuth 2 access tokens from the client credentials grant (RFC 6749, 4.4).

A new token is fetched before the current one expires. Tokens and secrets never appear in error messages.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, NamedTuple
from urllib.parse import quote, urlencode

from gateway.aio.http.async_client import HttpClient
from gateway.aio.http.client_session import HttpResponse
from gateway.config.keys.web_address import WebAddress
from gateway.core.clock import Clock
from gateway.core.errors import LinkError
from gateway.kit.http.http_client import request_and_close

DEFAULT_LIFETIME_S: Final = 300  # assumed lifetime of a token without `expires_in`
RENEW_FRACTION: Final = 0.2  # fraction of a token's lifetime that remains when it is renewed
RENEW_AHEAD_S_MAX: Final = 60.0
_YEAR_S: Final = 365 * 86_400
_ERROR_CODES: Final = (  # RFC 6749, 5.2
    "invalid_request",
    "invalid_client",
    "invalid_grant",
    "unauthorized_client",
    "unsupported_grant_type",
    "invalid_scope",
)


class TokenResponseError(LinkError):
    """A server rejected a request for a token or its endpoint. The attributes hold none of its own text."""

    def __init__(self, message: str, *, summary: str, status: int, code: object = "") -> None:
        super().__init__(message)
        self.summary: Final = summary
        self.status: Final = status
        self.code: Final = str(code) if code in _ERROR_CODES else ""


class AccessToken(NamedTuple):
    """A bearer token and its lifetime."""

    text: str
    lifetime_s: float


class TokenCache:
    """Keeps one access token, and replaces it shortly before it expires."""

    def __init__(self, fetch: Callable[[], Awaitable[AccessToken]], clock: Clock) -> None:
        self._fetch: Final = fetch
        self._clock: Final = clock
        self._token = ""
        self._renew_ns = 0

    async def token(self) -> str:
        """Return a valid token. Raises `LinkError` or TimeoutError if none can be obtained."""
        now_ns = self._clock.monotonic_ns()
        if not self._token or now_ns >= self._renew_ns:
            token, lifetime_s = await self._fetch()
            early_s = min(RENEW_AHEAD_S_MAX, RENEW_FRACTION * lifetime_s)
            self._token, self._renew_ns = token, now_ns + int((lifetime_s - early_s) * 1e9)
        return self._token

    def invalidate(self) -> None:
        """Discard the cached token after the server has rejected it."""
        self._token = ""


def basic_authorization(username: str, password: str) -> str:
    """Return the value of an Authorization header for Basic authentication (RFC 7617)."""
    return f"Basic {base64.b64encode(f'{username}:{password}'.encode()).decode()}"


async def request_token(
    client: HttpClient, address: WebAddress, parameters: Mapping[str, str], *, login: tuple[str, str] | None
) -> AccessToken:
    """Request a token from the endpoint `address`, and close `client`. `login` is the client ID and secret.

    Raises `TokenResponseError` if the server rejects, and otherwise the errors of `HttpClient.request`.
    """
    headers = {"Content-Type": "application/x-www-form-urlencoded", "Accept": "application/json"}
    if login is not None:  # RFC 6749, 2.3.1
        headers["Authorization"] = basic_authorization(*(quote(part, safe="") for part in login))
    body = urlencode({"grant_type": "client_credentials", **parameters}).encode()
    response = await request_and_close(client, "POST", address, headers, body)
    fields = json_object(response)
    summary = f"cannot get a token from {address.host}"
    if response.status != 200:
        message = f"{summary}: {_describe_error(response, fields)}"
        raise TokenResponseError(message, summary=summary, status=response.status, code=fields.get("error"))
    token, lifetime = fields.get("access_token"), str(fields.get("expires_in"))
    if not (isinstance(token, str) and token and token.isascii() and token.isprintable()) or " " in token:
        raise LinkError(f"{summary}: the response has no valid access_token")
    if str(fields.get("token_type", "bearer")).lower() != "bearer":  # required, but some servers omit it
        raise LinkError(f"{address.host} issued a token of another type, expected Bearer")
    is_number = lifetime.replace(".", "", 1).isdecimal()
    return AccessToken(token, min(float(lifetime), _YEAR_S) if is_number else DEFAULT_LIFETIME_S)


def json_object(response: HttpResponse) -> Mapping[str, Any]:
    """Return the JSON object in a response's body, or an empty one if the body is something else."""
    try:
        parsed = json.loads(response.body)
    except (ValueError, RecursionError):
        return {}
    return parsed if isinstance(parsed, dict) else {}


def _describe_error(response: HttpResponse, fields: Mapping[str, Any]) -> str:
    """Describe an OAuth error response (RFC 6749, 5.2), such as `401 Unauthorized, invalid_client: …`."""
    error, description = fields.get("error"), fields.get("error_description")
    more = ": ".join(
        text[:200] for text in (error, description) if isinstance(text, str) and text.isprintable()
    )
    return ", ".join(filter(None, (response.status_text, more)))
