"""Finds the certificates in a configuration that expire soon, to warn before connections fail."""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded
from gateway.config.resolve.links import named_files
from gateway.config.site import Site

if TYPE_CHECKING:
    from cryptography.x509 import Certificate

WARN_BEFORE: Final = datetime.timedelta(days=30)
_PEM: Final = b"-----BEGIN CERTIFICATE-----"
_DER: Final = b"\x30\x82"  # start of an ASN.1 SEQUENCE of at least 256 bytes


class CertificateExpiry(msgspec.Struct, frozen=True):
    """A certificate and its expiry time."""

    where: str  # the configuration item that uses it, such as `link plc1`
    path: Path
    end: datetime.datetime

    def warning(self, now: datetime.datetime) -> str:
        """Return the expiry warning message."""
        day = f"{self.end:%Y-%m-%d}"
        if self.end <= now:
            return f"{self.where}: the certificate {self.path} expired on {day}"
        return f"{self.where}: the certificate {self.path} expires in {(self.end - now).days} days, on {day}"


def expiring_soon(site: Site, now: datetime.datetime) -> list[CertificateExpiry]:
    """Return the site's certificates that expire within `WARN_BEFORE`, earliest first. Reads files."""
    expiring = {
        CertificateExpiry(owner, path, certificate.not_valid_after_utc)
        for owner, path, certificate in configured_certificates(site)
        if certificate.not_valid_after_utc - now < WARN_BEFORE
    }
    return sorted(expiring, key=lambda expiry: (expiry.end, expiry.where, expiry.path))


def configured_certificates(site: Site) -> Iterator[tuple[str, Path, Certificate]]:
    """Yield the owner, path and first certificate of each certificate file that the configuration names."""
    for owner, path in dict.fromkeys(_files(site)):
        yield from ((owner, path, certificate) for certificate in _first_certificate(path))


def _files(site: Site) -> Iterator[tuple[str, Path]]:
    """Yield the owner and path of each non-secret file that the configuration refers to."""
    for kind, specs in (("link", site.links), ("uplink", site.uplinks)):
        for name, spec in specs.items():
            paths = [path for path, reference in named_files(spec.model) if not reference.secret]
            yield from ((f"{kind} {name}", site.directory / path) for path in paths)
    for section in site.feature_sections.values():
        yield from ((owner, site.directory / path) for owner, path in section.certificates)


def _first_certificate(path: Path) -> Iterator[Certificate]:
    """Yield the first certificate in a file. Unreadable files are reported elsewhere."""
    try:
        data = read_bounded(path, SECRET_BYTES_MAX)
    except OSError:
        return
    if _PEM not in data and not data.startswith(_DER):
        return
    from cryptography import x509  # lazy import: only needed if there are certificates

    try:
        # The leaf certificate comes first, followed by its issuers or other CAs.
        certificate = (
            x509.load_pem_x509_certificates(data)[0] if _PEM in data else x509.load_der_x509_certificate(data)
        )
    except ValueError:
        return
    yield certificate
