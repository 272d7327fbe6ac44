"""The parts of the management API that the routes of features may use."""

from __future__ import annotations

import asyncio
from importlib import import_module
from typing import Protocol

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.jobs import Jobs
from gateway.api.ports import Ports
from gateway.core.errors import InvariantError


class ManagementParts(msgspec.Struct, frozen=True, kw_only=True):
    """The shared objects of the management API. They live as long as the routes of `/api/v1`."""

    audit: AccessLog
    jobs: Jobs  # processes that take longer than a request
    worker: Worker  # for short reads from the disk
    slow_worker: Worker  # for work that takes minutes


class _Management(Protocol):
    def management_parts(self) -> ManagementParts: ...


def management(ports: Ports) -> ManagementParts:
    """Return the parts. The first call loads the management API, so routes of `/v1` should not need them."""
    service = ports.service(_Management, running_only=False)
    if service is None:
        raise InvariantError("the gateway has no management service")
    return service.management_parts()


async def audit_log(ports: Ports) -> AccessLog:
    """Return the audit log to a route of `/v1`, without pausing the scans while the management API loads."""
    await asyncio.to_thread(import_module, "gateway.api.management.resources")
    return management(ports).audit
