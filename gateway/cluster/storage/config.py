"""What users write of `storage`: where programs reach the site's store, and how much of it they may fill."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Literal

from pydantic import AfterValidator, Field

from gateway.cluster.config import MEMBERS_MAX, ClusterSection
from gateway.config.installing import lacking
from gateway.config.model import Model
from gateway.config.networks import is_local
from gateway.config.reading import Reading
from gateway.config.secret_marks import NotSecret, SecretInUrl
from gateway.config.tree import Mapping as MappingNode
from gateway.config.values import FileRef, Host, HostPort, Text, url
from gateway.core.errors import Problem


class EtcdSection(Model):
    """The site's etcd, from version 3.4 on."""

    addresses: list[Annotated[HostPort, Host(default_port=2379)]] = Field(
        min_length=1,
        max_length=MEMBERS_MAX,
        description="All its members: where one does not answer, the next one is asked.",
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None, description="CA certificates that verify etcd (PEM). Setting this turns TLS on."
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None, description="Certificate of this gateway, where etcd wants one (PEM)."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Private key of this certificate (PEM)."
    )
    username: Text | None = Field(None, description="User, where etcd has users.")
    password_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the password, or credential:NAME."
    )

    def problems(self) -> Iterable[Problem]:
        yield from _credential_problems(self)


def _credential_problems(section: EtcdSection | NatsSection) -> Iterable[Problem]:
    if (section.cert is None) is not (section.key_file is None):
        yield Problem((), "cert or key_file alone", "both or none of them")
    if (section.username is None) is not (section.password_file is None):
        yield Problem((), "username or password_file alone", "both or none of them")
    if section.ca is None and section.cert is not None:
        yield Problem((), "cert without ca", "ca: with it TLS is used")
    if section.ca is None and section.username is not None:
        yield Problem((), "a password without TLS", "ca: with it TLS is used")


def _http_url(value: str) -> str:
    url(value, {"http": 80, "https": 443})
    return value.rstrip("/")


class NatsSection(Model):
    """The site's NATS with JetStream."""

    addresses: list[Annotated[HostPort, Host(default_port=4222)]] = Field(
        min_length=1, max_length=5, description="All its servers: 1, 3 or 5. Each keeps everything."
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
        None, description="Certificate of this gateway, where NATS wants one (PEM)."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Private key of this certificate (PEM)."
    )
    username: Text | None = Field(None, description="User, where NATS has users.")
    password_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the password, or credential:NAME."
    )

    def problems(self) -> Iterable[Problem]:
        if len(self.addresses) % 2 == 0:
            yield Problem(("addresses",), f"{len(self.addresses)} addresses", "1, 3 or 5")
        if len(self.monitoring) != len(self.addresses):
            found = f"{len(self.monitoring)} for {len(self.addresses)} addresses"
            yield Problem(("monitoring",), found, "one for each server")
        yield from _credential_problems(self)
        if lack := lacking("nats", package="nats-py", extra="nats"):
            yield Problem((), *lack)


class S3Section(Model):
    """An S3 store of the site, such as Garage or SeaweedFS."""

    url: Annotated[str, AfterValidator(_http_url), SecretInUrl()] = Field(
        description="Address of the store: `https://s3.plant.example:3900`."
    )
    bucket: Annotated[str, Field(pattern=r"^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$")] = Field(
        description="An existing bucket. Several clusters can share one."
    )
    region: Annotated[str, Field(pattern=r"^[A-Za-z0-9-]{1,64}$")] = Field(
        "us-east-1", description="The region that is set in the store; `garage` for Garage."
    )
    access_key: Annotated[Text, NotSecret("the name of the key in `secret_file`")] = Field(
        description="Name of the key with which the bucket is read and written."
    )
    secret_file: Annotated[str, FileRef(secret=True)] = Field(
        description="File with the secret of this key, or credential:NAME."
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None, description="CA certificates that verify the store (PEM). Default: the machine's."
    )


