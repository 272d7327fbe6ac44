"""The client's own certificate, and the validation of server certificates.

A client link has the same certificate folder as a server link: `own`, `trusted` and `rejected`. The first
server that responds is trusted (trust on first use). The certificate of any other server stays in `rejected`
until the operator trusts it.
"""

from __future__ import annotations

import logging
import socket
import tempfile
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
from cryptography.hazmat.primitives.serialization import load_der_private_key, load_pem_private_key

from drivers.opcua.client.link import DEPRECATED_POLICIES, OpcUaLink
from drivers.opcua.security.certificates import (
    CertificateFolder,
    Identity,
    application_uris,
    is_pem,
    leaf_certificate,
)
from drivers.opcua.security.security_policies import KEY_BITS
from drivers.opcua.wire.chunks import ChannelError
from drivers.opcua.wire.status_codes import StatusCode
from gateway.aio.environment import current_environment
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError, LinkError
from gateway.disk.atomic_file import UNFINISHED, replace_file

DEPRECATED_KEY_BITS: Final = range(1024, KEY_BITS.stop)  # Basic256 and Basic128Rsa15 allow shorter keys
_log = logging.getLogger("gateway.opcua")


class ServerTrust:
    """The certificates of one client link.

    The methods block: they read files, and the first call generates a key.
    """

    def __init__(self, folder: Path, clock: Clock, *, pins: bool = True) -> None:
        """Without `pins`, the first server is accepted but not stored as trusted, as a test needs."""
        self._folder: Final = folder
        self._pins: Final = pins
        self._certificates: Final = CertificateFolder(folder)
        self._clock: Final = clock
        self.ends_ns: int | None = None  # expiry time of our certificate; None until it is loaded
        self.server_ends_ns: Mapping[str, int] = {}  # when the servers' certificates expire, by URL
        self._errors: Final[dict[str, str]] = {}  # why a server was last rejected, by URL
        self._accepted: Final[dict[str, bytes]] = {}  # the last accepted certificate chain, by URL
        # on a slow machine, key generation outlasts the connect timeout
        self._identity_lock: Final = threading.Lock()

    def open_identity(self) -> tuple[Identity, x509.Certificate, str]:
        """Return our identity, its parsed certificate and the application URI in it. Raises LinkError."""
        host = socket.gethostname()
        uri = f"urn:edge-gateway:{host}:{self._folder.name}"
        try:
            with self._identity_lock:
                identity = self._certificates.open_identity(uri, [host], self._clock.wall_ns())
        except ConfigError as error:
            raise LinkError(str(error)) from error
        self.ends_ns = identity.ends_ns
        certificate = x509.load_der_x509_certificate(identity.certificate)
        return identity, certificate, next(iter(application_uris(certificate)), uri)

    def check(self, sent: bytes | None, url: str, model: OpcUaLink) -> x509.Certificate:
        """Return the certificate of the server at `url`. Raises LinkError if it is not acceptable."""
        try:
            certificate = self._check(sent, url, model)
        except LinkError as error:
            # Log it here, because a link that is already down does not log a change of reason.
            if self._errors.get(url) != str(error):
                self._errors[url] = str(error)
                facts = {"link": self._folder.name, "url": url, "reason": str(error)}
                _log.warning("server certificate rejected", extra=facts)
            raise
        self._errors.pop(url, None)
        self._accepted[url] = sent or b""
        self._record_end(url, certificate)
        return certificate

    def recheck(self, url: str) -> None:
        """Raise LinkError if the certificate that `check` accepted for `url` is no longer trusted."""
        try:
            if not self._trusts_next_server():
                self._certificates.recheck(self._accepted[url])
        except OSError as error:
            facts = {"link": self._folder.name, "reason": str(error)}
            _log.error("cannot read the trusted certificates", extra=facts)
        except ChannelError as error:
            raise LinkError(f"the server's certificate is no longer trusted: {error.reason}") from error

    def _trusts_next_server(self) -> bool:
        trusted = self._folder / "trusted"
        return not trusted.is_dir() or not any(trusted.iterdir())

    def _record_end(self, url: str, certificate: x509.Certificate) -> None:
        end_ns = int(certificate.not_valid_after_utc.timestamp()) * 1_000_000_000
        self.server_ends_ns = {**self.server_ends_ns, url: end_ns}  # copied: another thread reads it

    def _check(self, sent: bytes | None, url: str, model: OpcUaLink) -> x509.Certificate:
        if not sent:
            raise LinkError("the server has no certificate: install one on the server, or set security: none")
        trusted = self._folder / "trusted"
        try:
            is_first = self._trusts_next_server()
            if is_first and not self._pins:
                with tempfile.TemporaryDirectory() as scratch:
                    return ServerTrust(Path(scratch), self._clock).check(sent, url, model)
            if is_first:
                pin_certificate(trusted / "server.der", leaf_certificate(sent))
                facts = {"link": self._folder.name, "file": str(trusted / "server.der")}
                _log.info(
                    "server certificate trusted on first use; other certificates will be rejected",
                    extra=facts,
                )
            now_ns = None if model.expired_certificate == "accept" else self._clock.wall_ns()
            key_bits = DEPRECATED_KEY_BITS if model.policy in DEPRECATED_POLICIES else KEY_BITS
            return self._certificates.check(sent, now_ns, key_bits=key_bits)
        except OSError as error:
            path = error.filename or trusted / "server.der"
            raise LinkError(f"cannot use the server's certificate: {path}: {error.strerror}") from error
        except ValueError as error:
            raise LinkError(f"cannot use the server's certificate: {error}") from error
        except ChannelError as error:
            is_other = error.status == StatusCode.BadCertificateUntrusted
            problem = (
                "the server's certificate differs from the trusted one"
                if is_other
                else "invalid server certificate"
            )
            advice = ""
            if error.status == StatusCode.BadCertificateTimeInvalid:
                self._record_end(url, x509.load_der_x509_certificate(leaf_certificate(sent)))
                advice = ": renew it on the server, or set expired_certificate: accept"
            raise LinkError(f"{problem}: {error.reason}{advice}") from error


def pin_certificate(path: Path, certificate: bytes) -> None:
    """Store the first trusted certificate. Blocks. Raises OSError."""
    path.parent.mkdir(parents=True, exist_ok=True)
    try:
        replace_file(current_environment().filesystem, path, certificate)
    except OSError:  # with a partial file in the folder, every server would be rejected
        path.with_name(path.name + UNFINISHED).unlink(missing_ok=True)
        raise


def load_user_certificate(cert: Path, key_file: Path) -> tuple[x509.Certificate, RSAPrivateKey]:
    """Load a user's certificate and private key from PEM or DER files. Raises LinkError."""
    try:
        data = cert.read_bytes()
        certificate = (
            x509.load_pem_x509_certificate(data) if is_pem(data) else x509.load_der_x509_certificate(data)
        )
    except (OSError, ValueError) as error:
        raise LinkError(f"{cert}: cannot read the certificate: {error}") from error
    try:
        data = key_file.read_bytes()
        key = load_pem_private_key(data, None) if is_pem(data) else load_der_private_key(data, None)
    except (OSError, ValueError, TypeError) as error:
        raise LinkError(f"{key_file}: cannot be read as an unencrypted private key: {error}") from error
    if not isinstance(key, RSAPrivateKey) or key.public_key() != certificate.public_key():
        raise LinkError(f"{key_file}: found a different key, expected the RSA key of {cert}")
    return certificate, key
