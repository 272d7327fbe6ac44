"""The fleet server's process: serves as the gateway's settings say, until a signal or until they are gone."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Iterator, Mapping
from typing import Final

from gateway.aio.supervisor import Supervisor
from gateway.aio.waiting import wait_at_most
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, StorageError
from gateway.disk.filesystem import RealFileSystem
from gateway.fleet import news
from gateway.fleet.errors import FleetError
from gateway.fleet.local_socket import Action, Question, serve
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

LEASE_S: Final = 15.0  # after so long another member's server takes over
HAND_OVER_S: Final = 2.0  # for telling the others at a stop
_TICKS_TO_RETRY: Final = 3  # longer than a server that stands by needs to take its turn


class _Actions(Mapping[str, Action]):
    """Those that the process always answers, and those of its server. Without a server all others say why."""

    def __init__(self, always: Mapping[str, Action], refuse: Action) -> None:
        self._always: Final = always
        self._refuse: Final = refuse
        self.of_server: Mapping[str, Action] = {}

    def __getitem__(self, name: str) -> Action:
        if name in self._always:
            return self._always[name]
        return self.of_server[name] if self.of_server else self._refuse

    def __iter__(self) -> Iterator[str]:
        return iter((*self.of_server, *self._always))

    def __len__(self) -> int:
        return len(self.of_server) + len(self._always)


class ServerProcess:
    """`run` it once."""

    def __init__(
        self,
        locations: Locations,
        *,
        clock: Clock,
        limits: Limits | None = None,
        tick_s: float = 1.0,
        lease_s: float = LEASE_S,
    ) -> None:
        """`tick_s`: as of `FleetServer`."""
        self._locations: Final = locations
        self._settings_file: Final = locations.server_settings
        self._socket: Final = locations.server_socket
        self._clock: Final = clock
        self._limits: Final = limits or Limits()
        self._tick_s: Final = tick_s
        self._lease_s: Final = lease_s
        self._tasks: Final = Supervisor()
        self._announcements: Final = Announcements(clock, self._tasks)
        always = {news.ACTION: self._announcements.marks.await_news, server_view.ACTION: self._view}
        self._actions: Final = _Actions(always, self._refuse)
        self._server: FleetServer | None = None
        self._trouble = "it starts"
        self._stands_by_for = 0
        self._is_stopped: Final = asyncio.Event()

    def stop(self) -> None:
        """`run` returns soon."""
        self._is_stopped.set()

    async def run(self) -> None:
        """Raises `FleetError` where there is nothing to serve, or its state is not its own."""
        settings = read_settings(self._settings_file, ServerSettings)
        if settings is None:
            raise FleetError(
                f"the gateway with the state {self._locations.state} keeps no fleet: write "
                "`fleet: {server: {repository: FOLDER}}` into its configuration, and start or reload it"
            )
        async with contextlib.AsyncExitStack() as at_end:
            await self._open_socket(at_end)
            await self._tasks.__aenter__()
            at_end.push_async_callback(self._tasks.__aexit__, None, None, None)  # errors pass as they are
            while settings is not None and not self._is_stopped.is_set():
                await self._announcements.use(settings)
                settings = await self._serve_until_changed(settings)

    async def _open_socket(self, at_end: contextlib.AsyncExitStack) -> None:
        folder, socket = self._locations.server, self._socket
        try:
            at_end.callback(RealFileSystem().lock(folder / "lock").close)
            at_end.callback(socket.unlink, missing_ok=True)
            at_end.callback((await serve(socket, self._actions)).close)
        except StorageError:
            raise FleetError(f"another fleet server runs with {folder}") from None
        except OSError as error:
            raise FleetError(f"{error.filename or socket}: {error.strerror}") from error

    def _settings_now(self) -> ServerSettings | None:
        settings = read_settings(self._settings_file, ServerSettings)
        if settings is not None and not self._socket.exists():
            raise FleetError(
                f"{self._locations.server} was replaced, as by a restore: start the server again"
            )
        return settings

    async def _serve_until_changed(self, settings: ServerSettings) -> ServerSettings | None:
        """The new settings."""
        is_over = asyncio.Event()
        work = asyncio.create_task(self._keep_serving(settings, is_over))
        found: ServerSettings | None = settings
        try:
            while found == settings and not self._is_stopped.is_set() and not work.done():
                await wait_at_most(self._tick_s, self._is_stopped)
                found = self._settings_now()
        finally:
            is_over.set()
            if self._server is not None:
                await asyncio.wait([work], timeout=HAND_OVER_S)
            work.cancel()
            await asyncio.wait([work])
        if not work.cancelled():
            work.result()  # a fault of ours ends the process, and systemd starts it again
        return found

    async def _keep_serving(self, settings: ServerSettings, is_over: asyncio.Event) -> None:
        while not is_over.is_set():
            try:
                await self._serve(settings, is_over)
            except (GatewayError, OSError) as error:
                self._note(str(error))
            await wait_at_most(_TICKS_TO_RETRY * self._tick_s, is_over)

    async def _serve(self, settings: ServerSettings, is_over: asyncio.Event) -> None:
        async with open_records(
            self._locations,
            settings.cluster,
            clock=self._clock,
            standing_by=self._stand_by,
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
                self._server, self._actions.of_server = server, server.actions()
                self._trouble, self._stands_by_for = "it starts", 0
                try:
                    while records.is_held and not is_over.is_set():
                        await wait_at_most(self._tick_s, is_over)
                finally:
                    self._server, self._actions.of_server = None, {}
            if not records.is_held:
                raise StorageError("it has lost its cluster's store: see `gateway cluster status`")

    def _note(self, trouble: str, stands_by_for: int = 0) -> None:
        if trouble != self._trouble:
            level = logging.INFO if stands_by_for else logging.WARNING
            _log.log(level, "the fleet server does not serve", extra={"reason": trouble})
        self._trouble, self._stands_by_for = trouble, stands_by_for

    def _stand_by(self, member: int) -> None:
        self._note(f"it stands by while the server of member {member} serves: ask there", member)

    async def _view(self, _question: Question) -> ServerView:
        if self._server is not None:
            return self._server.view()
        if self._stands_by_for:
            return ServerView(stands_by_for=self._stands_by_for)
        return ServerView(troubles=(self._trouble,))

    async def _refuse(self, _question: Question) -> None:
        raise FleetError(f"this fleet server does not serve: {self._trouble}")
