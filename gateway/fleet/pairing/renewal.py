"""The gateway's TLS client context for its server, and the renewal of its certificate."""

from __future__ import annotations

import contextlib
import ssl
from http import HTTPStatus
from typing import Final

from gateway.aio.http.blocking import REQUEST_ERRORS
from gateway.aio.tls import verifying_context
from gateway.fleet.errors import FleetError, SourceUnavailableError
from gateway.fleet.joining import read_identity, write_certificate
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.connection import create_connection, describe_error
from gateway.fleet.pairing.tls import CERTIFICATE_PATH, fleet_context

CERTIFICATE_BYTES_MAX: Final = 16_000


def client_context(locations: Locations) -> ssl.SSLContext:
    """Return the TLS context for connections to `Identity.url`. Raises `FleetError`.

    A paired gateway presents its certificate, and accepts only a server certified by its fleet's CA. With a
    plain web server it presents no certificate, and checks the name and dates as a browser does.
    """
    identity = read_identity(locations)
    try:
        if identity is None or not identity.is_paired:
            authority = locations.authority if locations.authority.exists() else None
            return verifying_context(file=authority)
        context = fleet_context(ssl.PROTOCOL_TLS_CLIENT, locations.authority.read_text())
        context.load_cert_chain(locations.certificate, locations.signing_key, password=b"")
    except (OSError, ValueError) as error:
        raise FleetError(
            f"cannot use the certificates in {locations.agent} ({error}): pair or join again"
        ) from error
    return context


def renew_certificate(locations: Locations) -> bool:
    """Request a new certificate from the fleet server, which decides by its own clock whether one is due.

    Return True if the certificate was renewed; the caller then needs a new `client_context`. Call this after
    a response with status 401 or with the `Renew-Certificate` header. It also works with an expired
    certificate. Blocks. Raises `SourceUnavailableError`, or `FleetError` if the server rejects the request.
    """
    identity = read_identity(locations)
    if identity is None or not identity.is_paired:
        return False
    url = identity.url
    connection = create_connection(url, client_context(locations), locations)
    try:
        with contextlib.closing(connection):
            status, _, body = connection.fetch(
                "POST", CERTIFICATE_PATH, b"", truncate_at=CERTIFICATE_BYTES_MAX
            )
    except REQUEST_ERRORS as error:
        raise SourceUnavailableError(
            f"{url}: cannot renew the certificate: {describe_error(error)}"
        ) from error
    if status == HTTPStatus.NO_CONTENT:
        return False
    if status != HTTPStatus.OK:
        kind = SourceUnavailableError if status >= HTTPStatus.INTERNAL_SERVER_ERROR else FleetError
        raise kind(f"{url}: cannot renew the certificate: {body.decode(errors='replace').strip()}")
    write_certificate(locations, body)
    return True
