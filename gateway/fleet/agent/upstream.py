"""A blocking client for the gateway's update server: its fleet server, or a plain web server."""

from __future__ import annotations

import importlib.util
import logging
import re
import ssl
from datetime import datetime
from http import HTTPStatus
from typing import Final

import msgspec

from gateway.core.clock import Clock
from gateway.core.clock_grace import NO_GRACE, ClockGrace
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import FLEET_CLOCK_GRACE
from gateway.fleet.agent.transport.web import Downloader, Reply, Sink, WebClient
from gateway.fleet.diagnostics import UPLOAD_PATH, Chunk
from gateway.fleet.errors import FleetError, NotPublishedError, SourceUnavailableError
from gateway.fleet.identity import Identity
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.renewal import client_context, renew_certificate
from gateway.fleet.pairing.tls import NO_CHECK_TIME
from gateway.fleet.report import Orders, Report
from gateway.fleet.settings import FleetSettings

_log = logging.getLogger("gateway.fleet")

CHECK_IN_PATH: Final = "v1/check-in"
ORDERS_BYTES_MAX: Final = 256_000
# RFC 5280 §4.1.2.5: a sequence of two times, each a UTCTime or a GeneralizedTime.
_VALIDITY: Final = re.compile(rb"\x30[\x1e\x20\x22](?:(?:\x17\x0d|\x18\x0f)(\d{12,14})Z){2}")
_NOT_YET_VALID: Final = 9  # X509_V_ERR_CERT_NOT_YET_VALID
_EXPIRED: Final = 10  # X509_V_ERR_CERT_HAS_EXPIRED
_SUCCESS: Final = frozenset({HTTPStatus.OK, HTTPStatus.PARTIAL_CONTENT})


