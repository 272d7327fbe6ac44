"""Probe an external store periodically, so that rejected writes show up even if no client requests the
health.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from gateway.cluster.storage.health import HealthService

_log = logging.getLogger("gateway.storage")

MONITOR_S: Final = 5.0


async def monitor_writes(health: HealthService) -> None:
    """Keep `health.write_error` current and log its changes, until cancelled.

    An open watch proves nothing about other calls: etcd checks permissions only when a watch is created, and
    a full store still reports changes.
    """
    could_write = True
    while True:
        await asyncio.sleep(MONITOR_S)
        can_write = await health.can_write()
        if can_write and not could_write:
            _log.info("the store accepts writes again")
        elif could_write and not can_write:
            _log.error("the store does not accept writes", extra={"reason": health.write_error})
        could_write = can_write
