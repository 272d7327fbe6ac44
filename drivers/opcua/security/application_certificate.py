"""Create a self-signed OPC UA application certificate (Part 6, 6.2.2)."""

from __future__ import annotations

import datetime
import ipaddress
from collections.abc import Sequence
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from gateway.aio.environment import current_environment

VALID_YEARS: Final = 20
EARLIEST_DATE: Final = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
"""The earliest creation date assumed for a certificate, because a machine without a clock battery may boot in
1970.
"""


def make_certificate(
    key: rsa.RSAPrivateKey,
    application_uri: str,
    hosts: Sequence[str],
    now_ns: int,
    *,
    years: float = VALID_YEARS,
) -> x509.Certificate:
    """Return a self-signed application certificate as specified in Part 6, 6.2.2."""
    name = x509.Name(
        [
            x509.NameAttribute(NameOID.COMMON_NAME, f"Edge Gateway {hosts[0] if hosts else ''}".strip()[:64]),
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, "Edge Gateway"),
        ]
    )
    now = datetime.datetime.fromtimestamp(now_ns / 1e9, datetime.UTC)
    valid_from = max(now, EARLIEST_DATE) - datetime.timedelta(days=1)
    key_id = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    usage = x509.KeyUsage(
        digital_signature=True,
        content_commitment=True,
        key_encipherment=True,
        data_encipherment=True,
        key_cert_sign=True,
        key_agreement=False,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )
    others = (_general_name(host) for host in hosts)
    names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier(application_uri), *others])
    return (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(int.from_bytes(current_environment().random_bytes(20)) >> 1)  # RFC 5280, 4.1.2.2
        .not_valid_before(valid_from)
        .not_valid_after(valid_from + datetime.timedelta(days=365.25 * years))
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(
            x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]),
            critical=False,
        )
        .add_extension(names, critical=False)
        .add_extension(key_id, critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(key_id), critical=False)
        .sign(key, hashes.SHA256())
    )


def _general_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)
