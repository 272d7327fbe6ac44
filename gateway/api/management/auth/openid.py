"""Login through an external provider: OpenID Connect Core 1.0, the authorization code flow with PKCE (RFC
7636).
"""

from __future__ import annotations

import base64
import hashlib
import json
import logging
import secrets
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, urlencode, urlsplit

import msgspec

from gateway.aio.http.blocking import REQUEST_ERRORS
from gateway.aio.http.single_request import send
from gateway.config.keys.console import ConsoleOpenId
from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.core.role import Role

_log = logging.getLogger("gateway.management")

# Limit (Console): Time for one request to the OpenID provider.
# Beyond: The login fails.
TIMEOUT_S: Final = 10.0
RESPONSE_BYTES_MAX: Final = 1 << 20
PENDING_LOGINS_MAX: Final = 200  # maximum logins in progress
LOGIN_TIMEOUT_NS: Final = 10 * 60_000_000_000  # time for the user to log in at the provider
GROUPS_LOGGED_MAX: Final = 50
LEEWAY_S: Final = 120  # allowed clock skew
RETURN: Final = "openid-return"  # the page to which the provider redirects browsers
ALGORITHMS: Final = ("RS256", "PS256", "ES256", "EdDSA", "RS384", "RS512", "ES384", "ES512")


class OpenIdError(GatewayError):
    """An OpenID login failed. The message gives the reason."""


class Identity(msgspec.Struct, frozen=True):
    """The user that the provider identified, and the role that their groups map to."""

    name: str
    role: Role


class _PendingLogin(msgspec.Struct, frozen=True):
    nonce: str
    verifier: str
    begun_ns: int


