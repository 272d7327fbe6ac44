"""The `storage` configuration section: listen addresses, TLS, the storage engine and object storage."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Literal

from pydantic import AfterValidator, Field

from gateway.cluster.config import MEMBERS_MAX, ClusterSection
from gateway.config.keys.networks import is_local
from gateway.config.model import Model
from gateway.config.parsing.tree import Mapping as MappingNode
from gateway.config.plugins.installing import missing_library
from gateway.config.resolve.reading import SectionReader
from gateway.config.secret_marks import NotSecret, SecretInUrl
from gateway.config.values import FileRef, Host, HostPort, Text, url
from gateway.core.errors import Problem


class EtcdSection(Model):
    """The site's etcd cluster, version 3.4 or later."""

    addresses: list[Annotated[HostPort, Host(default_port=2379)]] = Field(
        min_length=1,
        max_length=MEMBERS_MAX,
        description="Addresses of all etcd members. If one does not respond, the next is tried.",
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None, description="CA certificates that verify etcd (PEM). Setting this turns TLS on."
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None, description="Client certificate of this gateway, if etcd requires one (PEM)."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Private key of this certificate (PEM)."
    )
    username: Text | None = Field(None, description="User name, if etcd uses authentication.")
    password_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the password, or credential:NAME."
    )

    def problems(self) -> Iterable[Problem]:
        yield from _credential_problems(self)


def _credential_problems(section: EtcdSection | NatsSection) -> Iterable[Problem]:
    if (section.cert is None) is not (section.key_file is None):
        yield Problem((), "only one of cert and key_file", "both or neither")
    if (section.username is None) is not (section.password_file is None):
        yield Problem((), "only one of username and password_file", "both or neither")
    if section.ca is None and section.cert is not None:
        yield Problem((), "cert without ca", "ca, which turns TLS on")
    if section.ca is None and section.username is not None:
        yield Problem((), "a password without TLS", "ca, which turns TLS on")


def _http_url(value: str) -> str:
    url(value, {"http": 80, "https": 443})
    return value.rstrip("/")


class NatsSection(Model):
    """The site's NATS with JetStream."""

    addresses: list[Annotated[HostPort, Host(default_port=4222)]] = Field(
        min_length=1,
        max_length=5,
        description="Addresses of all NATS servers: 1, 3 or 5. Each stores all the data.",
    )
    monitoring: list[Annotated[str, AfterValidator(_http_url), SecretInUrl()]] = Field(
        min_length=1,
        max_length=5,
        description="The monitoring address of each server: `http://10.0.0.21:8222`.",
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None, description="CA certificates that verify NATS (PEM). Setting this turns TLS on."
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None, description="Client certificate of this gateway, if NATS requires one (PEM)."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Private key of this certificate (PEM)."
    )
    username: Text | None = Field(None, description="User name, if NATS uses authentication.")
    password_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the password, or credential:NAME."
    )

    def problems(self) -> Iterable[Problem]:
        if len(self.addresses) % 2 == 0:
            yield Problem(("addresses",), f"{len(self.addresses)} addresses", "1, 3 or 5")
        if len(self.monitoring) != len(self.addresses):
            actual = f"{len(self.monitoring)} for {len(self.addresses)} addresses"
            yield Problem(("monitoring",), actual, "one for each server")
        yield from _credential_problems(self)
        if lack := missing_library("nats", package="nats-py", extra="nats"):
            yield Problem((), *lack)


class S3Section(Model):
    """An S3 store of the site, such as Garage or SeaweedFS."""

    url: Annotated[str, AfterValidator(_http_url), SecretInUrl()] = Field(
        description="Address of the store: `https://s3.plant.example:3900`."
    )
    bucket: Annotated[str, Field(pattern=r"^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$")] = Field(
        description="An existing bucket. Clusters with different names can share one."
    )
    region: Annotated[str, Field(pattern=r"^[A-Za-z0-9-]{1,64}$")] = Field(
        "us-east-1", description="The region configured in the store; `garage` for Garage."
    )
    access_key: Annotated[Text, NotSecret("the name of the key in `secret_file`")] = Field(
        description="Access key ID for reading and writing the bucket."
    )
    secret_file: Annotated[str, FileRef(secret=True)] = Field(
        description="File with the secret access key, or credential:NAME."
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None,
        description="CA certificates that verify the store (PEM). Default: the system's CA certificates.",
    )
    virtual_hosted: bool = Field(
        False, description="Put the bucket before the host name of `url`, instead of into the path."
    )


