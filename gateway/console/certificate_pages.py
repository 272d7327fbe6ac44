"""Routes to view or replace the console's TLS certificate, and to download its self-generated
CA certificate.
"""

from __future__ import annotations

from typing import Final

import msgspec
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from gateway.api.certificates import CertificateInfo
from gateway.api.management.gateway_link import GatewayLink
from gateway.api.request import ApiError
from gateway.api.web.server_tls import NoCertificateError, ServerTls
from gateway.console.request_bodies import read_body
from gateway.console.responses import to_http_response
from gateway.console.visitors import Visitors, check_csrf, client_address, proxy_user_of

BYTES_MAX: Final = 1 << 18


class Upload(msgspec.Struct, frozen=True, kw_only=True):
    """A custom certificate followed by its chain, and its private key, both in PEM format."""

    certificate: str
    key: str


class CertificatePages:
    """Serves `/api/v1/certificate` and `/authority.pem`. The private key is never sent to the gateway."""

    def __init__(self, tls: ServerTls, gateway: GatewayLink, visitors: Visitors) -> None:
        self._tls: Final = tls
        self._gateway: Final = gateway
        self._visitors: Final = visitors

    def routes(self) -> tuple[Route, ...]:
        """Return the routes. They must precede the catch-all route that forwards to the gateway."""
        return (
            Route("/authority.pem", self._authority),
            Route("/api/v1/certificate", self._handle_certificate, methods=["GET", "PUT", "DELETE"]),
        )

    async def _authority(self, _request: Request) -> Response:
        """Serve the CA certificate that browsers can import. It is public."""
        data = self._tls.authority()
        if data is None:
            return Response(
                "this console has no self-generated certificate authority", 404, media_type="text/plain"
            )
        headers = {"Content-Disposition": 'attachment; filename="edge-gateway.crt"'}
        return Response(data, 200, headers, "application/x-x509-ca-cert")

    async def _handle_certificate(self, request: Request) -> Response:
        visitor = await self._visitors.find(request)
        if visitor is None:
            raise ApiError(401, "log in, or send the header `Authorization: Bearer TOKEN`")
        if request.method == "GET":
            return _info_response(self._tls.info)
        check_csrf(request, visitor)
        if not visitor.may("administrator"):
            raise ApiError(403, f"{visitor.name} has the role {visitor.role}", expected="administrator")
        if self._tls.info is None:
            raise ApiError(
                409, "TLS is disabled for this console", expected="console: {listen: …, tls: auto}"
            )
        upload = _parse_upload(await read_body(request, BYTES_MAX)) if request.method == "PUT" else None
        authorisation = await self._gateway.request(
            request.method,
            "/certificate",
            credential=visitor.credential,
            proxy_user=proxy_user_of(request),
            peer=client_address(request),
        )
        if authorisation.code >= 400:
            return to_http_response(authorisation)
        try:
            if upload is None:
                response = _info_response(await self._tls.remove_custom())
                # cancel the HSTS policy that was sent with the custom certificate
                response.headers["Strict-Transport-Security"] = "max-age=0"
                return response
            return _info_response(await self._tls.install(upload.certificate.encode(), upload.key.encode()))
        except NoCertificateError as error:
            raise ApiError(400, str(error), field="certificate") from error


def _info_response(info: CertificateInfo | None) -> Response:
    return Response(msgspec.json.encode(info), 200, media_type="application/json")


def _parse_upload(body: bytes) -> Upload:
    try:
        return msgspec.json.decode(body, type=Upload)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise ApiError(400, str(error)) from error
