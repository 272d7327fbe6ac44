"""The fleet server's process, which runs until a signal arrives or its settings are removed."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Iterator, Mapping
from typing import Final

from gateway.aio.tasks.supervisor import Supervisor
from gateway.aio.tasks.waiting import wait_at_most
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, StorageError
from gateway.disk.filesystem import RealFileSystem
from gateway.fleet import announcer
from gateway.fleet.errors import FleetError
from gateway.fleet.local_socket import Action, LocalRequest, serve
from gateway.fleet.locations import Locations
from gateway.fleet.server import server_view
from gateway.fleet.server.announcements import Announcements
from gateway.fleet.server.authority import load_authority
from gateway.fleet.server.https import Limits
from gateway.fleet.server.opening import open_records
from gateway.fleet.server.server_view import ServerView
from gateway.fleet.server.service import FleetServer
from gateway.fleet.settings import ServerSettings, read_settings

_log = logging.getLogger("gateway.fleet")

LEASE_S: Final = 15.0  # after this long, another member's server takes over
HAND_OVER_S: Final = 2.0  # time allowed at shutdown for handing over to the other members
_TICKS_TO_RETRY: Final = 3  # longer than a standby server needs to take over


class _Actions(Mapping[str, Action]):
    """The socket actions of the process and of its server.

    While there is no server, its actions fail with the reason.
    """

    def __init__(self, always: Mapping[str, Action], reject: Action) -> None:
        self._always: Final = always
        self._reject: Final = reject
        self.server_actions: Mapping[str, Action] = {}

    def __getitem__(self, name: str) -> Action:
        if name in self._always:
            return self._always[name]
        return self.server_actions[name] if self.server_actions else self._reject

    def __iter__(self) -> Iterator[str]:
        return iter((*self.server_actions, *self._always))

    def __len__(self) -> int:
        return len(self.server_actions) + len(self._always)


class ServerProcess:
    """Runs the fleet server, and restarts it when the settings change. Call `run` once."""

    def __init__(
        self,
        locations: Locations,
        *,
        clock: Clock,
        limits: Limits | None = None,
        tick_s: float = 1.0,
        lease_s: float = LEASE_S,
    ) -> None:
        """Create the process. See `FleetServer` for `tick_s`."""
        self._locations: Final = locations
        self._settings_file: Final = locations.server_settings
        self._socket: Final = locations.server_socket
        self._clock: Final = clock
        self._limits: Final = limits or Limits()
        self._tick_s: Final = tick_s
        self._lease_s: Final = lease_s
        self._tasks: Final = Supervisor()
        self._announcements: Final = Announcements(clock, self._tasks, locations.server / "webhooks")
        always = {
            announcer.ACTION: self._announcements.marks.wait_for_announcement,
            server_view.ACTION: self._view,
        }
        self._actions: Final = _Actions(always, self._reject)
        self._server: FleetServer | None = None
        self._inactive_reason = "starting"
        self._active_member = 0
        self._is_stopped: Final = asyncio.Event()

    def stop(self) -> None:
        """Ask `run` to return soon."""
        self._is_stopped.set()

    async def run(self) -> None:
        """Serve until stopped.

        Raises `FleetError` if no server is configured, or its state folder is locked or replaced.
        """
        settings = read_settings(self._settings_file, ServerSettings)
        if settings is None:
            raise FleetError(
                f"the gateway with the state directory {self._locations.state} is not a fleet server: set "
                "`fleet: server: repository` in its configuration, and start or reload it"
            )
        async with contextlib.AsyncExitStack() as exit_stack:
            await self._open_socket(exit_stack)
            await self._tasks.__aenter__()
            # exceptions propagate unchanged
            exit_stack.push_async_callback(self._tasks.__aexit__, None, None, None)
            while settings is not None and not self._is_stopped.is_set():
                await self._announcements.apply_settings(settings)
                settings = await self._serve_until_changed(settings)

    async def _open_socket(self, exit_stack: contextlib.AsyncExitStack) -> None:
        folder, socket = self._locations.server, self._socket
        try:
            exit_stack.callback(RealFileSystem().lock(folder / "lock").close)
            exit_stack.callback(socket.unlink, missing_ok=True)
            exit_stack.callback((await serve(socket, self._actions)).close)
        except StorageError:
            raise FleetError(f"another fleet server is already using {folder}") from None
        except OSError as error:
            raise FleetError(f"{error.filename or socket}: {error.strerror}") from error

    def _settings_now(self) -> ServerSettings | None:
        settings = read_settings(self._settings_file, ServerSettings)
        if settings is not None and not self._socket.exists():
            raise FleetError(
                f"{self._locations.server} was replaced, for example by a restore: restart the server"
            )
        return settings

    async def _serve_until_changed(self, settings: ServerSettings) -> ServerSettings | None:
        """Serve until the settings change or the process is stopped, and return the current settings."""
        is_over = asyncio.Event()
        work = asyncio.create_task(self._keep_serving(settings, is_over))
        current: ServerSettings | None = settings
        try:
            while current == settings and not self._is_stopped.is_set() and not work.done():
                await wait_at_most(self._tick_s, self._is_stopped)
                current = self._settings_now()
        finally:
            is_over.set()
            if self._server is not None:
                await asyncio.wait([work], timeout=HAND_OVER_S)
            work.cancel()
            await asyncio.wait([work])
        if not work.cancelled():
            work.result()  # an internal error ends the process, and systemd restarts it
        return current

    async def _keep_serving(self, settings: ServerSettings, is_over: asyncio.Event) -> None:
        while not is_over.is_set():
            try:
                await self._serve(settings, is_over)
            except (GatewayError, OSError) as error:
                self._set_inactive_reason(str(error))
            await wait_at_most(_TICKS_TO_RETRY * self._tick_s, is_over)

    async def _serve(self, settings: ServerSettings, is_over: asyncio.Event) -> None:
        async with open_records(
            self._locations,
            settings.cluster,
            clock=self._clock,
            standing_by=self._enter_standby,
            lease_s=self._lease_s,
        ) as records:
            server = FleetServer(
                settings,
                records,
                await load_authority(records, self._locations.server, settings.names),
                self._announcements,
                clock=self._clock,
                limits=self._limits,
                tick_s=self._tick_s,
            )
            async with server.serving():
                self._server, self._actions.server_actions = server, server.actions()
                self._inactive_reason, self._active_member = "starting", 0
                try:
                    while records.is_owner and not is_over.is_set():
                        await wait_at_most(self._tick_s, is_over)
                finally:
                    self._server, self._actions.server_actions = None, {}
            if not records.is_owner:
                raise StorageError("lost the connection to the cluster's store: see `gateway cluster status`")

    def _set_inactive_reason(self, reason: str, stands_by_for: int = 0) -> None:
        if reason != self._inactive_reason:
            level = logging.INFO if stands_by_for else logging.WARNING
            _log.log(level, "the fleet server is not serving", extra={"reason": reason})
        self._inactive_reason, self._active_member = reason, stands_by_for

    def _enter_standby(self, member: int) -> None:
        self._set_inactive_reason(
            f"on standby while the server of member {member} is active: use that member", member
        )

    async def _view(self, _request: LocalRequest) -> ServerView:
        if self._server is not None:
            return self._server.view()
        if self._active_member:
            return ServerView(stands_by_for=self._active_member)
        return ServerView(troubles=(self._inactive_reason,))

    async def _reject(self, _request: LocalRequest) -> None:
        raise FleetError(f"this fleet server is not serving: {self._inactive_reason}")
