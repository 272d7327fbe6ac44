"""Issue application tokens with the OAuth 2.0 client credentials grant (RFC 6749 §4.4), and publish their
keys.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Mapping
from typing import Final
from urllib.parse import parse_qs, unquote_plus

import msgspec
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from gateway.cluster.storage.applications.issuer import InvalidCredentialsError, TokenIssuer
from gateway.cluster.storage.applications.scopes import InvalidScopeError
from gateway.core.errors import GatewayError

TOKEN_PATH: Final = "/oauth2/token"  # noqa: S105 - a URL path, not a secret
KEYS_PATH: Final = "/.well-known/jwks.json"
BODY_BYTES_MAX: Final = 16 << 10
_FORM: Final = "application/x-www-form-urlencoded"
_NO_CACHE_HEADERS: Final = {"Cache-Control": "no-store", "Pragma": "no-cache"}  # RFC 6749 §5.1

# RFC 6749 §5.2 forbids these characters in a description
_DESCRIPTION_ESCAPES: Final = str.maketrans('"\\', "'/")


class _OAuthError(Exception):
    """An OAuth 2.0 error response (RFC 6749 §5.2)."""

    def __init__(self, error: str, description: str, status: int = 400) -> None:
        super().__init__(description)
        self.error: Final = error
        self.status: Final = status


class TokenEndpoint:
    """The Starlette routes that issue tokens and publish the keys that verify them."""

    def __init__(self, issuer: TokenIssuer) -> None:
        self._issuer: Final = issuer

    def routes(self) -> tuple[Route, ...]:
        """Return the token route and the key set route."""
        return (
            Route(TOKEN_PATH, self._token, methods=["POST"]),
            Route(KEYS_PATH, self._keys, methods=["GET"]),
        )

    async def _token(self, request: Request) -> Response:
        try:
            fields = await _parse_form(request)
            id_, secret = _credentials_of(request, fields)
            peer = request.client.host if request.client is not None else ""
            issued = await self._issuer.issue(id_, secret, peer, fields.get("scope"))
        except _OAuthError as rejection:
            return _error_response(rejection, request)
        except InvalidCredentialsError as error:
            return _error_response(_OAuthError("invalid_client", str(error), 401), request)
        except InvalidScopeError as error:
            return _error_response(_OAuthError("invalid_scope", str(error)), request)
        except GatewayError as error:
            return _error_response(_OAuthError("temporarily_unavailable", str(error), 503), request)
        body = {"access_token": issued.token, "token_type": "Bearer", "expires_in": issued.expires_in_s}
        if "scope" in fields:
            body["scope"] = fields["scope"]
        return _json(body, 200, _NO_CACHE_HEADERS)

    async def _keys(self, _request: Request) -> Response:
        headers = {"Cache-Control": "public, max-age=60"}
        return Response(self._issuer.key_set(), 200, headers, "application/json")


def _credentials_of(request: Request, fields: Mapping[str, str]) -> tuple[str, str]:
    """Return the client ID and secret from the Authorization header or the form (RFC 6749 §2.3.1)."""
    grant = fields.get("grant_type", "")
    if not grant:
        raise _OAuthError("invalid_request", "grant_type: found nothing, expected client_credentials")
    if grant != "client_credentials":
        description = f"grant_type: found {grant!r:.50}, expected client_credentials"
        raise _OAuthError("unsupported_grant_type", description)
    scheme, _, basic = request.headers.get("authorization", "").partition(" ")
    if not scheme:
        return fields.get("client_id", ""), fields.get("client_secret", "")
    if "client_secret" in fields:
        raise _OAuthError(
            "invalid_request",
            "found a secret in both the header and the form, expected it in only one of them",
        )
    if scheme.lower() != "basic":
        raise _OAuthError("invalid_client", f"found the scheme {scheme!r:.50}, expected Basic", 401)
    try:
        id_, _, secret = base64.b64decode(basic, validate=True).decode().partition(":")
    except (binascii.Error, ValueError):
        raise _OAuthError("invalid_request", "malformed Authorization header") from None
    return unquote_plus(id_), unquote_plus(secret)


async def _parse_form(request: Request) -> dict[str, str]:
    """Parse the form in the request body. Fields without a value are treated as omitted (RFC 6749 §3.2)."""
    kind = request.headers.get("content-type", "").partition(";")[0].strip().lower()
    if kind != _FORM:
        raise _OAuthError("invalid_request", f"Content-Type: found {kind!r:.50}, expected {_FORM}")
    body = b""
    async for part in request.stream():
        body += part
        if len(body) > BODY_BYTES_MAX:
            raise _OAuthError("invalid_request", f"found over {BODY_BYTES_MAX} bytes, expected fewer", 413)
    try:
        fields = parse_qs(body.decode(), errors="strict", max_num_fields=20)
    except ValueError:
        raise _OAuthError("invalid_request", "malformed form data") from None
    for name, texts in fields.items():
        if len(texts) > 1:
            raise _OAuthError("invalid_request", f"{name:.50}: found {len(texts)} times, expected once")
    return {name: texts[0] for name, texts in fields.items()}


def _error_response(rejection: _OAuthError, request: Request) -> Response:
    headers = dict(_NO_CACHE_HEADERS)
    if rejection.status == 401 and "authorization" in request.headers:
        headers["WWW-Authenticate"] = 'Basic realm="applications"'
    if rejection.status == 503:
        headers["Retry-After"] = "5"
    description = str(rejection).encode("ascii", "replace").decode().translate(_DESCRIPTION_ESCAPES)
    return _json({"error": rejection.error, "error_description": description}, rejection.status, headers)


def _json(body: dict[str, object], status: int, headers: Mapping[str, str]) -> Response:
    return Response(msgspec.json.encode(body), status, headers, "application/json")
