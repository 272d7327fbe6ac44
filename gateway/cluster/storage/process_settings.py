"""Settings for the storage process, built from the configuration and the files that it refers to."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from gateway.api.hosts import is_loopback
from gateway.api.management.wire import (
    EtcdSettings,
    NatsSettings,
    S3Settings,
    SitesSettings,
    StorageSettings,
)
from gateway.cluster.config import ClusterSection
from gateway.cluster.settings.sites import SitesSpec
from gateway.cluster.settings.storage import EtcdSection, NatsSection, S3Section, StorageSection
from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded
from gateway.config.site import Site
from gateway.config.values import HostPort
from gateway.core.errors import ConfigError

COPIES: Final = 2  # default number of copies of an object, if there are enough members


def load_settings(site: Site, socket: Path) -> StorageSettings:
    """Return the settings for the storage process. Reads files, and so blocks. Raises `ConfigError`."""
    section, cluster = site.section(StorageSection), site.section(ClusterSection)
    assert section is not None
    assert cluster is not None  # see `gateway.config.load`
    http = section.http
    copies, copies_min = copy_counts(section, len(cluster.members))
    return StorageSettings(
        listen=str(section.listen),
        has_tls=_has_tls(section, section.listen),
        names=tuple(section.names),
        certificate=_read(section.cert),
        certificate_key=_read(section.key_file),
        store=str(socket.absolute()),
        cluster=cluster.name,
        member=cluster.member,
        copies=copies,
        copies_min=copies_min,
        members=tuple(sorted(cluster.members)),
        versions=section.versions,
        host=cluster.members[cluster.member].host,
        http="" if http is None else str(http),
        has_http_tls=http is not None and _has_tls(section, http),
        etcd=None if section.etcd is None else _etcd_settings(section.etcd),
        s3=None if section.s3 is None else _s3_settings(section.s3),
        nats=None if section.nats is None else _nats_settings(section.nats),
        sites=None if (sites := site.section(SitesSpec)) is None else _sites_settings(site.site, sites),
    )


def copy_counts(section: StorageSection, members: int) -> tuple[int, int]:
    """Return `copies` and `copies_min` for a cluster with this number of members."""
    copies = section.copies or min(COPIES, members)
    return copies, min(section.copies_min or copies, copies)


def _sites_settings(site_name: str, spec: SitesSpec) -> SitesSettings:
    section = spec.section
    return SitesSettings(
        own=site_name,
        listen=str(section.listen),
        section_json=spec.section_json,
        ca=_read(section.ca),
        certificate=_read(section.cert),
        certificate_key=_read(section.key_file),
    )


def _etcd_settings(section: EtcdSection) -> EtcdSettings:
    return EtcdSettings(
        addresses=tuple(map(str, section.addresses)),
        ca=_read(section.ca),
        certificate=_read(section.cert),
        certificate_key=_read(section.key_file),
        username=section.username or "",
        password=_secret(section.password_file),
    )


def _nats_settings(section: NatsSection) -> NatsSettings:
    return NatsSettings(
        addresses=tuple(map(str, section.addresses)),
        monitoring=tuple(section.monitoring),
        ca=_read(section.ca),
        certificate=_read(section.cert),
        certificate_key=_read(section.key_file),
        username=section.username or "",
        password=_secret(section.password_file),
    )


def _s3_settings(section: S3Section) -> S3Settings:
    return S3Settings(
        url=section.url,
        bucket=section.bucket,
        region=section.region,
        access_key=section.access_key,
        secret=_secret(section.secret_file),
        ca=_read(section.ca),
        virtual_hosted=section.virtual_hosted,
    )


def _secret(file: str | None) -> str:
    try:
        return _read(file).decode().rstrip("\r\n")
    except UnicodeDecodeError:
        raise ConfigError(f"{file}: found binary data, expected UTF-8 text") from None


def _has_tls(section: StorageSection, address: HostPort) -> bool:
    return section.tls == "always" or (section.tls == "auto" and not is_loopback(address.host))


def _read(file: str | None) -> bytes:
    if file is None:
        return b""
    try:
        return read_bounded(Path(file), SECRET_BYTES_MAX)
    except OSError as error:
        raise ConfigError(f"{file}: {error.strerror}") from error
