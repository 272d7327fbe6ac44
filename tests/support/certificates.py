"""A certificate authority for tests, which issues certificates for 127.0.0.1."""

from __future__ import annotations

import datetime
import ipaddress
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID


class Authority:
    """A self-signed certificate authority that writes its files to a folder.

    With `is_sloppy`, its certificates lack key identifiers and key usage, as those of many private CAs do.
    """

    def __init__(self, folder: Path, name: str, *, days: int = 1, is_sloppy: bool = False) -> None:
        self._is_sloppy = is_sloppy
        self._folder = folder
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        self._sign(name, self._name, self._key, is_authority=True, days=days)
        self.file = folder / f"{name}.pem"

    def issue(self, name: str, *, days: int = 1, role: str = "", dns: str = "") -> tuple[Path, Path]:
        """Issue a certificate for `name`, valid for 127.0.0.1, and return the certificate and key files.

        A negative `days` gives an expired certificate. `dns` is an additional host name. `role` is the
        bearer's role (MODBUS/TCP Security Protocol Specification v36, R-21 to R-23).
        """
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        key = ec.generate_private_key(ec.SECP256R1())
        self._sign(name, subject, key, is_authority=False, days=days, role=role, dns=dns)
        return self._folder / f"{name}.pem", self._folder / f"{name}.key"

    def _sign(
        self,
        name: str,
        subject: x509.Name,
        key: ec.EllipticCurvePrivateKey,
        *,
        is_authority: bool,
        days: int,
        role: str = "",
        dns: str = "",
    ) -> None:
        names = [x509.IPAddress(ipaddress.ip_address("127.0.0.1")), *([x509.DNSName(dns)] if dns else [])]
        now = datetime.datetime.now(tz=datetime.UTC)
        builder = (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(self._name)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - datetime.timedelta(days=10))
            .not_valid_after(now + datetime.timedelta(days=days))
            .add_extension(x509.BasicConstraints(ca=is_authority, path_length=None), critical=True)
            .add_extension(
                x509.SubjectAlternativeName(names),
                critical=False,
            )
        )
        if not self._is_sloppy:
            issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
            own = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
            usage = x509.KeyUsage(True, False, False, False, False, is_authority, is_authority, False, False)
            for required in (issuer, own, usage):
                builder = builder.add_extension(required, critical=required is usage)
        if role:
            text = bytes((0x0C, len(role.encode()))) + role.encode()  # an ASN.1 UTF8String
            extension = x509.UnrecognizedExtension(x509.ObjectIdentifier("1.3.6.1.4.1.50316.802.1"), text)
            builder = builder.add_extension(extension, critical=False)
        certificate = builder.sign(self._key, hashes.SHA256())
        (self._folder / f"{name}.pem").write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
        secret = self._folder / f"{name}.key"
        secret.touch(mode=0o600)
        secret.write_bytes(
            key.private_bytes(
                serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
            )
        )