class OpenId:
    """The client for one OpenID provider. Methods that contact it block."""

    def __init__(self, settings: ConsoleOpenId, *, clock: Clock) -> None:
        self.settings: Final = settings
        self._clock: Final = clock
        self._pending: Final[dict[str, _PendingLogin]] = {}
        self._provider: Mapping[str, Any] = {}

    def start_login(self) -> tuple[str, str]:
        """Start a login.

        Return the authorisation URL and the state that the browser must send back. Raises `OpenIdError`.
        """
        state, nonce, verifier = (secrets.token_urlsafe(32) for _ in range(3))
        now_ns = self._clock.monotonic_ns()
        for key, login in list(self._pending.items()):
            if now_ns - login.begun_ns > LOGIN_TIMEOUT_NS or len(self._pending) >= PENDING_LOGINS_MAX:
                del self._pending[key]
        self._pending[state] = _PendingLogin(nonce, verifier, now_ns)
        digest = hashlib.sha256(verifier.encode()).digest()
        params = {
            "response_type": "code",
            "client_id": self.settings.client,
            "redirect_uri": self._redirect_uri,
            "scope": " ".join(["openid", *self.settings.scopes]),
            "state": state,
            "nonce": nonce,
            "code_challenge": base64.urlsafe_b64encode(digest).decode().rstrip("="),
            "code_challenge_method": "S256",
        }
        address = str(self._metadata()["authorization_endpoint"])
        return f"{address}{'&' if '?' in address else '?'}{urlencode(params)}", state

    def finish(self, state: str, code: str) -> Identity:
        """Exchange the authorisation code and return the user's identity. Raises `OpenIdError`."""
        pending = self._pending.pop(state, None)
        if pending is None or self._clock.monotonic_ns() - pending.begun_ns > LOGIN_TIMEOUT_NS:
            raise OpenIdError("this login has expired: try again")
        provider, settings = self._metadata(), self.settings
        form = {
            "grant_type": "authorization_code",
            "code": code,
            "redirect_uri": self._redirect_uri,
            "client_id": settings.client,
            "code_verifier": pending.verifier,
        }
        headers = {}
        if settings.secret_file is not None:
            secret = read_bounded(Path(settings.secret_file), SECRET_BYTES_MAX).decode().strip()
            if "client_secret_post" in provider.get("token_endpoint_auth_methods_supported", ()):
                form["client_secret"] = secret
            else:  # RFC 6749 §2.3.1: every provider that issues secrets supports HTTP Basic
                credentials = f"{quote(settings.client, safe='')}:{quote(secret, safe='')}"
                headers["Authorization"] = f"Basic {base64.b64encode(credentials.encode()).decode()}"
        response = self._request("POST", str(provider["token_endpoint"]), form, headers)
        claims = self._verify_token(str(response.get("id_token", "")), pending.nonce, provider)
        is_complete = settings.name_claim in claims and settings.groups_claim in claims
        if not is_complete and "userinfo_endpoint" in provider and "access_token" in response:
            claims = {**self._user_info(provider, str(response["access_token"]), claims["sub"]), **claims}
        return self._identity(claims)

    def _user_info(self, provider: Mapping[str, Any], token: str, subject: str) -> Mapping[str, Any]:
        """Return the claims at the UserInfo endpoint (OpenID Connect Core 1.0 §5.3)."""
        headers = {"Authorization": f"Bearer {token}"}
        try:
            claims = self._request("GET", str(provider["userinfo_endpoint"]), None, headers)
        except OpenIdError as error:
            raise OpenIdError(
                f"the ID token lacks the name or the groups, and UserInfo failed: {error}"
            ) from error
        if claims.get("sub") != subject:
            raise OpenIdError(f"{self.settings.issuer} returned UserInfo for another user than its ID token")
        return claims

    def _verify_token(self, token: str, nonce: str, provider: Mapping[str, Any]) -> Mapping[str, Any]:
        from joserfc import jwt
        from joserfc.errors import JoseError
        from joserfc.jwk import KeySet

        keys = KeySet.import_key_set(self._request("GET", str(provider["jwks_uri"])))  # type: ignore[arg-type]  # checked there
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
            decoded = jwt.decode(token, keys, algorithms=list(ALGORITHMS))
            registry.validate(decoded.claims)
        except (JoseError, ValueError) as error:
            raise OpenIdError(f"{self.settings.issuer} returned an invalid token: {error}") from error
        return decoded.claims

    def _identity(self, claims: Mapping[str, Any]) -> Identity:
        settings = self.settings
        name, groups = claims.get(settings.name_claim), claims.get(settings.groups_claim, [])
        if not isinstance(name, str) or not name.strip():
            raise OpenIdError(
                f"{settings.issuer} did not provide the claim {settings.name_claim}: see `name_claim`"
            )
        elsewhere = claims.get("_claim_names")  # OpenID Connect Core 1.0 §5.6.2
        if not groups and isinstance(elsewhere, dict) and settings.groups_claim in elsewhere:
            raise OpenIdError(
                f"the provider sent a reference instead of the groups of {name}, as Entra ID does above 200 "
                "groups: have it send only the groups of this application, or use `groups_claim: roles`"
            )
        user_groups = (
            {groups} if isinstance(groups, str) else {str(user_group) for user_group in groups or ()}
        )
        roles = [Role.of(role) for group, role in settings.groups.items() if group in user_groups]
        if not roles:
            listed = ", ".join(sorted(user_groups)[:GROUPS_LOGGED_MAX])
            _log.warning(
                "an OpenID user is in none of the groups under `console.openid.groups`",
                extra={"user": name, "claim": settings.groups_claim, "groups": listed or "none"},
            )
            raise OpenIdError(f"{name} is not in any group that may log in")
        return Identity(name.strip(), max(roles))

    @property
    def _redirect_uri(self) -> str:
        return f"{self.settings.url.rstrip('/')}/{RETURN}"

    def _metadata(self) -> Mapping[str, Any]:
        """Return the provider's metadata, cached after the first request (OpenID Connect
        Discovery 1.0 §4).
        """
        if not self._provider:
            issuer = self.settings.issuer
            metadata = self._request("GET", f"{issuer.rstrip('/')}/.well-known/openid-configuration")
            if metadata.get("issuer") != issuer:
                reported_issuer = str(metadata.get("issuer"))
                raise OpenIdError(
                    f"{issuer} reports its issuer as {reported_issuer:.200}: set `issuer` to that value"
                )
            self._provider = metadata
        return self._provider

    def _request(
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
                bytes_max=RESPONSE_BYTES_MAX,
                ca=self.settings.ca,
                proxy=self.settings.proxy,
            )
            parsed = json.loads(reply.body)
        except (*REQUEST_ERRORS, ValueError, RecursionError) as error:
            raise OpenIdError(
                f"the request to {host} failed: {str(error) or type(error).__name__}"
            ) from error
        if reply.status != 200 or not isinstance(parsed, dict):
            description = (
                parsed.get("error_description") or parsed.get("error") if isinstance(parsed, dict) else ""
            )
            raise OpenIdError(f"{host} rejected the request: {reply.status} {description or reply.reason}")
        return parsed
