"""Certificates that a configuration names, and when they run out: said before anybody is cut off."""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.links import named_files
from gateway.config.site import Site
from gateway.config.whole_file import SECRET_BYTES_MAX, read_whole

WARN_BEFORE: Final = datetime.timedelta(days=30)
_PEM: Final = b"-----BEGIN CERTIFICATE-----"
_DER: Final = b"\x30\x82"  # a sequence of 256 octets and more


class CertificateExpiry(msgspec.Struct, frozen=True):
    """A certificate and the last moment at which it is taken."""

    where: str  # of the configuration: `link plc1`
    path: Path
    end: datetime.datetime

    def said(self, now: datetime.datetime) -> str:
        """In words."""
        day = f"{self.end:%Y-%m-%d}"
        if self.end <= now:
            return f"{self.where}: the certificate {self.path} ran out on {day}"
        return f"{self.where}: the certificate {self.path} runs out in {(self.end - now).days} days, on {day}"


def ending_soon(site: Site, now: datetime.datetime) -> list[CertificateExpiry]:
    """Those of `site` with less than `WARN_BEFORE` left, the first to end first. Reads files."""
    found = {
        CertificateExpiry(where, path, end)
        for where, path in _files(site)
        for end in _ends(path)
        if end - now < WARN_BEFORE
    }
    return sorted(found, key=lambda one: (one.end, one.where, one.path))


def _files(site: Site) -> Iterator[tuple[str, Path]]:
    """Whatever the configuration names that is no secret."""
    for kind, specs in (("link", site.links), ("uplink", site.uplinks)):
        for name, spec in specs.items():
            paths = [path for path, reference in named_files(spec.model) if not reference.secret]
            yield from ((f"{kind} {name}", site.directory / path) for path in paths)
    for section in site.feature_sections.values():
        yield from ((owner, site.directory / path) for owner, path in section.certificates)


def _ends(path: Path) -> Iterator[datetime.datetime]:
    """Of the certificates in a file. What cannot be read is said by who needs it."""
    try:
        data = read_whole(path, SECRET_BYTES_MAX)
    except OSError:
        return
    if _PEM not in data and not data.startswith(_DER):
        return
    from cryptography import x509  # only where there are certificates

    try:
        # Ours is the first; behind it are those who signed it, or other authorities.
        own = (
            x509.load_pem_x509_certificates(data)[0] if _PEM in data else x509.load_der_x509_certificate(data)
        )
    except ValueError:
        return
    yield own.not_valid_after_utc
