"""The gateway's side of pairing by code, which blocks and polls until an operator enters the code on the
server.
"""

from __future__ import annotations

import contextlib
import hashlib
import ssl
import time
from collections.abc import Callable
from http import HTTPStatus
from typing import Final, TypeVar

import msgspec

from gateway.aio.http.blocking import REQUEST_ERRORS
from gateway.fleet.errors import FleetError, SourceUnavailableError
from gateway.fleet.identity import Identity, Member
from gateway.fleet.joining import check_can_join, join, keys_for_joining
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.code import VALID_S, PairingCode, new_code
from gateway.fleet.pairing.connection import create_connection, describe_error
from gateway.fleet.pairing.exchange import (
    CONFIRMATION_PATH,
    HELLO_PATH,
    Admission,
    Challenge,
    Confirmation,
    GatewaySide,
    PairingProofError,
    Welcome,
)

POLL_INTERVAL_S: Final = 2.0

T = TypeVar("T")


class _Server:
    """A connection to the fleet server.

    Its certificate cannot be verified yet, so the proofs cover it instead.
    """

    def __init__(self, url: str, locations: Locations) -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        self.url: Final = url
        self.connection: Final = create_connection(url, context, locations)
        self.sha256 = b""  # hash of the server's certificate on the current connection

    def post(self, path: str, message: object, response_type: type[T]) -> T | None:
        """Post a message and return the decoded response, or None for 204 No Content.

        Raises `SourceUnavailableError` and `FleetError`.
        """
        connection = self.connection
        try:
            connection.request(
                "POST", path, msgspec.json.encode(message), {"Content-Type": "application/json"}
            )
            assert isinstance(connection.sock, ssl.SSLSocket)
            self.sha256 = hashlib.sha256(connection.sock.getpeercert(binary_form=True) or b"").digest()
            with connection.getresponse() as response:
                status, body = response.status, response.read()
        except REQUEST_ERRORS as error:
            connection.close()
            raise SourceUnavailableError(f"cannot reach {self.url}: {describe_error(error)}") from error
        if status == HTTPStatus.NO_CONTENT:
            return None
        if status in {HTTPStatus.FORBIDDEN, HTTPStatus.SERVICE_UNAVAILABLE}:
            kind = FleetError if status == HTTPStatus.FORBIDDEN else SourceUnavailableError
            raise kind(f"{self.url} rejected the request: {body[:500].decode(errors='replace').strip()}")
        try:
            return msgspec.json.decode(body, type=response_type)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
            raise FleetError(
                f"{self.url} responded with status {status} and is not a fleet server. For a plain web "
                "server, use `gateway fleet join`"
            ) from None


def pair(
    locations: Locations,
    url: str,
    name: str,
    *,
    show: Callable[[PairingCode], None],
    valid_s: float = VALID_S,
    ask_s: float = POLL_INTERVAL_S,
) -> Member:
    """Join the fleet of the server at `url`. Raises `FleetError`, in which case nothing has changed locally.

    `show(code)` is called once the server has responded.
    """
    check_can_join(locations)
    keys, code = keys_for_joining(locations), new_code()
    side = GatewaySide(code, gateway=name, signing_key=keys.signing_key, encryption_key=keys.encryption_key)
    server = _Server(url, locations)
    with contextlib.closing(server.connection):
        challenge = server.post(HELLO_PATH, side.hello, Challenge)
        show(code)
        challenge = challenge or _await_challenge(server, side, valid_s, ask_s)
        admission = _prove(server, side, challenge)
    return join(
        locations,
        Identity(gateway=admission.gateway, group=admission.group, url=url, is_paired=True),
        root=admission.root,
        authority=admission.authority.encode(),
        certificate=admission.certificate.encode(),
        keys=keys,
    )


def _await_challenge(server: _Server, side: GatewaySide, valid_s: float, ask_s: float) -> Challenge:
    deadline_s, last_error = time.monotonic() + valid_s, ""
    while time.monotonic() + ask_s < deadline_s:
        time.sleep(ask_s)
        try:
            challenge, last_error = server.post(HELLO_PATH, side.hello, Challenge), ""
        except SourceUnavailableError as error:
            challenge, last_error = None, str(error)
        if challenge is not None:
            return challenge
    reason = last_error or "it was not entered on the fleet server"
    raise FleetError(f"the pairing code has expired: {reason}. Run the command again for a new one")


def _prove(server: _Server, side: GatewaySide, challenge: Challenge) -> Admission:
    try:
        welcome = server.post(CONFIRMATION_PATH, side.confirm(challenge, server.sha256), Welcome)
        if welcome is None:
            raise PairingProofError("the server sent no welcome message")
        return side.open(welcome)
    except PairingProofError as error:
        with contextlib.suppress(FleetError):  # this only saves the operator on the server from waiting
            server.post(CONFIRMATION_PATH, Confirmation(code=side.hello.code), Welcome)
        raise PairingProofError(
            f"{server.url} did not prove that it knows the code. A different code was entered there, or the "
            "connection is intercepted, for example by a TLS proxy. Run the command again for a new code"
        ) from error
