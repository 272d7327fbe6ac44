"""The certificates, keys and secrets that the storage platform reads from files."""

from __future__ import annotations

from collections.abc import Iterator

from pydantic import BaseModel

from gateway.config.links import file_reference
from gateway.config.site import Site


def storage_sections(site: Site) -> Iterator[tuple[str, BaseModel]]:
    """Yield the sections of the storage platform that can name files, each with its path in the YAML."""
    if site.storage is not None:
        yield "storage", site.storage
        parts = {"etcd": site.storage.etcd, "nats": site.storage.nats, "s3": site.storage.s3}
        yield from ((f"storage.{name}", part) for name, part in parts.items() if part is not None)
    if site.sites is not None:
        yield "sites", site.sites.section


def storage_files(site: Site) -> list[str]:
    """Return the paths of all files that these sections name."""
    return [
        path
        for _, section in storage_sections(site)
        for name, field in type(section).model_fields.items()
        if file_reference(field) is not None and (path := getattr(section, name))
    ]
