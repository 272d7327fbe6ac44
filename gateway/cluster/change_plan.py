"""What a change of the configuration does to a cache's queue and to the data of programs."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import msgspec

from gateway.cluster.cache.removal import HasCache, queue_consequences
from gateway.core.changes.change_plan import Change, Consequence, Impact

if TYPE_CHECKING:
    from gateway.api.ports import Ports
    from gateway.pipeline.plan.compiled import CompiledSite


class Stores(msgspec.Struct, frozen=True):
    """The stores that a configuration uses."""

    has_cache: bool = False
    engine: str = ""  # empty without `storage`
    has_s3: bool = False


def facts(compiled: CompiledSite) -> Stores | None:
    """As `Feature.change_facts`."""
    site = compiled.site
    if "storage" not in site.sections:
        return Stores(has_cache=True) if "cache" in site.sections else None
    from gateway.cluster.settings.storage import StorageSection  # already loaded if the section exists

    storage = site.section(StorageSection)
    assert storage is not None
    return Stores("cache" in site.sections, storage.engine, storage.s3 is not None)


async def consequences(ports: Ports, change: Change) -> list[Consequence]:
    """As `Feature.change_plan`."""
    old = change.old(Stores) or Stores(has_cache=change.old(HasCache) is not None)
    new = change.new(Stores) or Stores()
    plan = queue_consequences(ports) if old.has_cache and not new.has_cache else []
    return [*plan, *_storage_consequences(old, new)] if old.engine and new.engine else plan


def _storage_consequences(old: Stores, new: Stores) -> Iterator[Consequence]:
    if new.engine != old.engine:
        yield Consequence(
            subject="keys of programs",
            impact=Impact.NOTE,
            summary=f"Programs will use the engine `{new.engine}`. This change copies no keys, objects or "
            f"applications from `{old.engine}`.",
            remedy="`gateway cluster move` copies the embedded store to etcd or NATS."
            if old.engine == "embedded"
            else "",
        )
    if new.has_s3 and not old.has_s3:
        yield Consequence(
            subject="objects",
            impact=Impact.NOTE,
            summary="The content of objects is copied to S3. Once the change is confirmed, it is deleted "
            "from this gateway's disk, and that cannot be reversed.",
        )
    elif old.has_s3 and not new.has_s3:
        yield Consequence(
            subject="objects",
            impact=Impact.WARNING,
            summary="Objects whose content is only in S3 can no longer be read.",
            remedy="Keep `objects: s3`, or download the objects first and upload them again.",
        )
