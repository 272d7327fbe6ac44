"""The fleet's certificate authority, which signs the certificates of gateways and fleet servers.

It is kept in the record store, so that the servers on other cluster members have it too. It cannot sign
updates.
"""

from __future__ import annotations

import datetime
import ssl
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import msgspec
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    load_pem_private_key,
    load_pem_public_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from gateway.api import certificates
from gateway.disk.atomic_file import replace_file
from gateway.disk.filesystem import RealFileSystem
from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Member
from gateway.fleet.pairing.tls import fleet_context
from gateway.fleet.server.storage.records import RecordStore

RECORDS: Final = "authority/"
DAY_S: Final = 24 * 3600
LIFE_S: Final = 90 * DAY_S  # lifetime of a gateway's certificate
RENEW_BEFORE_S: Final = 30 * DAY_S
_CLOCK_BEHIND_S: Final = 2 * DAY_S  # how far another cluster member's clock may be behind
_FILES: Final = (certificates.AUTHORITY, certificates.AUTHORITY_KEY)


class CertificateSubject(msgspec.Struct, frozen=True, kw_only=True):
    """The name, key and validity period in a gateway's certificate. Times are Unix seconds."""

    gateway: str
    signing_key: str
    begins_s: float
    ends_s: float

    def needs_renewal(self, now_s: float) -> bool:
        """Return whether the certificate needs renewal: it expires soon, or was dated by a clock that was far
        ahead.
        """
        return not self.begins_s <= now_s < self.ends_s - RENEW_BEFORE_S


def parse_subject(certificate: bytes) -> CertificateSubject:
    """Parse the subject of a DER certificate that TLS has already verified."""
    parsed = x509.load_der_x509_certificate(certificate)
    return CertificateSubject(
        gateway=str(parsed.subject.get_attributes_for_oid(NameOID.COMMON_NAME)[0].value),
        signing_key=parsed.public_key()
        .public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
        .decode(),
        begins_s=parsed.not_valid_before_utc.timestamp(),
        ends_s=parsed.not_valid_after_utc.timestamp(),
    )


def gateway_key(pem: str) -> ec.EllipticCurvePublicKey:
    """Parse a gateway's public key.

    Raises `FleetError` unless it has exactly the format of `Member.signing_key`.
    """
    try:
        key = load_pem_public_key(pem.encode())
    except (ValueError, UnsupportedAlgorithm):
        key = None
    if (
        not isinstance(key, ec.EllipticCurvePublicKey)
        or not isinstance(key.curve, ec.SECP256R1)
        or key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode() != pem
    ):
        raise FleetError("found no ECDSA P-256 public key in PEM, expected the gateway's key")
    return key


class Authority:
    """The fleet's CA, with the server's certificate and TLS context. Create it with `load_authority`."""

    def __init__(self, directory: Path, names: Iterable[str]) -> None:
        """Load the CA from `directory`, creating it if needed.

        `names` are this server's names. Raises `OSError`.
        """
        self._directory: Final = directory
        self._names: Final = tuple(names)
        self.server = certificates.prepare(directory, self._names)
        self.certificate: Final = (directory / certificates.AUTHORITY).read_text()
        self._subject: Final = x509.load_pem_x509_certificate(self.certificate.encode()).subject
        key = load_pem_private_key((directory / certificates.AUTHORITY_KEY).read_bytes(), None)
        assert isinstance(key, ec.EllipticCurvePrivateKey)  # guaranteed by `prepare`
        self._key: Final = key
        self.context: Final = fleet_context(ssl.PROTOCOL_TLS_SERVER, self.certificate)
        self.context.verify_mode = ssl.CERT_OPTIONAL  # a gateway that is pairing has no certificate yet
        self.context.num_tickets = 1
        self.context.set_alpn_protocols(["http/1.1"])
        self.context.load_cert_chain(self.server.file, self.server.key_file)

    @property
    def server_sha256(self) -> bytes:
        """The SHA-256 of the certificate that this server presents."""
        return bytes.fromhex(self.server.sha256.replace(":", ""))

    def renew_server(self) -> None:
        """Renew the server's certificate for new connections if it expires soon. Raises `OSError`."""
        before, self.server = self.server, certificates.prepare(self._directory, self._names)
        if self.server != before:
            self.context.load_cert_chain(self.server.file, self.server.key_file)

    def issue(self, member: Member, now_s: float) -> str:
        """Issue a member's certificate in PEM, valid only for client authentication."""
        key = gateway_key(member.signing_key)
        issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
        certificate = (
            x509.CertificateBuilder()
            .subject_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, member.gateway)]))
            .issuer_name(self._subject)
            .public_key(key)
            .serial_number(x509.random_serial_number())
            .not_valid_before(_time(now_s - _CLOCK_BEHIND_S))
            .not_valid_after(_time(now_s + LIFE_S))
            .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]), critical=True)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(issuer, critical=False)
            .sign(self._key, hashes.SHA256())
        )
        return certificate.public_bytes(Encoding.PEM).decode()


async def load_authority(store: RecordStore, directory: Path, names: Iterable[str]) -> Authority:
    """Load the CA from the store, or create and store one for a new fleet. Raises `GatewayError`.

    `directory` holds copies for OpenSSL, which reads keys only from files.
    """
    stored = await store.load(RECORDS)
    try:
        if stored:
            _write_copies(directory, {name: stored[RECORDS + name] for name in _FILES})
        authority = Authority(directory, names)
        files = {RECORDS + name: (directory / name).read_bytes() for name in _FILES}
    except (OSError, ValueError) as error:
        raise FleetError(f"cannot create the server's certificate in {directory}: {error}") from error
    if not stored:
        await store.write(files)
    return authority


def _write_copies(directory: Path, files: dict[str, bytes]) -> None:
    directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    for name, data in files.items():
        path = directory / name
        if not path.exists() or path.read_bytes() != data:
            (directory / certificates.GENERATED).unlink(missing_ok=True)  # it was signed by a different CA
            replace_file(RealFileSystem(), path, data, mode=0o600)


def _time(seconds: float) -> datetime.datetime:
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC)
