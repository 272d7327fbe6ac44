"""What users write of a copy of a cluster's store, for when it is not reached."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Literal

from pydantic import BeforeValidator, Field, WithJsonSchema

from gateway.cluster.config import MEMBERS_MAX, ClusterSection, MemberNumbers, cluster_name, watch_tls_files
from gateway.config.certificate_keys import all_or_none_problems
from gateway.config.model import Model
from gateway.config.reading import Reading
from gateway.config.values import Duration, FileRef, Host, HostPort, Size, Text
from gateway.core.errors import Problem


class CacheSection(Model):
    """A copy of what this gateway uses of the store of a cluster."""

    cluster: Annotated[str, BeforeValidator(cluster_name), WithJsonSchema({"type": "string"})] = Field(
        "", description="Name of the cluster. Required on a gateway that is not a member."
    )
    members: Annotated[dict[int, Annotated[HostPort, Host(port_low=1)]], MemberNumbers] = Field(
        {},
        description="Addresses of its members, as in their own section `cluster`. Required on a gateway "
        "that is not a member.",
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None, description="CA certificates that verify the members (PEM)."
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None, description="Certificate of this gateway, for `client.NAME` (PEM)."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Private key of this certificate (PEM)."
    )
    # Limit (Storage platform): The local cache.
    # Beyond: Unused keys are dropped first.
    # Key: `max` of the cache
    max_bytes: Annotated[int, Size("1MB")] = Field(
        "100MB",
        validate_default=True,
        alias="max",
        description="Largest size of the copy. Unused keys are dropped first.",
    )
    keep_ns: Annotated[int, Duration("1m", "3650d")] = Field(
        "7d",
        validate_default=True,
        alias="keep",
        description="Keys that nobody asked for in this time are dropped.",
    )
    write: Literal["through", "back"] = Field(
        "through",
        description="through: a change is refused while the store is not reached. back: it is kept on disk "
        "and written to the store later.",
    )
    pin: list[Text] = Field(
        [], description="Keys that are always here, also if nobody asked for them: `[recipe/*]`."
    )

    def of_member(self, cluster: ClusterSection) -> MemberCache:
        """With what a member knows of its own cluster."""
        known = {key: getattr(cluster, key) for key in ("members", "ca", "cert", "key_file")}
        return MemberCache.model_construct(**{**dict(self), **known, "cluster": cluster.name})

    def problems(self) -> Iterable[Problem]:
        if bool(self.cluster) is not bool(self.members):
            missing, there = ("members", "cluster") if self.cluster else ("cluster", "members")
            yield Problem((there,), f"{there} without {missing}", f"{missing}: beside it")
        if len(self.members) > MEMBERS_MAX:
            yield Problem(("members",), f"{len(self.members)} members", f"at most {MEMBERS_MAX}")
        yield from all_or_none_problems(self)
        for place, one in enumerate(self.pin):
            if "*" in one.removesuffix("*"):
                yield Problem(("pin", place), one, "a key, or the beginning of keys and one * behind it")


class MemberCache(CacheSection):
    """The same on a member: its store is that of its own cluster."""


def read_cache(reading: Reading) -> CacheSection | None:
    """Return the section. On a member of a cluster, it need not describe the cluster."""
    section, cluster = reading.model(CacheSection), reading.section(ClusterSection)
    if section is None:
        return None
    if section.cluster:
        watch_tls_files(reading, section, (section.ca, section.cert, section.key_file))
        return section
    if cluster is not None and cluster.algorithm != "pbft":
        return section.of_member(cluster)
    place = reading.host.root.items[reading.key].place
    if cluster is not None:
        reading.faults.add((place, "cache with pbft", "another algorithm"))
    elif not reading.is_written("cluster"):
        reading.faults.add((place, "cache on a gateway that is no member", "cluster and members in it"))
    return None
