"""Access control with bearer tokens whose scopes name the resource types (SMART App Launch, "Scopes")."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from drivers.fhir.config import FhirSource, is_private
from drivers.fhir.rest.address import read_address
from drivers.fhir.rest.jwt import InvalidTokenError, TokenVerifier
from gateway.aio.tls import TlsFiles
from gateway.config.keys.web_address import WebAddress
from gateway.config.parsing.bounded_read import read_bounded
from gateway.core.clock import Clock
from gateway.core.errors import LinkError
from gateway.kit.http.http_client import request_once

KEYS_BYTES_MAX: Final = 1 << 20
KEYS_TTL_NS: Final = 3600 * 1_000_000_000  # how long an issuer's keys are cached
KEYS_RELOAD_INTERVAL_NS: Final = 30 * 1_000_000_000  # minimum interval between requests to the issuer
READ: Final = "read"
SEARCH: Final = "search"
CREATE: Final = "create"
UPDATE: Final = "update"
_SCOPE: Final = re.compile(r"(?:system|user)/(\*|[A-Z][A-Za-z]+)\.(read|write|\*|c?r?u?d?s?)")
_LETTERS: Final = {CREATE: "c", READ: "r", UPDATE: "u", SEARCH: "s"}
_V1_PERMISSIONS: Final = {"read": "rs", "write": "cud", "*": "cruds"}
DISCOVERY: Final = (".well-known/openid-configuration", ".well-known/oauth-authorization-server")


class Client(NamedTuple):
    """An authenticated client.

    Each of its scopes is a pair: a resource type or `*`, and letters from `cruds`.
    """

    name: str
    scopes: tuple[tuple[str, str], ...]

    def may(self, did: str, type_: str) -> bool:
        """Return whether the client may perform an action (`READ`, `SEARCH`, `CREATE` or `UPDATE`) on a
        resource type.
        """
        return any(
            scope_type in {type_, "*"} and _LETTERS[did] in letters for scope_type, letters in self.scopes
        )


def read_scopes(claims: Mapping[str, Any]) -> Iterable[tuple[str, str]]:
    """Yield the supported scopes of a token.

    Scopes with a condition or for a launch's patient are ignored, because they would grant more than they
    specify.
    """
    claim = claims.get("scope", claims.get("scp", ""))
    for text in claim.split() if isinstance(claim, str) else claim if isinstance(claim, list) else ():
        scope = _SCOPE.fullmatch(text) if isinstance(text, str) else None
        if scope is not None and scope[2]:
            yield scope[1], _V1_PERMISSIONS.get(scope[2], scope[2])


class AccessControl:
    """Token validation with the keys of the configured issuer. Use it only on the event loop."""

    def __init__(self, model: FhirSource, clock: Clock) -> None:
        self._model: Final = model
        self._clock: Final = clock
        self._verifier: TokenVerifier | None = None
        self._fetched_ns: int | None = None
        self._fetch_lock: Final = asyncio.Lock()
        self.last_error = ""  # why tokens cannot be verified; empty if they can

    async def client(self, authorization: str) -> Client:
        """Authenticate the client from its Authorization header.

        Raises `InvalidTokenError`, or `LinkError` if no keys are available.
        """
        scheme, _, token = authorization.partition(" ")
        if scheme.lower() != "bearer" or not token.strip():
            raise InvalidTokenError("the request has none")
        token = token.strip()
        verifier = await self._get_verifier(token)
        claims = verifier.verify(token, self._clock.wall_ns() // 1_000_000_000)
        names = (claims.get(key) for key in ("client_id", "azp", "sub"))
        name = next(
            (value for value in names if isinstance(value, str) and value and value.isprintable()), ""
        )
        if not name:
            raise InvalidTokenError("it does not identify a client")
        return Client(name[:128], tuple(read_scopes(claims)))

    async def _get_verifier(self, token: str) -> TokenVerifier:
        """Return a verifier, reloading the keys if the token names an unknown one, because issuers rotate
        keys.

        While one request waits for the issuer, requests with known keys are not blocked.
        """
        verifier = self._verifier
        if verifier is not None and self._fetch_lock.locked() and verifier.has_key_for(token):
            return verifier
        async with self._fetch_lock:
            verifier, now_ns = self._verifier, self._clock.monotonic_ns()
            age_ns = now_ns - (self._fetched_ns or 0)
            is_fresh = verifier is not None and age_ns < KEYS_TTL_NS and verifier.has_key_for(token)
            if not is_fresh and (self._fetched_ns is None or age_ns >= KEYS_RELOAD_INTERVAL_NS):
                self._fetched_ns = now_ns
                try:
                    verifier = self._verifier = await self._load_verifier()
                    self.last_error = ""
                except (LinkError, TimeoutError, ValueError, OSError) as error:
                    self.last_error = f"cannot verify tokens: {error}"
            if verifier is None:
                raise LinkError(self.last_error)
            return verifier

    async def _load_verifier(self) -> TokenVerifier:
        model = self._model
        if model.keys_file is not None:
            key_set = json.loads(read_bounded(Path(model.keys_file), KEYS_BYTES_MAX))
        else:
            issuer = read_address(model.issuer)
            key_set = await self._get(await self._keys_address(issuer))
        if not isinstance(key_set, dict):
            raise ValueError("the keys are not a JWK set")
        return TokenVerifier(key_set, issuer=model.issuer, audience=model.audience)

    async def _keys_address(self, issuer: WebAddress) -> WebAddress:
        for path in DISCOVERY:
            metadata = await self._get(WebAddress(issuer.scheme, issuer.host, f"{issuer.path}/{path}"))
            if not isinstance(metadata.get("jwks_uri"), str):
                continue
            if metadata.get("issuer") != self._model.issuer:
                raise LinkError(
                    f"{issuer} identifies itself as {metadata.get('issuer')!s:.200}: set `issuer` to exactly "
                    "that value"
                )
            address = read_address(metadata["jwks_uri"])
            if not is_private(address):
                raise LinkError(f"{issuer} publishes its keys at {address}, expected https://")
            return address
        raise LinkError(f"{issuer} does not publish the location of its keys: set `keys_file`")

    async def _get(self, address: WebAddress) -> dict[str, Any]:
        """Fetch a JSON object; a 404 gives an empty one. Raises `LinkError`, TimeoutError or ValueError."""
        ca = None if self._model.issuer_ca is None else Path(self._model.issuer_ca)
        response = await request_once(
            "GET", address, {"Accept": "application/json"}, b"", tls=TlsFiles(ca=ca), clock=self._clock
        )
        if response.status == 404:
            return {}
        if response.status != 200:
            raise LinkError(f"{address} responded with {response.status_text}")
        parsed = json.loads(response.body)
        return parsed if isinstance(parsed, dict) else {}
