"""Probe every external store periodically, so that failures show up even if no client makes a request."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Final

from gateway.api.management.wire import ExternalStore, StorageSettings
from gateway.cluster.storage.engine import Engine, RedundantEngine
from gateway.cluster.storage.health import HealthService
from gateway.cluster.storage.objects.s3_bucket import S3Bucket, probe_bucket
from gateway.core.clock import Clock
from gateway.core.contracts.abilities import implements
from gateway.core.errors import StorageError

_log = logging.getLogger("gateway.storage")

MONITOR_S: Final = 5.0
S3_MONITOR_S: Final = 15.0  # each probe leaves garbage that the S3 store has to collect
S3_TIMEOUT_S: Final = 4.0
S3_TRIES: Final = 2


class StoreMonitor:
    """Keeps `result` current and logs its changes."""

    def __init__(self, name: str, probe: Callable[[], Awaitable[ExternalStore]], interval_s: float) -> None:
        self.name: Final = name
        self._probe: Final = probe
        self._interval_s: Final = interval_s
        self.result: ExternalStore | None = None  # None until the first probe has ended

    async def run(self) -> None:
        """Probe the store until cancelled."""
        while True:
            had_error = self.result is not None and bool(self.result.error)
            self.result = result = await self._probe()
            if had_error and not result.error:
                _log.info("the store accepts writes again", extra={"store": self.name})
            elif result.error and not had_error:
                _log.error(
                    "the store does not accept writes", extra={"store": self.name, "reason": result.error}
                )
            await asyncio.sleep(min(MONITOR_S, self._interval_s) if result.error else self._interval_s)


def create_monitors(
    settings: StorageSettings, engine: Engine, health: HealthService, clock: Clock
) -> Iterator[StoreMonitor]:
    """Yield a monitor for each external store in the settings."""
    if implements(engine, RedundantEngine):
        name = settings.engine_title
        yield StoreMonitor(name, partial(_probe_engine, name, engine, health), MONITOR_S)
    if settings.s3 is not None:
        bucket = S3Bucket(settings.s3, clock, timeout_s=S3_TIMEOUT_S, tries=S3_TRIES)
        yield StoreMonitor("S3", partial(_probe_s3, bucket, settings, health), S3_MONITOR_S)


async def _probe_engine(name: str, engine: RedundantEngine, health: HealthService) -> ExternalStore:
    """An open watch proves nothing about other calls: etcd checks permissions only when a watch is created,
    and a full store still reports changes.
    """
    _, redundancy = await asyncio.gather(health.can_write(), engine.redundancy())
    return ExternalStore(name, health.write_error, redundancy)


async def _probe_s3(bucket: S3Bucket, settings: StorageSettings, health: HealthService) -> ExternalStore:
    result = await asyncio.to_thread(_write_and_read, bucket, settings.cluster, settings.member)
    health.content_error = result.error
    return result


def _write_and_read(bucket: S3Bucket, cluster: str, member: int) -> ExternalStore:
    try:
        return ExternalStore("S3", writers=probe_bucket(bucket, cluster=cluster, member=str(member)))
    except StorageError as error:
        return ExternalStore("S3", str(error))
    finally:
        bucket.close()
