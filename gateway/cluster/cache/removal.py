"""The queued changes of a cache whose section is removed from the configuration."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from gateway.core.changes.change_plan import Consequence, Impact
from gateway.core.clock import NS_PER_S
from gateway.core.formatting import format_count
from gateway.core.service import HEALTHY, Service, ServiceHealth

if TYPE_CHECKING:
    from gateway.api.ports import Ports
    from gateway.pipeline.plan.compiled import CompiledSite

_REASON: Final = "`cache` was removed before the change was sent, so the key may have a newer value"


class HasCache(msgspec.Struct, frozen=True):
    """The fact that a configuration has a cache, as earlier releases stored it."""


def queue_consequences(ports: Ports) -> list[Consequence]:
    """Warn if the cache that a change removes has queued changes."""
    from gateway.cluster.cache.service import CacheService  # only for a site that has had a cache

    service = ports.service(CacheService)
    if service is not None and not (service.status().waiting or service.status().rejected):
        return []
    return [
        Consequence(
            subject="queued changes",
            impact=Impact.WARNING,
            summary="Any changes in the cache's queue are kept, but not sent to the store.",
            remedy="Keep `cache` until its queue is empty.",
        )
    ]


def settings(compiled: CompiledSite) -> bool | None:
    """Return None if the member has a cache."""
    return None if "cache" in compiled.site.sections else True


class RemovedCache(Service[bool]):
    """Sets an earlier cache's queue aside, so that it cannot overwrite the member's later writes."""

    def __init__(self, ports: Ports) -> None:
        self._ports: Final = ports
        self._path: Final = ports.state / "cache"
        self._count = 0
        self._session: int | None = None

    async def start(self, _section: bool) -> None:  # noqa: FBT001 - as in `Service`
        """Raises `StorageError` if the queue cannot be changed."""
        try:
            if self._path.exists():
                await self._ports.run_in_thread(self._set_aside)
        finally:
            self._session = self._session or 0

    def open_session(self) -> int | None:
        """As `EarlierWriter.open_session`."""
        return self._session

    def mark_session_closed(self) -> None:
        """As `EarlierWriter.mark_session_closed`."""
        self._session = 0

    def _set_aside(self) -> None:
        from gateway.cluster.cache.file import CacheFile  # most members never load SQLite

        file = CacheFile(self._path)
        try:
            self._count = len(file.open()[2])
            self._session = file.read_open_session()
            file.reject_all(_REASON, now_s=self._ports.clock.wall_ns() // NS_PER_S)
        finally:
            file.close()

    async def reload(self, _section: bool) -> bool:  # noqa: FBT001 - as in `Service`
        """It has no settings."""
        return True

    async def stop(self) -> None:
        """It has no task."""

    def health(self) -> ServiceHealth:
        """Warn while there are changes that the store has not received."""
        if not self._count:
            return HEALTHY
        changes = format_count(self._count, "queued change")
        return ServiceHealth(
            warnings=(f"{changes} not sent: add `cache` again, and see `gateway cluster rejected`",)
        )
