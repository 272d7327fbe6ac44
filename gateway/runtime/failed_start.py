"""Notifies the brokers when a disk failure prevents the start."""

from __future__ import annotations

import asyncio
import logging
import os
from typing import Final

from gateway.config.referenced_files import Connection
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.pipeline.flow.uplink import ReportsFailedStart
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.runtime.systemd import notify_systemd

_log = logging.getLogger("gateway")

RESTART_DELAY_S: Final = 30.0  # a service manager restarts at once, and each attempt connects to the brokers


def stop_reason(error: BaseException) -> str:
    """Return the `reason` of the last status of a gateway that stops because of its disk."""
    return f"disk failure: {error}"


async def report_failed_start(compiled: CompiledSite, error: StorageError, clock: Clock) -> None:
    """Publish the error on each status topic, and delay the exit of a service that has one."""
    uplinks = [
        uplink
        for name, uplink in compiled.uplinks.items()
        if isinstance(uplink, ReportsFailedStart) and Connection("uplink", name) not in compiled.stopped
    ]
    attempts = await asyncio.gather(
        *[uplink.report_failed_start(stop_reason(error), clock) for uplink in uplinks]
    )
    if any(attempts) and "NOTIFY_SOCKET" in os.environ:
        _log.critical("cannot start", extra={"reason": str(error), "exit_in_s": RESTART_DELAY_S})
        try:
            notify_systemd(f"STATUS={stop_reason(error).splitlines()[0]}", may_wait=False)
        except OSError as failure:
            _log.warning("cannot notify systemd", extra={"reason": str(failure)})
        await asyncio.sleep(RESTART_DELAY_S)