class StorageSection(Model):
    """The storage platform, which gives applications access to the cluster's store over gRPC."""

    listen: Annotated[HostPort, Host(port_low=0)] = Field(
        "127.0.0.1:7410",
        validate_default=True,
        description="Address and port for applications. Use `0.0.0.0:7410` to accept connections from other "
        "machines.",
    )
    http: Annotated[HostPort, Host(port_low=0)] | None = Field(
        None,
        description="Address and port for an additional HTTP listener: OAuth 2.0 tokens, and MessagePack for "
        "small devices.",
    )
    tls: Literal["auto", "always", "off"] = Field(
        "auto",
        description="auto: use TLS unless only this machine can connect. always: always use TLS. off: no "
        "TLS, for use behind a proxy with its own certificate.",
    )
    names: list[Text] = Field(
        [],
        max_length=50,
        description="Additional names for this machine's certificate. The host name and the machine's "
        "addresses are always included.",
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None,
        description="Your site's certificate (PEM). Default: a certificate that the gateway generates "
        "and renews.",
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Private key of this certificate (PEM)."
    )
    copies: int | None = Field(
        None,
        ge=1,
        le=MEMBERS_MAX,
        description="Number of members that must have an object on disk before its upload is acknowledged. "
        "Default: 2, or 1 in a single-member cluster.",
    )

    copies_min: int | None = Field(
        None,
        ge=1,
        le=MEMBERS_MAX,
        description="Number of copies that is enough while other members are unreachable; the missing copies "
        "are made later. Default: all of them.",
    )
    versions: int = Field(
        10,
        ge=0,
        le=100,
        description="Number of older versions of an object that are kept when it is replaced.",
    )

    engine: Literal["embedded", "etcd", "nats"] = Field(
        "embedded",
        description="Where keys are stored. embedded: on the gateways, as configured in `cluster`. etcd, "
        "nats: in the site's own etcd or NATS.",
    )
    etcd: EtcdSection | None = Field(None, description="Connection settings for `engine: etcd`.")
    nats: NatsSection | None = Field(None, description="Connection settings for `engine: nats`.")

    objects: Literal["members", "s3"] = Field(
        "members",
        description="Where object content is stored. members: on the gateways' disks. s3: in the site's "
        "S3 store.",
    )
    s3: S3Section | None = Field(None, description="Connection settings for `objects: s3`.")

    def problems(self) -> Iterable[Problem]:
        if self.objects == "s3" and self.s3 is None:
            yield Problem(("objects",), "objects: s3 without its address", "s3: {url: …, bucket: …}")
        if self.objects != "s3" and self.s3 is not None:
            yield Problem(("s3",), f"s3 with objects: {self.objects}", "objects: s3")
        if self.objects == "s3" and (self.copies is not None or self.copies_min is not None):
            yield Problem(
                (), "copies with objects: s3", "no copies: the S3 store handles its own replication"
            )
        engines: dict[str, EtcdSection | NatsSection | None] = {"etcd": self.etcd, "nats": self.nats}
        for name, section in engines.items():
            if self.engine == name and section is None:
                expected = f"{name}: {{addresses: [HOST:PORT]}}"
                yield Problem(("engine",), f"engine: {name} without its addresses", expected)
            if self.engine != name and section is not None:
                yield Problem((name,), f"{name} with engine: {self.engine}", f"engine: {name}")
            if section is not None:
                yield from (Problem((name, *p.path), p.found, p.expected) for p in section.problems())
        if (self.cert is None) is not (self.key_file is None):
            yield Problem((), "only one of cert and key_file", "both or neither")
        if self.copies_min is not None and self.copies is not None and self.copies_min > self.copies:
            yield Problem(("copies_min",), str(self.copies_min), f"at most copies, which is {self.copies}")
        if lack := missing_library("grpc", package="grpcio", extra="storage"):
            yield Problem((), *lack)


def read_storage(reading: SectionReader) -> StorageSection | None:
    """Return the section with absolute paths."""
    section, cluster, node = reading.model(StorageSection), reading.section(ClusterSection), reading.node
    if not reading.is_written("cluster"):
        reading.error(
            (),
            "storage on a gateway that is not a cluster member",
            "a `cluster` section, which may have a single member",
        )
    elif cluster is not None and cluster.algorithm == "pbft":
        reading.error((), "storage with pbft", "another algorithm")
    if section is None or not isinstance(node, MappingNode):
        return section
    for name, copies in (("copies", section.copies), ("copies_min", section.copies_min)):
        if (
            cluster is not None
            and name in node.items
            and copies is not None
            and copies > len(cluster.members)
        ):
            reading.error(
                (name,), f"{name}: {copies}", f"at most {len(cluster.members)}, the number of cluster members"
            )
    for name, part in (("etcd", section.etcd), ("nats", section.nats), ("s3", section.s3)):
        if part is not None:
            checked = reading.with_files(part, node.items[name], owner=f"storage.{name}")
            section = section.model_copy(update={name: checked})
    for address in (section.listen, section.http) if section.tls == "off" else ():
        if address is not None and not is_local(address.host):
            actual = f"the storage platform on {address} without TLS: tokens can be intercepted"
            expected = "auto, or 127.0.0.1 behind a proxy with TLS"
            reading.result.insecure_settings.append(Problem((reading.key, "tls"), actual, expected))
    return reading.with_files(section, node)
