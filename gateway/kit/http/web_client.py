"""An HTTP client that connects and logs in as `WebClientKeys` specify."""

from __future__ import annotations

import ssl
from collections.abc import Container, Iterator, Mapping
from typing import Final, Protocol

from gateway.aio.http.async_client import HttpClient, NoResponseError, StreamedBody
from gateway.aio.http.client_session import HttpResponse
from gateway.aio.openers import stream_opener
from gateway.aio.transport.pump import Owner, Pump, Traffic
from gateway.config.keys.web_address import WebAddress, parse_url
from gateway.config.keys.web_client import HEADER_VALUE, TOKEN_PLACEHOLDER, WebClientKeys
from gateway.core.clock import Clock
from gateway.core.errors import AccessRejectedError, LinkError, Problem
from gateway.kit.http.http_client import OAUTH_RESPONSE_BYTES_MAX, USER_AGENT
from gateway.kit.http.oauth import (
    AccessToken,
    TokenCache,
    TokenResponseError,
    basic_authorization,
    request_token,
)
from gateway.kit.one_shot import open_once


class LoginError(AccessRejectedError):
    """The credentials are unusable, or the token endpoint has rejected them."""


class WebCredentials(Protocol):
    """The current content of the files that `WebClientKeys` name."""

    @property
    def secrets(self) -> dict[str, str]:
        """The secrets by key, such as `token_file`."""

    @property
    def tls(self) -> ssl.SSLContext | None:
        """The context for the next connection, or None without TLS."""


def token_problems(secrets: dict[str, str]) -> Iterator[Problem]:
    """Yield a problem, without the token, if the content of `token_file` cannot be sent in a header."""
    token = secrets.get("token_file")
    if token is not None and not HEADER_VALUE.fullmatch(token.strip()):
        found = "a token that a header cannot carry" if token.strip() else "an empty file"
        yield Problem(("token_file",), found, "one line of printable ASCII characters")


class WebClient:
    """A client of one server, for one request at a time. It follows no redirects.

    Its errors are `LinkError` and TimeoutError. They quote neither a secret nor a response.
    """

    def __init__(
        self,
        keys: WebClientKeys,
        credentials: WebCredentials,
        *,
        clock: Clock,
        timeout_s: float,
        body_bytes_max: int,
        token_scheme: str = "Bearer",  # noqa: S107 - precedes the content of `token_file`
        tokens: TokenCache | None = None,
        repeatable: Container[str] | None = None,
        connect_timeout_s: float | None = None,
        is_device: bool = False,
    ) -> None:
        """`timeout_s` applies to each response, and to connecting unless `connect_timeout_s` is given.

        `tokens` replaces the login of `keys`, and several clients may share it. `repeatable` has the methods
        that may be repeated after a lost connection; the default is all. Pass `is_device` for a device or a
        document's destination; see `HttpClient`.
        """
        self.address: Final = keys.address
        self.traffic: Final = Traffic()  # includes token requests
        self._keys: Final = keys
        self._credentials: Final = credentials
        self._clock: Final = clock
        self._timeout_s: Final = timeout_s
        self._token_scheme: Final = token_scheme
        self._http: Final = self._create_client(self.address, body_bytes_max, is_device=is_device)
        self._tokens: Final = tokens or (
            None if keys.client is None else TokenCache(self._fetch_token, clock)
        )
        self._repeatable: Final = repeatable
        # by default it ends before the caller's timeout, and names the cause
        self._connect_timeout_s: Final = connect_timeout_s or 0.9 * timeout_s

    async def connect(self) -> None:
        """Get an OAuth token if one is needed, and connect unless the connection is still open."""
        await self._configured_headers()
        await self._http.connect()

    async def request(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes | StreamedBody = b""
    ) -> HttpResponse:
        """Send a request. The configured headers override `headers`.

        It is repeated once if the server rejects an OAuth token, or closes a connection that was idle.
        In the second case, a method that is not `repeatable` raises `NoResponseError` instead.
        """
        response = await self._send(method, target, headers, body)
        if response.status == 401 and self._tokens is not None:
            self._tokens.invalidate()
            response = await self._send(method, target, headers, body)
        return response

    def close(self) -> None:
        """Close the connection. The token remains cached."""
        self._http.close()

    async def _send(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes | StreamedBody
    ) -> HttpResponse:
        defaults = {"Host": self.address.authority, "User-Agent": USER_AGENT}
        merged = {**defaults, **headers, **await self._configured_headers()}
        fields = {name.lower(): (name, value) for name, value in merged.items()}.values()
        while True:  # at most twice, because the second connection is new
            try:
                return await self._http.request(method, target, fields, body, timeout_s=self._timeout_s)
            except NoResponseError as error:
                is_repeatable = self._repeatable is None or method in self._repeatable
                if not (error.was_kept and is_repeatable):
                    raise error.without_response_text() from None

    async def _configured_headers(self) -> dict[str, str]:
        keys, secrets = self._keys, self._credentials.secrets
        for problem in token_problems(self._credentials.secrets):
            raise LoginError(f"token_file: found {problem.found}, expected {problem.expected}")
        token = secrets.get("token_file", "").strip()
        headers = {name: value.replace(TOKEN_PLACEHOLDER, token) for name, value in keys.headers.items()}
        if self._tokens is not None:
            headers["Authorization"] = f"Bearer {await self._tokens.token()}"
        elif keys.username is not None:
            headers["Authorization"] = basic_authorization(keys.username, secrets["password_file"])
        elif token and not keys.has_token_header:
            headers["Authorization"] = f"{self._token_scheme} {token}"
        return headers

    async def _fetch_token(self) -> AccessToken:
        keys = self._keys
        assert keys.client is not None
        assert keys.token_url is not None
        address = parse_url(keys.token_url)
        optional = {"scope": " ".join(keys.scopes), "audience": keys.audience}
        try:
            return await request_token(
                self._create_client(address, OAUTH_RESPONSE_BYTES_MAX),
                address,
                {name: value for name, value in optional.items() if value},
                login=(keys.client, self._credentials.secrets["secret_file"].strip()),
            )
        except NoResponseError as error:
            raise error.without_response_text() from None
        except TokenResponseError as error:
            status = ", ".join(filter(None, (HttpResponse(status=error.status).status_text, error.code)))
            is_temporary = error.status >= 500 or error.status in {408, 429}
            raise (LinkError if is_temporary else LoginError)(f"{error.summary}: {status}") from None

    def _create_client(
        self, address: WebAddress, body_bytes_max: int, *, is_device: bool = False
    ) -> HttpClient:
        async def connect(owner: Owner) -> Pump:
            tls = self._credentials.tls if address.scheme == "https" else None
            assert (tls is not None) == (address.scheme == "https")
            opener = stream_opener(address.host.host, address.host.port, tls=tls, proxy=self._keys.proxy)
            return await open_once(
                opener, owner, clock=self._clock, within_s=self._connect_timeout_s, traffic=self.traffic
            )

        return HttpClient(str(address.host), connect, body_bytes_max=body_bytes_max, is_device=is_device)
