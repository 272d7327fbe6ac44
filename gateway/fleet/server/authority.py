"""The fleet's certificate authority: it signs the certificates of gateways and of fleet servers.

It lies in the store, so that the server of another member has it too. It cannot sign updates.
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
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.whole import replace_file
from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Member
from gateway.fleet.pairing.tls import fleet_context
from gateway.fleet.server.records import RecordStore

RECORDS: Final = "authority/"
DAY_S: Final = 24 * 3600
LIFE_S: Final = 90 * DAY_S  # of a gateway's certificate
RENEW_BEFORE_S: Final = 30 * DAY_S
_CLOCK_BEHIND_S: Final = 2 * DAY_S  # that of another member may be
_FILES: Final = (certificates.AUTHORITY, certificates.AUTHORITY_KEY)


class CertificateSubject(msgspec.Struct, frozen=True, kw_only=True):
    """What a gateway's certificate says. Times are seconds since 1970."""

    gateway: str
    signing_key: str
    begins_s: float
    ends_s: float

    def is_due(self, now_s: float) -> bool:
        """Whether it is to be renewed: it ends soon, or a clock that was far ahead dated it."""
        return not self.begins_s <= now_s < self.ends_s - RENEW_BEFORE_S


def holder_of(certificate: bytes) -> CertificateSubject:
    """`certificate`: DER, verified by TLS."""
    found = x509.load_der_x509_certificate(certificate)
    return CertificateSubject(
        gateway=str(found.subject.get_attributes_for_oid(NameOID.COMMON_NAME)[0].value),
        signing_key=found.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode(),
        begins_s=found.not_valid_before_utc.timestamp(),
        ends_s=found.not_valid_after_utc.timestamp(),
    )


def gateway_key(pem: str) -> ec.EllipticCurvePublicKey:
    """Raises `FleetError` where it is not as `Member.signing_key` must be, to the letter."""
    try:
        key = load_pem_public_key(pem.encode())
    except (ValueError, UnsupportedAlgorithm):
        key = None
    if (
        not isinstance(key, ec.EllipticCurvePublicKey)
        or not isinstance(key.curve, ec.SECP256R1)
        or key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode() != pem
    ):
        raise FleetError("found no public key for ECDSA P-256 in PEM, expected the gateway's")
    return key


class Authority:
    """`load_authority` makes it."""

    def __init__(self, directory: Path, names: Iterable[str]) -> None:
        """`directory` gets an authority where it has none. `names`: of this server. Raises `OSError`."""
        self._directory: Final = directory
        self._names: Final = tuple(names)
        self.server = certificates.prepare(directory, self._names)
        self.certificate: Final = (directory / certificates.AUTHORITY).read_text()
        self._subject: Final = x509.load_pem_x509_certificate(self.certificate.encode()).subject
        key = load_pem_private_key((directory / certificates.AUTHORITY_KEY).read_bytes(), None)
        assert isinstance(key, ec.EllipticCurvePrivateKey)  # `prepare` has made sure
        self._key: Final = key
        self.context: Final = fleet_context(ssl.PROTOCOL_TLS_SERVER, self.certificate)
        self.context.verify_mode = ssl.CERT_OPTIONAL  # a gateway that pairs has no certificate yet
        self.context.num_tickets = 1
        self.context.set_alpn_protocols(["http/1.1"])
        self.context.load_cert_chain(self.server.file, self.server.key_file)

    @property
    def server_sha256(self) -> bytes:
        """Of the certificate that this server shows."""
        return bytes.fromhex(self.server.sha256.replace(":", ""))

    def renew_server(self) -> None:
        """Where its certificate ends soon, new connections get another one. Raises `OSError`."""
        before, self.server = self.server, certificates.prepare(self._directory, self._names)
        if self.server != before:
            self.context.load_cert_chain(self.server.file, self.server.key_file)

    def issue(self, member: Member, now_s: float) -> str:
        """A certificate for a client and for nothing else, in PEM."""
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
    """That of the store; a new fleet gets one. Raises `GatewayError`.

    `directory` holds copies for OpenSSL, which reads keys only from files.
    """
    stored = await store.load(RECORDS)
    try:
        if stored:
            _write_copies(directory, {name: stored[RECORDS + name] for name in _FILES})
        authority = Authority(directory, names)
        files = {RECORDS + name: (directory / name).read_bytes() for name in _FILES}
    except (OSError, ValueError) as error:
        raise FleetError(f"the server's certificate cannot be made in {directory}: {error}") from error
    if not stored:
        await store.write(files)
    return authority


def _write_copies(directory: Path, files: dict[str, bytes]) -> None:
    directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    for name, data in files.items():
        path = directory / name
        if not path.exists() or path.read_bytes() != data:
            (directory / certificates.SELF_MADE).unlink(missing_ok=True)  # another authority signed it
            replace_file(RealFileSystem(), path, data, mode=0o600)


def _time(seconds: float) -> datetime.datetime:
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC)
