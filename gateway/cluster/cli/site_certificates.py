"""Creates and renews the certificates with which sites authenticate each other."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import pydantic
from cryptography import x509

from gateway.cluster.certificates import create_ca, load_or_create_key, read_pair, sign, write_certificate
from gateway.cluster.settings.sites import PORT, site_name
from gateway.config.model import Name
from gateway.config.parsing.denials import checked_glob
from gateway.core.errors import GatewayError

CA: Final = "sites"  # the stem of the CA's files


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
            create_ca(directory, CA, subject="Edge Gateway sites CA")
            yield f"{directory / CA}.pem: new CA. Keep {CA}.key secret, and off the gateways"
        ca, ca_key = read_pair(directory, CA)
        for site in sites:
            path = directory / f"{site}.pem"
            if path.exists() and not renew:
                certificate, _ = read_pair(directory, site)
                yield f"{path}: unchanged, valid until {_expiry(certificate)}; --renew extends it"
                continue
            certificate = sign(
                site_name(site), load_or_create_key(directory / f"{site}.key"), ca, ca_key, days
            )
            write_certificate(path, certificate)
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
        path.stem
        for path in checked_glob(directory, "*.pem", GatewayError)
        if path.stem != CA and path.with_suffix(".key").exists()
    )


def _instructions(site: str, others: Sequence[str]) -> Iterator[str]:
    yield ""
    yield f"# {site}: copy {CA}.pem, {site}.pem and {site}.key next to gateway.yaml on each gateway, and add:"
    yield from ("sites:", f"  ca: {CA}.pem", f"  cert: {site}.pem", f"  key_file: {site}.key", "  others:")
    for other in others or ["OTHER_SITE"]:
        name = other if other[0].isalpha() else f'"{other}"'  # YAML would read a number
        yield f'    {name}: {{lines: {{main: {{addresses: ["ADDRESS:{PORT}"]}}}}}}'
