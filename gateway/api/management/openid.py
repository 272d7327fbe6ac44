"""Logging in elsewhere: OpenID Connect Core 1.0, the authorization code flow with PKCE (RFC 7636)."""

from __future__ import annotations

import base64
import hashlib
import json
import secrets
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, urlencode, urlsplit

import msgspec

from gateway.aio.http.blocking import REQUEST_ERRORS
from gateway.aio.http.single_request import send
from gateway.config.console import ConsoleOpenId
from gateway.config.whole_file import SECRET_BYTES_MAX, read_whole
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.core.role import Role

# Limit (Console): Time for one request to the OpenID provider.
# Beyond: The login fails.
TIMEOUT_S: Final = 10.0
ANSWER_BYTES_MAX: Final = 1 << 20
BEGUN_MAX: Final = 200  # logins that are under way
PATIENCE_NS: Final = 10 * 60_000_000_000  # for somebody to type a password there
LEEWAY_S: Final = 120  # between two clocks
RETURN: Final = "openid-return"  # the page to which browsers come back
ALGORITHMS: Final = ("RS256", "PS256", "ES256", "EdDSA", "RS384", "RS512", "ES384", "ES512")


class OpenIdRefused(GatewayError):
    """Nobody comes in, and why."""


class Identity(msgspec.Struct, frozen=True):
    """Whom the provider names, and what his groups make of him here."""

    name: str
    role: Role


class _Begun(msgspec.Struct, frozen=True):
    nonce: str
    verifier: str
    begun_ns: int


class OpenId:
    """One provider. Methods that ask it block."""

    def __init__(self, settings: ConsoleOpenId, *, clock: Clock) -> None:
        self.settings: Final = settings
        self._clock: Final = clock
        self._begun: Final[dict[str, _Begun]] = {}
        self._provider: Mapping[str, Any] = {}

    def begin(self) -> tuple[str, str]:
        """Where to send a browser, and the state that it must bring back. Raises `OpenIdRefused`."""
        state, nonce, verifier = (secrets.token_urlsafe(32) for _ in range(3))
        now_ns = self._clock.monotonic_ns()
        for key, one in list(self._begun.items()):
            if now_ns - one.begun_ns > PATIENCE_NS or len(self._begun) >= BEGUN_MAX:
                del self._begun[key]
        self._begun[state] = _Begun(nonce, verifier, now_ns)
        digest = hashlib.sha256(verifier.encode()).digest()
        asked = {
            "response_type": "code",
            "client_id": self.settings.client,
            "redirect_uri": self._return,
            "scope": " ".join(["openid", *self.settings.scopes]),
            "state": state,
            "nonce": nonce,
            "code_challenge": base64.urlsafe_b64encode(digest).decode().rstrip("="),
            "code_challenge_method": "S256",
        }
        address = str(self._described()["authorization_endpoint"])
        return f"{address}{'&' if '?' in address else '?'}{urlencode(asked)}", state

    def finish(self, state: str, code: str) -> Identity:
        """Who came back. Raises `OpenIdRefused`."""
        begun = self._begun.pop(state, None)
        if begun is None or self._clock.monotonic_ns() - begun.begun_ns > PATIENCE_NS:
            raise OpenIdRefused("this login was begun too long ago: try again")
        provider, settings = self._described(), self.settings
        form = {
            "grant_type": "authorization_code",
            "code": code,
            "redirect_uri": self._return,
            "client_id": settings.client,
            "code_verifier": begun.verifier,
        }
        headers = {}
        if settings.secret_file is not None:
            secret = read_whole(Path(settings.secret_file), SECRET_BYTES_MAX).decode().strip()
            if "client_secret_post" in provider.get("token_endpoint_auth_methods_supported", ()):
                form["client_secret"] = secret
            else:  # RFC 6749 §2.3.1: what every provider takes that gives secrets
                both = f"{quote(settings.client, safe='')}:{quote(secret, safe='')}"
                headers["Authorization"] = f"Basic {base64.b64encode(both.encode()).decode()}"
        answer = self._ask("POST", str(provider["token_endpoint"]), form, headers)
        claims = self._verified(str(answer.get("id_token", "")), begun.nonce, provider)
        return self._identity(claims)

    def _verified(self, token: str, nonce: str, provider: Mapping[str, Any]) -> Mapping[str, Any]:
        from joserfc import jwt
        from joserfc.errors import JoseError
        from joserfc.jwk import KeySet

        keys = KeySet.import_key_set(self._ask("GET", str(provider["jwks_uri"])))  # type: ignore[arg-type]  # checked there
        registry = jwt.JWTClaimsRegistry(
            now=self._clock.wall_ns() // 1_000_000_000,
            leeway=LEEWAY_S,
            iss={"essential": True, "value": provider["issuer"]},
            aud={"essential": True, "value": self.settings.client},
            sub={"essential": True},
            exp={"essential": True},
            nonce={"essential": True, "value": nonce},
        )
        try:
            found = jwt.decode(token, keys, algorithms=list(ALGORITHMS))
            registry.validate(found.claims)
        except (JoseError, ValueError) as error:
            raise OpenIdRefused(
                f"{self.settings.issuer} answers with a token that does not hold: {error}"
            ) from error
        return found.claims

    def _identity(self, claims: Mapping[str, Any]) -> Identity:
        settings = self.settings
        name, groups = claims.get(settings.name_claim), claims.get(settings.groups_claim, [])
        if not isinstance(name, str) or not name.strip():
            raise OpenIdRefused(f"{settings.issuer} gives no {settings.name_claim}: see `name_claim`")
        own = {groups} if isinstance(groups, str) else {str(one) for one in groups or ()}
        roles = [Role.of(role) for group, role in settings.groups.items() if group in own]
        if not roles:
            raise OpenIdRefused(f"{name} is in no group that may come in here")
        return Identity(name.strip(), max(roles))

    @property
    def _return(self) -> str:
        return f"{self.settings.url.rstrip('/')}/{RETURN}"

    def _described(self) -> Mapping[str, Any]:
        """What the provider says of itself (OpenID Connect Discovery 1.0 §4)."""
        if not self._provider:
            issuer = self.settings.issuer
            found = self._ask("GET", f"{issuer.rstrip('/')}/.well-known/openid-configuration")
            if found.get("issuer") != issuer:
                said = str(found.get("issuer"))
                raise OpenIdRefused(f"{issuer} calls itself {said:.200}: write `issuer` as it does")
            self._provider = found
        return self._provider

    def _ask(
        self,
        method: str,
        url: str,
        form: Mapping[str, str] | None = None,
        more: Mapping[str, str] | None = None,
    ) -> Mapping[str, Any]:
        host, body = urlsplit(url).hostname, None if form is None else urlencode(form)
        headers = {
            "Accept": "application/json",
            "Content-Type": "application/x-www-form-urlencoded",
            **(more or {}),
        }
        try:
            reply = send(
                method,
                url,
                body,
                headers,
                timeout_s=TIMEOUT_S,
                bytes_max=ANSWER_BYTES_MAX,
                ca=self.settings.ca,
            )
            found = json.loads(reply.body)
        except (*REQUEST_ERRORS, ValueError, RecursionError) as error:
            raise OpenIdRefused(f"{host} cannot be asked: {str(error) or type(error).__name__}") from error
        if reply.status != 200 or not isinstance(found, dict):
            why = found.get("error_description") or found.get("error") if isinstance(found, dict) else ""
            raise OpenIdRefused(f"{host} refuses: {reply.status} {why or reply.reason}")
        return found
