"""Routes the requests of the HTTP service and the control socket to the gateway or to a service."""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from typing import TYPE_CHECKING, Final

from gateway.aio.threads import Worker
from gateway.api.answers import Pending, Response
from gateway.api.ports import Ports
from gateway.api.reload import RELOAD_PATH, answer_reload
from gateway.change.snapshot import SNAPSHOT_PATH
from gateway.features.shadows.configuration_api import PATH as CHANGE_PATH
from gateway.fleet.update_api import PATH as UPDATES_PATH
from gateway.pipeline.status.status import Status
from gateway.runtime.config_loader import ActiveConfiguration
from gateway.runtime.reloader import Reloader
from gateway.runtime.services import Services

if TYPE_CHECKING:
    from gateway.fleet.installer_requests import InstallerRequests
    from gateway.runtime.changes import Changes
    from gateway.runtime.snapshots import Snapshots


class ControlRoutes:
    """Dispatches by path. Each handler is imported and created on first use."""

    def __init__(
        self,
        ports: Ports,
        *,
        active: ActiveConfiguration,
        services: Services,
        status: Status,
        reloader: Reloader,
        loading: Worker,
        changing: Worker,
        is_started: Callable[[], bool],
    ) -> None:
        self._ports: Final = ports
        self._active: Final = active
        self._services: Final = services
        self._status: Final = status
        self._reloader: Final = reloader
        self._loading: Final = loading
        self._changing: Final = changing
        self._is_started: Final = is_started

    def answer(self, method: bytes, path: str, query: str, who: str) -> Response | Pending | None:
        """Handle a request, or return None if neither the gateway nor a service has its path."""
        if path == RELOAD_PATH:
            return answer_reload(
                method, who, reload=self._reloader.reload, launch=self._ports.supervisor.launch
            )
        if path == SNAPSHOT_PATH:
            return self._snapshots.answer(method, query, who)
        if path == CHANGE_PATH:
            return self.changes.requests.answer(method, query, who)
        if path.startswith(UPDATES_PATH):
            return self._installer_requests.answer(method, path, query, who)
        return self._services.answer(method, path, query, who)

    @cached_property
    def _snapshots(self) -> Snapshots:
        from gateway.runtime.snapshots import Snapshots  # only for changes

        return Snapshots(
            status=self._status,
            site=lambda: self._active.site,
            is_settled=lambda: self._is_started() and not self._reloader.requested,
            state=self._ports.state,
            clock=self._ports.clock,
            launch=self._ports.supervisor.launch,
            run_in_thread=self._loading.run,
        )

    @cached_property
    def changes(self) -> Changes:
        """The configuration transaction and its routes."""
        from gateway.runtime.changes import Changes  # only for changes

        return Changes(
            self._ports,
            worker=self._changing,
            snapshot=lambda probing: self._snapshots.take(probing),  # noqa: PLW0108 - imported when needed
        )

    @cached_property
    def _installer_requests(self) -> InstallerRequests:
        from gateway.fleet.installer_requests import InstallerRequests  # for gateways of a fleet

        return InstallerRequests(self._ports)
