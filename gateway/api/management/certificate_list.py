"""Lists the certificates of a site: those in the drivers' stores, and those that the configuration names."""

from __future__ import annotations

import datetime
import hashlib
import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Final, Literal

import msgspec

from gateway.config.site import Site
from gateway.core.contracts.trust import CertificateUse, StoredCertificate, TrustStore
from gateway.pipeline.plan.certificates import WARN_BEFORE, configured_certificates
from gateway.pipeline.plan.plugins import driver_plugin

_LISTED_PER_FILE: Final = 10  # a system's bundle has more than a hundred
_log = logging.getLogger("gateway.management")


class CertificateView(msgspec.Struct, frozen=True, kw_only=True):
    """One certificate. Its names are chosen by its creator, so only a fingerprint identifies it."""

    owner: str  # such as `server mes` or `uplink cloud`
    link: str  # the link that has it in its store; empty for a file of the configuration
    use: CertificateUse
    file: str
    name: str  # the common name, or else the subject
    subject: str
    issuer: str
    alternative_names: tuple[str, ...]
    is_authority: bool  # whether trusting it also trusts the certificates that it has signed
    valid_from: datetime.datetime
    valid_until: datetime.datetime
    validity: Literal["valid", "expiring", "expired", "not_yet_valid"]
    sha256: str
    sha1: str  # many programs show only this thumbprint


class CertificateList(msgspec.Struct, frozen=True, kw_only=True):
    """The certificates of a site, and the errors that may have left some out."""

    certificates: list[CertificateView]
    errors: list[str]


def trust_store(site: Site, link: str, state: Path) -> TrustStore | None:
    """Return a link's certificate store, or None if the link is unknown or has none."""
    spec = site.links.get(link)
    return None if spec is None else driver_plugin(spec.driver).trust_store(spec, site.directory, state)


def list_certificates(site: Site, state: Path, now: datetime.datetime) -> CertificateList:
    """Return all certificates of a site, by use and then by expiry. Blocks."""
    from cryptography import x509  # lazy import: most requests need no certificates

    errors: list[str] = []
    views = []
    for owner, link, stored in _stored_certificates(site, state, errors):
        try:
            views.append(_describe(owner, link, stored, now))
        except (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType) as error:
            errors.append(f"{owner}: {stored.file} is malformed: {error}")
    views.sort(key=lambda view: (list(CertificateUse).index(view.use), view.valid_until))
    return CertificateList(certificates=views, errors=errors)


def _stored_certificates(
    site: Site, state: Path, errors: list[str]
) -> Iterator[tuple[str, str, StoredCertificate]]:
    """Yield each certificate with its owner and its link, and add to `errors`."""
    from cryptography.hazmat.primitives.serialization import Encoding

    for name, spec in site.links.items():
        owner, messages = f"{'server' if spec.is_server else 'link'} {name}", list[str]()
        try:
            if (store := trust_store(site, name, state)) is not None:
                yield from [(owner, name, stored) for stored in store.certificates(messages.append)]
        except Exception as error:  # noqa: BLE001 - a broken plug-in must not hide the other links
            _log.exception("cannot list certificates", extra={"link": name})
            messages.append(f"cannot list the certificates: {error}")
        errors += [f"{owner}: {message}" for message in messages]
    for owner, path, certificates in configured_certificates(site):
        for certificate in certificates[:_LISTED_PER_FILE]:
            der = certificate.public_bytes(Encoding.DER)
            yield owner, "", StoredCertificate(CertificateUse.CONFIGURED, path.name, der)


def _describe(owner: str, link: str, stored: StoredCertificate, now: datetime.datetime) -> CertificateView:
    from cryptography import x509

    certificate = x509.load_der_x509_certificate(stored.der)
    start, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    subject = certificate.subject.rfc4514_string()
    common_names = certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)
    names: tuple[str, ...] = ()
    is_authority = False
    for extension in certificate.extensions:
        if isinstance(extension.value, x509.SubjectAlternativeName):
            names = tuple([str(name.value) for name in extension.value])
        elif isinstance(extension.value, x509.BasicConstraints):
            is_authority = extension.value.ca
    return CertificateView(
        owner=owner,
        link=link,
        use=stored.use,
        file=stored.file.encode(errors="replace").decode(),  # file names need not be UTF-8
        name=str(common_names[0].value) if common_names else subject,
        subject=subject,
        issuer=certificate.issuer.rfc4514_string(),
        alternative_names=names,
        is_authority=is_authority,
        valid_from=start,
        valid_until=end,
        validity=_validity(start, end, now),
        sha256=hashlib.sha256(stored.der).hexdigest(),
        sha1=hashlib.sha1(stored.der, usedforsecurity=False).hexdigest(),
    )


def _validity(
    start: datetime.datetime, end: datetime.datetime, now: datetime.datetime
) -> Literal["valid", "expiring", "expired", "not_yet_valid"]:
    if now < start:
        return "not_yet_valid"
    if end <= now:
        return "expired"
    return "expiring" if end - now < WARN_BEFORE else "valid"
