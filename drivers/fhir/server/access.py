"""Who may see and write what: a token whose scopes name the types (SMART App Launch, "Scopes")."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from drivers.fhir.config import FhirSource, is_private
from drivers.fhir.rest.address import WebAddress, read_address
from drivers.fhir.rest.http_client import ask_once
from drivers.fhir.rest.jwt import TokenRefused, TokenVerifier
from gateway.aio.tls import TlsFiles
from gateway.config.whole_file import read_whole
from gateway.core.clock import Clock
from gateway.core.errors import LinkError

KEYS_BYTES_MAX: Final = 1 << 20
FRESH_NS: Final = 3600 * 1_000_000_000  # how long keys of an issuer are used without asking again
PAUSE_NS: Final = 30 * 1_000_000_000  # between two questions to the issuer
READ: Final = "read"
SEARCH: Final = "search"
CREATE: Final = "create"
UPDATE: Final = "update"
_SCOPE: Final = re.compile(r"(?:system|user)/(\*|[A-Z][A-Za-z]+)\.(read|write|\*|c?r?u?d?s?)")
_LETTERS: Final = {CREATE: "c", READ: "r", UPDATE: "u", SEARCH: "s"}
_WORDS: Final = {"read": "rs", "write": "cud", "*": "cruds"}
DISCOVERY: Final = (".well-known/openid-configuration", ".well-known/oauth-authorization-server")


class Client(NamedTuple):
    """Who holds a token, and what it may: (type or `*`, letters of `cruds`)."""

    name: str
    scopes: tuple[tuple[str, str], ...]

    def may(self, did: str, type_: str) -> bool:
        """`did`: `READ`, `SEARCH`, `CREATE` or `UPDATE`."""
        return any(one in {type_, "*"} and _LETTERS[did] in letters for one, letters in self.scopes)


def read_scopes(claims: Mapping[str, Any]) -> Iterable[tuple[str, str]]:
    """Those that count. One with a condition, or for the patient of a launch, would be more than it says."""
    found = claims.get("scope", claims.get("scp", ""))
    for one in found.split() if isinstance(found, str) else found if isinstance(found, list) else ():
        scope = _SCOPE.fullmatch(one) if isinstance(one, str) else None
        if scope is not None and scope[2]:
            yield scope[1], _WORDS.get(scope[2], scope[2])


class AccessControl:
    """Knows the keys of the issuer that is configured. For the event loop."""

    def __init__(self, model: FhirSource, clock: Clock) -> None:
        self._model: Final = model
        self._clock: Final = clock
        self._verifier: TokenVerifier | None = None
        self._asked_ns: int | None = None
        self._asking: Final = asyncio.Lock()
        self.trouble = ""  # why no token can be checked

    async def client(self, authorization: str) -> Client:
        """Who shows this header field. Raises `TokenRefused`, and `LinkError` where no keys are known."""
        scheme, _, token = authorization.partition(" ")
        if scheme.lower() != "bearer" or not token.strip():
            raise TokenRefused("there is none")
        token = token.strip()
        verifier = await self._keys_for(token)
        claims = verifier.verify(token, self._clock.wall_ns() // 1_000_000_000)
        names = (claims.get(key) for key in ("client_id", "azp", "sub"))
        name = next((one for one in names if isinstance(one, str) and one and one.isprintable()), "")
        if not name:
            raise TokenRefused("it does not say whose it is")
        return Client(name[:128], tuple(read_scopes(claims)))

    async def _keys_for(self, token: str) -> TokenVerifier:
        """Asked anew where the token names one that is not there: issuers change their keys.

        While one caller waits for an issuer, those whose keys are known do not.
        """
        verifier = self._verifier
        if verifier is not None and self._asking.locked() and verifier.knows(token):
            return verifier
        async with self._asking:
            verifier, now_ns = self._verifier, self._clock.monotonic_ns()
            age_ns = now_ns - (self._asked_ns or 0)
            is_fresh = verifier is not None and age_ns < FRESH_NS and verifier.knows(token)
            if not is_fresh and (self._asked_ns is None or age_ns >= PAUSE_NS):
                self._asked_ns = now_ns
                try:
                    verifier = self._verifier = await self._loaded()
                    self.trouble = ""
                except (LinkError, TimeoutError, ValueError, OSError) as error:
                    self.trouble = f"tokens cannot be checked: {error}"
            if verifier is None:
                raise LinkError(self.trouble)
            return verifier

    async def _loaded(self) -> TokenVerifier:
        model = self._model
        if model.keys_file is not None:
            found = json.loads(read_whole(Path(model.keys_file), KEYS_BYTES_MAX))
        else:
            issuer = read_address(model.issuer)
            found = await self._get(await self._keys_address(issuer))
        if not isinstance(found, dict):
            raise ValueError("found no JWK set")
        return TokenVerifier(found, issuer=model.issuer, audience=model.audience)

    async def _keys_address(self, issuer: WebAddress) -> WebAddress:
        for place in DISCOVERY:
            found = await self._get(WebAddress(issuer.scheme, issuer.host, f"{issuer.path}/{place}"))
            if not isinstance(found.get("jwks_uri"), str):
                continue
            if found.get("issuer") != self._model.issuer:
                raise LinkError(
                    f"{issuer} calls itself {found.get('issuer')!s:.200}: write `issuer` as it does"
                )
            address = read_address(found["jwks_uri"])
            if not is_private(address):
                raise LinkError(f"{issuer} has its keys at {address}, expected https://")
            return address
        raise LinkError(f"{issuer} does not say where its keys are: write `keys_file`")

    async def _get(self, address: WebAddress) -> dict[str, Any]:
        """Empty where there is no such place. Raises `LinkError`, TimeoutError and ValueError."""
        ca = None if self._model.issuer_ca is None else Path(self._model.issuer_ca)
        answer = await ask_once(
            "GET", address, {"Accept": "application/json"}, b"", tls=TlsFiles(ca=ca), clock=self._clock
        )
        if answer.status == 404:
            return {}
        if answer.status != 200:
            raise LinkError(f"{address} answers {answer.status_text}")
        found = json.loads(answer.body)
        return found if isinstance(found, dict) else {}
