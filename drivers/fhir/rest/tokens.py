"""Access tokens for the gateway as a client: client credentials (RFC 6749, 4.4) and SMART Backend Services.

A token is fetched before the last one ends. Tokens, secrets and assertions are in no log and no reason.
"""

from __future__ import annotations

import base64
import json
import secrets
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, urlencode

import msgspec

from drivers.fhir.rest.address import WebAddress, read_address
from drivers.fhir.rest.http_client import ask_once
from drivers.fhir.rest.jwt import read_private_key, sign
from gateway.aio.http.client_session import HttpResponse
from gateway.aio.tls import TlsFiles
from gateway.config.whole_file import SECRET_BYTES_MAX, read_whole
from gateway.core.clock import Clock
from gateway.core.errors import LinkError

ASSERTION_S: Final = 240  # SMART: no more than five minutes in the future
LIFE_S: Final = 300  # of a token that does not say it
EARLY: Final = 0.2  # of its life is left when the next one is fetched
EARLY_S_MAX: Final = 60.0
_ASSERTION: Final = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
DISCOVERY: Final = ".well-known/smart-configuration"


class Credentials(msgspec.Struct, frozen=True, kw_only=True):
    """Who the gateway is for the authorization server. One of the two files is there."""

    client: str
    secret_file: Path | None = None
    signing_key: Path | None = None
    key_id: str = ""
    scopes: tuple[str, ...]
    token_url: WebAddress | None = None  # None: the FHIR server says it


class TokenSource:
    """The token of one destination."""

    def __init__(self, base: WebAddress, credentials: Credentials, *, tls: TlsFiles, clock: Clock) -> None:
        """`base`: of the FHIR server. `tls`: for both servers."""
        self._base: Final = base
        self._credentials: Final = credentials
        self._tls: Final = tls
        self._clock: Final = clock
        self._token = ""
        self._renew_ns = 0

    async def token(self) -> str:
        """One that holds. Raises `LinkError`, which says why there is none, and TimeoutError."""
        if not self._token or self._clock.monotonic_ns() >= self._renew_ns:
            await self._fetch()
        return self._token

    def forget(self) -> None:
        """The server did not take it."""
        self._token = ""

    async def _fetch(self) -> None:
        credentials = self._credentials
        address = credentials.token_url or await self._discovered()
        form = {"grant_type": "client_credentials", "scope": " ".join(credentials.scopes)}
        headers = {"Content-Type": "application/x-www-form-urlencoded", "Accept": "application/json"}
        try:
            if credentials.signing_key is not None:
                form["client_assertion_type"] = _ASSERTION
                form["client_assertion"] = self._assertion(str(address), credentials.signing_key)
            elif credentials.secret_file is not None:
                secret = read_whole(credentials.secret_file, SECRET_BYTES_MAX).decode().strip()
                both = f"{quote(credentials.client, safe='')}:{quote(secret, safe='')}"  # RFC 6749, 2.3.1
                headers["Authorization"] = f"Basic {base64.b64encode(both.encode()).decode()}"
        except OSError as error:
            raise LinkError(f"{error.filename}: {error.strerror}") from error
        except ValueError as error:
            raise LinkError(f"{credentials.signing_key or credentials.secret_file}: {error}") from None
        begun_ns = self._clock.monotonic_ns()
        body = urlencode(form).encode()
        answer = await ask_once("POST", address, headers, body, tls=self._tls, clock=self._clock)
        said = _object(answer)
        if answer.status != 200:
            raise LinkError(f"{address.host} gives no token: {_refusal(answer, said)}")
        token, life_s = said.get("access_token"), said.get("expires_in", LIFE_S)
        if not isinstance(token, str) or not token.isascii() or not token.isprintable() or " " in token:
            raise LinkError(f"{address.host} gives no token: found none in its answer")
        if str(said.get("token_type", "")).lower() != "bearer":
            raise LinkError(f"{address.host} gives a token of another type, expected Bearer")
        life_s = float(life_s) if str(life_s).replace(".", "", 1).isdigit() else LIFE_S
        early_s = min(EARLY_S_MAX, EARLY * life_s)
        self._token, self._renew_ns = token, begun_ns + int((life_s - early_s) * 1e9)

    def _assertion(self, audience: str, file: Path) -> str:
        """Who we are, signed for this one request."""
        client, now_s = self._credentials.client, self._clock.wall_ns() // 1_000_000_000
        key = read_private_key(read_whole(file, SECRET_BYTES_MAX))
        claims = {
            "iss": client,
            "sub": client,
            "aud": audience,
            "iat": now_s,
            "exp": now_s + ASSERTION_S,
            "jti": secrets.token_urlsafe(24),
        }
        return sign(claims, key, kid=self._credentials.key_id)

    async def _discovered(self) -> WebAddress:
        """SMART App Launch, "Conformance": where the tokens are."""
        base = self._base
        place = WebAddress(base.scheme, base.host, f"{base.path}/{DISCOVERY}")
        headers = {"Accept": "application/json"}
        answer = await ask_once("GET", place, headers, b"", tls=self._tls, clock=self._clock)
        found = _object(answer).get("token_endpoint")
        if answer.status != 200 or not isinstance(found, str):
            raise LinkError(
                f"{self._base} does not say where tokens are ({answer.status_text}): write `token_url` "
                "into the configuration"
            )
        try:
            address = read_address(found)
        except ValueError:
            raise LinkError(f"{self._base} names a token_endpoint that is no address") from None
        if address.scheme != "https":
            raise LinkError(f"{self._base} names a token_endpoint without TLS: {address}")
        return address


def _object(answer: HttpResponse) -> Mapping[str, Any]:
    try:
        found = json.loads(answer.body)
    except (ValueError, RecursionError):
        return {}
    return found if isinstance(found, dict) else {}


def _refusal(answer: HttpResponse, said: Mapping[str, Any]) -> str:
    """`401 Unauthorized, invalid_client: …`: RFC 6749, 5.2."""
    error, why = said.get("error"), said.get("error_description")
    more = ": ".join(one[:200] for one in (error, why) if isinstance(one, str) and one.isprintable())
    return ", ".join(filter(None, (answer.status_text, more)))
