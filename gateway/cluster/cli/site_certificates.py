"""Creates and renews the certificates with which sites authenticate each other."""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import pydantic
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from gateway.cluster.storage.sites.config import PORT, site_name
from gateway.config.model import Name
from gateway.core.errors import GatewayError
from gateway.disk.atomic_file import replace_file
from gateway.disk.durable import write_private
from gateway.disk.filesystem import RealFileSystem

CA: Final = "sites"  # the stem of the CA's files
CA_LIFE: Final = datetime.timedelta(days=30 * 365)
CLOCK_SKEW: Final = datetime.timedelta(days=2)  # a site's clock may be behind


def issue(directory: Path, sites: Sequence[str], *, days: int, renew: bool) -> Iterator[str]:
    """Create the missing files in `directory`, and yield the lines to print.

    No private key is ever overwritten: a renewal signs the existing key again. Raises `GatewayError`.
    """
    sites = list(dict.fromkeys(sites))
    for site in sites:
        _check_name(site)
    try:
        _check_files(directory, sites, renew=renew)
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        if not (directory / f"{CA}.pem").exists():
            _create_ca(directory)
            yield f"{directory / CA}.pem: new CA. Keep {CA}.key secret, and off the gateways"
        ca, ca_key = _read_pair(directory, CA)
        for site in sites:
            path = directory / f"{site}.pem"
            if path.exists() and not renew:
                certificate, _ = _read_pair(directory, site)
                yield f"{path}: unchanged, valid until {_expiry(certificate)}; --renew extends it"
                continue
            certificate = _sign(site, _load_or_create_key(directory / f"{site}.key"), ca, ca_key, days)
            _write_certificate(path, certificate)
            state = "renewed" if renew else "new"
            yield f"{path}: {state}, for {site_name(site)}, valid until {_expiry(certificate)}"
        others = _sites_with_certificates(directory)
    except OSError as error:
        raise GatewayError(f"{error.filename or directory}: {error.strerror or error}") from error
    if renew:
        yield "Copy each renewed certificate to all gateways of its site, and reload them."
        return
    for site in sites:
        yield from _instructions(site, [other for other in others if other != site])


def _expiry(certificate: x509.Certificate) -> str:
    return f"{certificate.not_valid_after_utc:%Y-%m-%d}"


def _check_name(site: str) -> None:
    try:
        pydantic.TypeAdapter(Name).validate_python(site)
    except pydantic.ValidationError:
        raise GatewayError(
            f"found {site!r}, expected the name of a site, as in `gateway: {{site: north}}`"
        ) from None
    if not site.isascii():
        raise GatewayError(f"found {site!r}, expected ASCII letters: the name becomes part of a DNS name")
    if site == CA:
        raise GatewayError(
            f"found the site {CA}, whose files would be those of the CA: expected another name"
        )


def _check_files(directory: Path, sites: Sequence[str], *, renew: bool) -> None:
    """Raise `GatewayError` before anything is written if an identity would be replaced or sites would get
    different CAs.
    """
    for stem in (CA, *sites):
        certificate, key = directory / f"{stem}.pem", directory / f"{stem}.key"
        if certificate.exists() and not key.exists():
            raise GatewayError(f"{key} is missing, but {certificate.name} exists: restore the key")
        if renew and not certificate.exists():
            raise GatewayError(f"{certificate} does not exist, so there is nothing to renew")
    issued = _sites_with_certificates(directory)
    if issued and not (directory / f"{CA}.pem").exists():
        raise GatewayError(f"{directory / CA}.pem is missing, but {issued[0]}.pem exists: restore the CA")


def _sites_with_certificates(directory: Path) -> list[str]:
    """Return the sites that have a certificate and a key in the directory."""
    return sorted(
        path.stem for path in directory.glob("*.pem") if path.stem != CA and path.with_suffix(".key").exists()
    )


def _instructions(site: str, others: Sequence[str]) -> Iterator[str]:
    yield ""
    yield f"# {site}: copy {CA}.pem, {site}.pem and {site}.key next to gateway.yaml on each gateway, and add:"
    yield from ("sites:", f"  ca: {CA}.pem", f"  cert: {site}.pem", f"  key_file: {site}.key", "  others:")
    for other in others or ["OTHER_SITE"]:
        name = other if other[0].isalpha() else f'"{other}"'  # YAML would read a number
        yield f'    {name}: {{lines: {{main: {{addresses: ["ADDRESS:{PORT}"]}}}}}}'


def _load_or_create_key(path: Path) -> ec.EllipticCurvePrivateKey:
    """Return the key in a file, which is created if it does not exist."""
    if not path.exists():
        pem = ec.generate_private_key(ec.SECP256R1()).private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        write_private(path, pem)
    try:
        key = serialization.load_pem_private_key(path.read_bytes(), None)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        key = None
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise GatewayError(
            f"{path}: expected an ECDSA key in PEM without a passphrase, as this command creates"
        )
    return key


def _read_pair(directory: Path, stem: str) -> tuple[x509.Certificate, ec.EllipticCurvePrivateKey]:
    path, key = directory / f"{stem}.pem", _load_or_create_key(directory / f"{stem}.key")
    try:
        certificate = x509.load_pem_x509_certificate(path.read_bytes())
    except ValueError:
        raise GatewayError(f"{path}: found no certificate, expected one in PEM") from None
    if certificate.public_key() != key.public_key():
        raise GatewayError(f"{path}: does not belong to {stem}.key")
    return certificate, key


def _write_certificate(path: Path, certificate: x509.Certificate) -> None:
    replace_file(RealFileSystem(), path, certificate.public_bytes(serialization.Encoding.PEM), mode=0o644)


def _builder(name: str, key: ec.EllipticCurvePrivateKey, *, is_ca: bool) -> x509.CertificateBuilder:
    usage = x509.KeyUsage(
        digital_signature=not is_ca,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=is_ca,
        crl_sign=is_ca,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        x509.CertificateBuilder()
        .subject_name(_subject(name))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.datetime.now(datetime.UTC) - CLOCK_SKEW)
        .add_extension(x509.BasicConstraints(ca=is_ca, path_length=0 if is_ca else None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _subject(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name[:64])])


def _create_ca(directory: Path) -> None:
    key, name = _load_or_create_key(directory / f"{CA}.key"), "Edge Gateway sites CA"
    builder = _builder(name, key, is_ca=True).issuer_name(_subject(name))
    builder = builder.not_valid_after(datetime.datetime.now(datetime.UTC) + CA_LIFE)
    _write_certificate(directory / f"{CA}.pem", builder.sign(key, hashes.SHA256()))


def _sign(
    site: str,
    key: ec.EllipticCurvePrivateKey,
    ca: x509.Certificate,
    ca_key: ec.EllipticCurvePrivateKey,
    days: int,
) -> x509.Certificate:
    now = datetime.datetime.now(datetime.UTC)
    if ca.not_valid_after_utc <= now:
        raise GatewayError(
            f"the CA expired on {ca.not_valid_after_utc:%Y-%m-%d}: create one in a new directory"
        )
    purposes = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]  # either site may connect
    return (
        _builder(site_name(site), key, is_ca=False)
        .issuer_name(ca.subject)
        .not_valid_after(min(now + datetime.timedelta(days=days), ca.not_valid_after_utc))
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(site_name(site))]), critical=False)
        .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key()), critical=False
        )
        .sign(ca_key, hashes.SHA256())
    )
