"""Client certificates with a chosen validity."""

from __future__ import annotations

from datetime import UTC, datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes

from tests.drivers.opcua.scripted_client import key_of


def valid_between(first_year: int, last_year: int, name: str = "mes") -> x509.Certificate:
    """Return a self-signed certificate."""
    key, subject = key_of("client"), x509.Name.from_rfc4514_string(f"CN={name}")
    return (
        x509.CertificateBuilder(subject, subject, key.public_key(), first_year)
        .not_valid_before(datetime(first_year, 1, 1, tzinfo=UTC))
        .not_valid_after(datetime(last_year, 12, 31, tzinfo=UTC))
        .sign(key, hashes.SHA256())
    )
