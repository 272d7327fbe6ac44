"""Reports the running listeners that do not state who may connect."""

from __future__ import annotations

from gateway.config.site import Site
from gateway.core.service import MonitoredPart, ServiceHealth
from gateway.pipeline.plan.advice.open_listeners import REMEDY, ServedHosts, open_listeners


class OpenListenerMonitor(MonitoredPart):
    """A warning, and so an alarm, for the open listeners of the active configuration."""

    def __init__(self, site: Site, served: ServedHosts) -> None:
        self._served = served
        self.reload(site)

    def reload(self, site: Site) -> None:
        """Switch to another configuration."""
        self._listeners = open_listeners(site)

    @property
    def has_findings(self) -> bool:
        """Whether any listener is open."""
        return bool(self._listeners)

    def health(self) -> ServiceHealth:
        """Warn of each open listener."""
        warnings = [f"{listener.describe(self._served)} {REMEDY}" for listener in self._listeners]
        return ServiceHealth(warnings=tuple(warnings))
