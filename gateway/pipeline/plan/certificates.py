"""Finds the certificates in a configuration that expire soon, to warn before connections fail."""

from __future__ import annotations

import datetime
from collections.abc import Iterable, Iterator
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded
from gateway.config.resolve.links import named_files
from gateway.config.site import Site
from gateway.pipeline.plan.uplink_plugins import compile_uplink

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
    is_issuer: bool = False  # whether it follows the first certificate in the file
    is_replaced: bool = False  # the file has changed, but this certificate may still be in use

    def warning(self, now: datetime.datetime) -> str:
        """Return the expiry warning message."""
        day = f"{self.end:%Y-%m-%d}"
        subject = f"{self.where}: the certificate {'of an issuer in ' if self.is_issuer else ''}{self.path}"
        remark = "; its file has changed, but a reload has not applied that" if self.is_replaced else ""
        if self.end <= now:
            return f"{subject} expired on {day}{remark}"
        return f"{subject} expires in {(self.end - now).days} days, on {day}{remark}"

    def is_due(self, now: datetime.datetime) -> bool:
        """Return whether it is time to warn."""
        return self.end - now < WARN_BEFORE


def expiries(site: Site) -> list[CertificateExpiry]:
    """Return when the chain in each certificate file expires, earliest first. Reads files."""
    ends = []
    for owner, path, certificates in configured_certificates(site):
        earliest = min(_chain(certificates), key=lambda certificate: certificate.not_valid_after_utc)
        is_issuer = earliest is not certificates[0]
        ends.append(CertificateExpiry(owner, path, earliest.not_valid_after_utc, is_issuer=is_issuer))
    return sorted(ends, key=_by_end)


def expiries_in_use(site: Site, before: Iterable[CertificateExpiry]) -> list[CertificateExpiry]:
    """Return `expiries`, but keep each entry of `before` whose owner does not use the changed file yet.

    A link needs a reload. An uplink reads its files for each connection, if all of them are usable.
    """
    current = {(expiry.where, expiry.path): expiry for expiry in expiries(site)}
    for old in before:
        new = current.get((old.where, old.path))
        if new is not None and new.end == old.end:
            continue
        kind, _, name = old.where.partition(" ")
        if kind == "uplink" and name in site.uplinks:
            is_kept = bool(compile_uplink(site, site.uplinks[name]).problems)
        else:
            is_kept = new is None or (kind == "link" and name in site.links)
        if is_kept:
            current[old.where, old.path] = msgspec.structs.replace(old, is_replaced=True)
    return sorted(current.values(), key=_by_end)


def _by_end(expiry: CertificateExpiry) -> tuple[datetime.datetime, str, Path]:
    return expiry.end, expiry.where, expiry.path


def configured_certificates(site: Site) -> Iterator[tuple[str, Path, list[Certificate]]]:
    """Yield the owner, path and certificates of each certificate file that the configuration names."""
    for owner, path in dict.fromkeys(_files(site)):
        if certificates := _read_certificates(path):
            yield owner, path, certificates


def _chain(certificates: list[Certificate]) -> Iterator[Certificate]:
    """Yield the first certificate and the issuers that follow it, but no other authorities of a bundle."""
    yield certificates[0]
    for certificate, following in pairwise(certificates):
        try:
            if certificate.issuer == certificate.subject or certificate.issuer != following.subject:
                return
        except ValueError:  # a malformed name, which the console's list of certificates reports
            return
        yield following


def _files(site: Site) -> Iterator[tuple[str, Path]]:
    """Yield the owner and path of each non-secret file that the configuration refers to."""
    for kind, specs in (("link", site.links), ("uplink", site.uplinks)):
        for name, spec in specs.items():
            paths = [path for path, reference in named_files(spec.model) if not reference.secret]
            yield from ((f"{kind} {name}", site.directory / path) for path in paths)
    for section in site.feature_sections.values():
        yield from ((owner, site.directory / path) for owner, path in section.certificates)


def _read_certificates(path: Path) -> list[Certificate]:
    """Return the certificates in a file. Unreadable files are reported elsewhere."""
    try:
        data = read_bounded(path, SECRET_BYTES_MAX)
    except OSError:
        return []
    if _PEM not in data and not data.startswith(_DER):
        return []
    from cryptography import x509  # lazy import: only needed if there are certificates

    try:
        if _PEM in data:
            return x509.load_pem_x509_certificates(data)
        return [x509.load_der_x509_certificate(data)]
    except ValueError:
        return []
