"""Creates and renews the certificates with which sites, or a cluster's members, authenticate each other."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import pydantic
from cryptography import x509

from gateway.cluster.certificates import create_ca, load_or_create_key, read_pair, sign, write_certificate
from gateway.cluster.incoming import client_name_of, member_dns_name
from gateway.cluster.settings.sites import PORT, site_name
from gateway.config.model import Name
from gateway.config.parsing.denials import checked_glob
from gateway.core.errors import GatewayError

CA: Final = "sites"  # the stem of the CA's files
CLUSTER_CA: Final = "ca"


def issue(directory: Path, sites: Sequence[str], *, days: int, renew: bool) -> Iterator[str]:
    """Create the missing files in `directory`, and yield the lines to print.

    No private key is ever overwritten: a renewal signs the existing key again. Raises `GatewayError`.
    """
    sites = list(dict.fromkeys(sites))
    for site in sites:
        _check_name(site, "the name of a site, as in `gateway: {site: north}`", ca_stem=CA)
    names = {site: site_name(site) for site in sites}
    yield from _issue(directory, CA, "Edge Gateway sites CA", names, days=days, renew=renew)
    if renew:
        yield "Copy each renewed certificate to all gateways of its site, and reload them."
        return
    others = _stems_with_certificates(directory, CA)
    for site in sites:
        yield from _instructions(site, [other for other in others if other != site])


def issue_for_cluster(
    directory: Path, cluster: str, holders: Sequence[str], *, days: int, renew: bool
) -> Iterator[str]:
    """As `issue`, for a cluster. A number in `holders` is a member, and any other name a cache or client."""
    _check_name(cluster, "the cluster's `name`", ca_stem="")
    names = {}
    for holder in holders:
        if holder.isascii() and holder.isdecimal() and int(holder) > 0:
            names[f"member-{int(holder)}"] = member_dns_name(cluster, int(holder))
        elif holder.isdecimal() or holder.startswith("member-"):
            raise GatewayError(f"found {holder!r}, expected a member's number from 1, or the name of a cache")
        else:
            _check_name(holder, "a member's number, or the name of a cache", ca_stem=CLUSTER_CA)
            names[holder] = client_name_of(cluster)
    yield from _issue(directory, CLUSTER_CA, f"Edge Gateway {cluster} CA", names, days=days, renew=renew)
    if renew:
        yield "Copy each renewed certificate to its gateway, and reload it."
        return
    for stem in names:
        section = "cluster" if stem.startswith("member-") else "cache"
        yield ""
        yield f"# {stem}: copy these three files next to its gateway.yaml, and add to `{section}`:"
        yield from (f"  ca: {CLUSTER_CA}.pem", f"  cert: {stem}.pem", f"  key_file: {stem}.key")


def _issue(
    directory: Path, ca_stem: str, subject: str, names: Mapping[str, str], *, days: int, renew: bool
) -> Iterator[str]:
    """Create the CA and a certificate for each DNS name in `names`, whose keys are the files' stems."""
    try:
        _check_files(directory, ca_stem, list(names), renew=renew)
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        if not (directory / f"{ca_stem}.pem").exists():
            create_ca(directory, ca_stem, subject=subject)
            yield f"{directory / ca_stem}.pem: new CA. Keep {ca_stem}.key secret, and off the gateways"
        ca, ca_key = read_pair(directory, ca_stem)
        for stem, name in names.items():
            path = directory / f"{stem}.pem"
            if path.exists() and not renew:
                certificate, _ = read_pair(directory, stem)
                yield f"{path}: unchanged, valid until {_expiry(certificate)}; --renew extends it"
                continue
            certificate = sign(name, load_or_create_key(directory / f"{stem}.key"), ca, ca_key, days)
            write_certificate(path, certificate)
            state = "renewed" if renew else "new"
            yield f"{path}: {state}, for {name}, valid until {_expiry(certificate)}"
    except OSError as error:
        raise GatewayError(f"{error.filename or directory}: {error.strerror or error}") from error


def _expiry(certificate: x509.Certificate) -> str:
    return f"{certificate.not_valid_after_utc:%Y-%m-%d}"


def _check_name(name: str, expected: str, *, ca_stem: str) -> None:
    try:
        pydantic.TypeAdapter(Name).validate_python(name)
    except pydantic.ValidationError:
        raise GatewayError(f"found {name!r}, expected {expected}") from None
    if not name.isascii():
        raise GatewayError(f"found {name!r}, expected ASCII letters: the name becomes part of a DNS name")
    if name == ca_stem:
        raise GatewayError(f"found {name}, whose files would be those of the CA: expected another name")


def _check_files(directory: Path, ca_stem: str, stems: Sequence[str], *, renew: bool) -> None:
    """Raise `GatewayError` before anything is written if an identity would be replaced or peers would get
    different CAs.
    """
    for stem in (ca_stem, *stems):
        certificate, key = directory / f"{stem}.pem", directory / f"{stem}.key"
        if certificate.exists() and not key.exists():
            raise GatewayError(f"{key} is missing, but {certificate.name} exists: restore the key")
        if renew and not certificate.exists():
            raise GatewayError(f"{certificate} does not exist, so there is nothing to renew")
    issued = _stems_with_certificates(directory, ca_stem)
    if issued and not (directory / f"{ca_stem}.pem").exists():
        raise GatewayError(
            f"{directory / ca_stem}.pem is missing, but {issued[0]}.pem exists: restore the CA"
        )


def _stems_with_certificates(directory: Path, ca_stem: str) -> list[str]:
    """Return the stems that have a certificate and a key in the directory."""
    return sorted(
        path.stem
        for path in checked_glob(directory, "*.pem", GatewayError)
        if path.stem != ca_stem and path.with_suffix(".key").exists()
    )


def _instructions(site: str, others: Sequence[str]) -> Iterator[str]:
    yield ""
    yield f"# {site}: copy {CA}.pem, {site}.pem and {site}.key next to gateway.yaml on each gateway, and add:"
    yield from ("sites:", f"  ca: {CA}.pem", f"  cert: {site}.pem", f"  key_file: {site}.key", "  others:")
    for other in others or ["OTHER_SITE"]:
        name = other if other[0].isalpha() else f'"{other}"'  # YAML would read a number
        yield f'    {name}: {{lines: {{main: {{addresses: ["ADDRESS:{PORT}"]}}}}}}'