class StorageSection(Model):
    """The storage platform: programs use the cluster's store over gRPC."""

    listen: Annotated[HostPort, Host(port_low=0)] = Field(
        "127.0.0.1:7410",
        validate_default=True,
        description="Address and port for programs: `0.0.0.0:7410` to accept other machines.",
    )
    http: Annotated[HostPort, Host(port_low=0)] | None = Field(
        None,
        description="Address and port for HTTP too: tokens by OAuth 2.0, and MessagePack for small devices.",
    )
    tls: Literal["auto", "always", "off"] = Field(
        "auto",
        description="auto: with TLS, unless only this machine can connect. always: with TLS in every case. "
        "off: without, for a proxy that has a certificate of its own.",
    )
    names: list[Text] = Field(
        [],
        max_length=50,
        description="Names under which programs find this machine, for its certificate. The host name and "
        "the addresses of the machine are always in it.",
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None,
        description="Your site's certificate (PEM). Default: one that the gateway makes and renews.",
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Private key of this certificate (PEM)."
    )
    copies: int | None = Field(
        None,
        ge=1,
        le=MEMBERS_MAX,
        description="How many members must have an object on disk before its upload is confirmed. Default: "
        "2, or 1 in a cluster of one.",
    )

    copies_min: int | None = Field(
        None,
        ge=1,
        le=MEMBERS_MAX,
        description="How many copies are enough while other members are away; the missing ones follow later. "
        "Default: all of them.",
    )
    versions: int = Field(
        10, ge=0, le=100, description="How many older versions of an object are kept when it is replaced."
    )

    engine: Literal["embedded", "etcd", "nats"] = Field(
        "embedded",
        description="What keeps the keys. embedded: the gateways themselves, as `cluster` says. etcd, nats: "
        "the site's own.",
    )
    etcd: EtcdSection | None = Field(None, description="With `engine: etcd`: how to reach etcd.")
    nats: NatsSection | None = Field(None, description="With `engine: nats`: how to reach NATS.")

    objects: Literal["members", "s3"] = Field(
        "members",
        description="What keeps the content of objects. members: the disks of the gateways. s3: a store of "
        "the site.",
    )
    s3: S3Section | None = Field(None, description="With `objects: s3`: how to reach the S3 store.")

    def problems(self) -> Iterable[Problem]:
        if self.objects == "s3" and self.s3 is None:
            yield Problem(("objects",), "objects: s3 without its address", "s3: {url: …, bucket: …}")
        if self.objects != "s3" and self.s3 is not None:
            yield Problem(("s3",), f"s3 with objects: {self.objects}", "objects: s3")
        if self.objects == "s3" and (self.copies is not None or self.copies_min is not None):
            yield Problem((), "copies with objects: s3", "no copies: the S3 store decides about its own")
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
            yield Problem((), "cert or key_file alone", "both or none of them")
        if self.copies_min is not None and self.copies is not None and self.copies_min > self.copies:
            yield Problem(("copies_min",), str(self.copies_min), f"at most copies, which is {self.copies}")
        if lack := lacking("grpc", package="grpcio", extra="storage"):
            yield Problem((), *lack)


def read_storage(reading: Reading) -> StorageSection | None:
    """Return the section with absolute paths."""
    section, cluster, node = reading.model(StorageSection), reading.section(ClusterSection), reading.node
    if not reading.is_written("cluster"):
        reading.error((), "storage on a gateway that is no member", "`cluster`, which may have one member")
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
                (name,), f"{name}: {copies}", f"at most {len(cluster.members)}, as the cluster has members"
            )
    for name, part in (("etcd", section.etcd), ("nats", section.nats), ("s3", section.s3)):
        if part is not None:
            checked = reading.with_files(part, node.items[name], owner=f"storage.{name}")
            section = section.model_copy(update={name: checked})
    for address in (section.listen, section.http) if section.tls == "off" else ():
        if address is not None and not is_local(address.host):
            found = f"the storage platform on {address} without TLS: tokens can be read on the way"
            expected = "auto, or 127.0.0.1 behind a proxy with TLS"
            reading.result.open_doors.append(Problem((reading.key, "tls"), found, expected))
    return reading.with_files(section, node)