class Upstream:
    """The update server as a `Source`.

    Every method raises `SourceUnavailableError`, or `FleetError` for unusable keys.
    """

    def __init__(
        self, locations: Locations, identity: Identity, settings: FleetSettings, clock: Clock
    ) -> None:
        self._locations: Final = locations
        self._identity: Final = identity
        self._settings: Final = settings
        self._clock: Final = clock
        self._proxy: Final = settings.proxy
        self._web: WebClient | None = None
        self._curl: Downloader | None = None
        self._ignores_dates = False
        self._grace_warning = ""  # set if the grace period is why dates are ignored
        self._earlier_bytes = 0  # bytes received on connections that are now closed
        self.protocol = ""
        self.certificate_warning = ""  # set while only the grace period lets the server's certificate pass

    @property
    def received_bytes(self) -> int:
        """The total size of all responses, including their headers."""
        return self._earlier_bytes + sum(
            client.received_bytes for client in (self._web, self._curl) if client
        )

    def prefer_newer_protocols(self) -> None:
        """Use HTTP/2 and HTTP/3 if libcurl is installed and the server supports them.

        The fleet server supports only HTTP/1.1. A speed limit also needs HTTP/1.1, where TCP flow control
        slows the sender.
        """
        is_applicable = self._identity.url.startswith("https:") and not self._identity.is_paired
        if is_applicable and not self._settings.bytes_per_s and importlib.util.find_spec("pycurl"):
            from gateway.fleet.agent.transport.curl import CurlClient

            authority = self._locations.authority if self._locations.authority.exists() else None
            self._curl = CurlClient(self._identity.url, authority=authority, proxy=self._proxy)

    def read(self, path: str, bytes_max: int) -> bytes:
        """Return the whole file at a path in the repository. See `Source.read`."""
        data = bytearray()

        def sink(offset: int, chunk: bytes) -> None:
            data[offset:] = chunk

        self.download(path, sink, offset=0, bytes_max=bytes_max)
        return bytes(data)

    def download(self, path: str, sink: Sink, *, offset: int, bytes_max: int) -> None:
        """Download a file from `offset` into `sink`, like `Downloader.download`.

        Also raises `NotPublishedError`.
        """
        client = self._curl or self._client()
        try:
            reply = client.download(path, sink, offset=offset, bytes_max=bytes_max)
        except SourceUnavailableError as error:
            if not self._try_fallback(error):
                raise
            self.download(path, sink, offset=offset, bytes_max=bytes_max)
            return
        self.protocol = client.protocol
        self.certificate_warning = self._grace_warning if self._ignores_dates else ""
        # Object stores return 403 for missing files.
        is_forbidden = reply.status == HTTPStatus.FORBIDDEN and not self._identity.is_paired
        if reply.status == HTTPStatus.NOT_FOUND or is_forbidden:
            raise NotPublishedError(f"{client.url} has no file {path} (status {reply.status})")
        if reply.status not in _SUCCESS:
            raise SourceUnavailableError(f"{client.url}/{path}: {_describe_error(reply)}")

    def check_in(self, report: Report) -> Orders:
        """Send a report and return the server's orders.

        Renew the gateway's certificate if the server requests that.
        """
        body = msgspec.json.encode(report)
        reply = self._client().post(CHECK_IN_PATH, body, bytes_max=ORDERS_BYTES_MAX)
        if reply.status == HTTPStatus.UNAUTHORIZED and self._renew():
            reply = self._client().post(CHECK_IN_PATH, body, bytes_max=ORDERS_BYTES_MAX)
        elif "renew-certificate" in reply.fields:
            try:
                self._renew()
            # the orders are still valid, and the server will request the renewal again
            except FleetError as error:
                _log.warning("certificate renewal failed", extra={"reason": str(error)})
        if reply.status != HTTPStatus.OK:
            raise SourceUnavailableError(f"{self._identity.url}: {_describe_error(reply)}")
        try:
            return msgspec.json.decode(reply.body, type=Orders)
        except DECODE_ERRORS as error:
            raise SourceUnavailableError(
                f"{self._identity.url}: invalid check-in response: {error}"
            ) from error

    def upload(self, chunk: Chunk) -> None:
        """Send a part of a file that the fleet server has requested."""
        path = UPLOAD_PATH.removeprefix("/")
        reply = self._client().post(path, msgspec.json.encode(chunk), bytes_max=ORDERS_BYTES_MAX)
        if reply.status != HTTPStatus.NO_CONTENT:
            raise SourceUnavailableError(f"{self._identity.url}: {_describe_error(reply)}")

    def close(self) -> None:
        """Close the connections. The next request reconnects with the certificates that are current then."""
        self._earlier_bytes = self.received_bytes
        for client in (self._web, self._curl):
            if client is not None:
                client.close()
        self._web = self._curl = None
        self._ignores_dates = self._ignores_dates and not self._clock.is_synchronised()

    def _renew(self) -> bool:
        """Request a new certificate and return whether one was issued.

        The server's clock decides whether it is due.
        """
        if not renew_certificate(self._locations):
            return False
        self.close()
        _log.info("gateway certificate renewed")
        return True

    def _client(self) -> WebClient:
        if self._web is None:
            context = client_context(self._locations) if self._identity.url.startswith("https:") else None
            if context is not None and self._ignores_dates:
                context.verify_flags |= NO_CHECK_TIME
            self._web = WebClient(
                self._identity.url, context=context, proxy=self._proxy, bytes_per_s=self._settings.bytes_per_s
            )
        return self._web

    def _try_fallback(self, error: SourceUnavailableError) -> bool:
        """Switch to a fallback after this error, and return whether there is one.

        An unsynchronised clock cannot validate a certificate's dates, so they are then ignored. Its issuer
        and name are still checked, and downloads are verified by their own signatures. The same applies to an
        expired certificate during the grace period after an upgrade.
        """
        cause = error.__cause__
        code = cause.verify_code if isinstance(cause, ssl.SSLCertVerificationError) else None
        if code in {_NOT_YET_VALID, _EXPIRED} and not self._ignores_dates:
            if not self._clock.is_synchronised():
                self._grace_warning = ""
            elif code == _EXPIRED and (grace := self._read_grace()).is_active:
                self._grace_warning = grace.describe_acceptance("the update server's certificate has expired")
            else:
                self.certificate_warning = ""
                return False
            self.close()
            self._ignores_dates = True
            return True
        # fall back from libcurl only if it has never succeeded
        if self._curl is None or self._curl.protocol:
            return False
        self.close()
        return True

    def _read_grace(self) -> ClockGrace:
        """Return the grace period that the gateway has saved for the agent, if any."""
        file = AtomicFile(RealFileSystem(), self._locations.agent / FLEET_CLOCK_GRACE)
        try:
            return ClockGrace(self._clock, file.read_json(int, default=NO_GRACE))
        except StorageError as error:
            _log.warning("cannot read the grace period", extra={"reason": str(error)})
            return ClockGrace(self._clock)


def certificate_end_ms(locations: Locations) -> int:
    """Return when the gateway's certificate expires, or 0 if it has no readable certificate.

    This avoids an X.509 library, which would need a fifth more memory.
    """
    try:
        matched = _VALIDITY.search(ssl.PEM_cert_to_DER_cert(locations.certificate.read_text()))
        digits = "" if matched is None else matched[1].decode()
        year = "%Y" if len(digits) == len("YYYYMMDDHHMMSS") else "%y"
        return int(datetime.strptime(f"{digits}Z", f"{year}%m%d%H%M%S%z").timestamp()) * 1000
    except (OSError, ValueError):  # connecting reports what is wrong with the certificate
        return 0


def _describe_error(reply: Reply) -> str:
    """Describe an error response, using the server's own message if it is plain text."""
    if "location" in reply.fields:
        return f"it has moved to {reply.fields['location']:.200}: join again with the new address"
    is_text = reply.fields.get("content-type", "").startswith("text/plain")
    message = " ".join(reply.body.decode(errors="replace").split()) if is_text else ""
    phrase = next((status.phrase for status in HTTPStatus if status == reply.status), "refused")
    return f"{message or phrase:.500} (status {reply.status})"
