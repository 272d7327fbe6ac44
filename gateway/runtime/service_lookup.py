"""Access to services for components that are created before them."""

from __future__ import annotations

from typing import Any

from gateway.cluster.api import ClusterSource
from gateway.core.abilities import implements
from gateway.core.alarms import Alarms, ReportedAlarms
from gateway.core.command import Command, CommandResult
from gateway.runtime.services import Services
from gateway.runtime.uplinks import Uplinks


class ServiceLookup:
    """Finds a service at each call, because a reload may add, replace or remove it."""

    services: Services  # set by the gateway as soon as it exists

    def commanded(self, command: Command, result: CommandResult) -> None:
        """Pass a command's result to the services."""
        self.services.commanded(command, result)

    async def leads(self) -> bool:
        """Return whether this gateway is the leader of its cluster."""
        return await self.services.leads()

    async def publish_document(self, uplink: str, topic: bytes, payload: bytes) -> str | None:
        """As `Ports.publish_document`."""
        return await self.services.publish_document(uplink, topic, payload)

    async def publish_alarm(self, uplink: str, topic: bytes, payload: bytes) -> str | None:
        """As `Ports.publish_alarm`."""
        return await self.services.publish_document(uplink, topic, payload, is_alarm=True)

    async def accept_document(self, uplink: str, topic: bytes, payload: bytes) -> None:
        """As `Ports.accept_document`."""
        await self.services.accept_document(uplink, topic, payload)

    def connection(self, uplink: str) -> int:
        """Return the number of an uplink's connection, or 0 if it has none."""
        service = self.services.find("uplinks")
        return service.connection(uplink) if isinstance(service, Uplinks) else 0

    def cluster(self) -> ClusterSource | None:
        """Return the cluster member or cache, if it is running."""
        service: Any = self.services.find("cluster") or self.services.find("cache")
        return service if service is not None and service.view().state != "stopped" else None

    def status_of(self, name: str) -> object:
        """Return the status of a service, or None if the site does not have it."""
        part = self.services.parts.get(name)
        return None if part is None else part.status()

    def alarms(self) -> Alarms | None:
        """Return the alarm service, if the site has one."""
        service: object = self.services.find("alarms")
        return service if implements(service, Alarms) else None

    def reported_alarms(self) -> ReportedAlarms | None:
        """Return the service that accepts alarms from devices and the gateway, if the site has one."""
        service: object = self.services.find("alarms")
        return service if implements(service, ReportedAlarms) else None
