"""The console's web server. It listens on the configured address, and restarts when that changes.

When it is idle, it leaves its sockets to `holder` and exits.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import os
import secrets
import socket
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.aio.host.memory import keep_blocks
from gateway.aio.host.process import on_stop_signal
from gateway.aio.tasks.waiting import wait_at_most
from gateway.api.management.gateway_link import GatewayLink
from gateway.api.management.wire import ConsoleState, Settings
from gateway.api.web.server_tls import NoCertificateError, ServerTls
from gateway.console.handover import Held, HolderLink, Note
from gateway.core.errors import GatewayError
from gateway.core.health.components import ListenerLoad
from gateway.disk.atomic_file import replace_file
from gateway.disk.filesystem import RealFileSystem

if TYPE_CHECKING:
    from gateway.api.web.web_server import WebServer
    from gateway.console.app import ConsoleApp

_log = logging.getLogger("gateway.console")

# Limit (Console): Connections, including open pages and TLS handshakes.
# Beyond: An idle connection is closed, preferably one without a login. If all are busy, the new one is
# refused.
CONNECTIONS_MAX: Final = 768
# time to wait for the gateway's settings at startup before using the saved ones
SETTINGS_TIMEOUT_S: Final = 3.0
RETRY_S: Final = 2.0  # delay before retrying after a failure to listen
RENEWAL_INTERVAL_S: Final = 24 * 3600.0  # interval between certificate renewal checks
# Time without a connection after which the process exits. Its request limiters are full again long before.
IDLE_S: Final = 300.0
IDLE_CHECK_S: Final = 2.0  # also the lifetime of a process that gets no connection
_BACKLOG: Final = 1024
DEFAULT: Final = Settings(listen="127.0.0.1:8081", has_tls=False)
_FILE: Final = "settings.json"
# Each TLS connection has a buffer of 256 KiB. From the heap, it would reuse resident pages that an earlier
# connection has filled: 130 MB more when all connections are in use.
_KEPT_BLOCK_BYTES: Final = 128 << 10


class ConsoleServer:
    """The console process. `run` serves until a stop signal arrives or the console is idle."""

    def __init__(
        self,
        gateway: Path,
        *,
        files: Path,
        listen: str = "",
        on_listening: Callable[[str], None] | None = None,
    ) -> None:
        """`gateway` is the path of the gateway's socket, and `files` is the console's data directory.

        `listen` overrides the configured address. `on_listening(url)` is called for each new listener.
        """
        self._on_listening: Final = on_listening
        self._files: Final = files
        self._listen: Final = listen
        self._tls: Final = ServerTls(files)
        self._gateway: Final = GatewayLink(gateway)
        self._app: ConsoleApp | None = None  # created for the first connection
        self._secret = secrets.token_bytes(32)
        self._turned_away = 0  # by earlier processes
        self._is_stopping = False
        self._settings: Settings | None = None
        self._changed: Final = asyncio.Event()
        self._listener: socket.socket | None = None  # set once its certificate is ready
        self._server: WebServer | None = None
        self._url = ""  # the URL on which the console is listening
        self._listen_error = ""  # the error, if the console cannot listen
        self._tls.changed = self._report_state
        self._gateway.on_settings = self._on_settings

    async def run(self, holder: HolderLink) -> int:
        """Serve until SIGINT or SIGTERM, then return 0. An idle console exits through `holder`.

        Raises `GatewayError` if it cannot listen at startup.
        """
        keep_blocks(_KEPT_BLOCK_BYTES)
        on_stop_signal(self._stop)
        holder.end_with_holder()
        held = None if holder.held is None else await self._resume(holder.held)
        work = (self._gateway.run(), self._renew(), self._exit_when_idle(holder))
        tasks = [asyncio.create_task(coroutine) for coroutine in work]
        try:
            if held is None:
                await wait_at_most(SETTINGS_TIMEOUT_S, self._changed)
            else:
                await self._serve(held, self._settings or DEFAULT)
            while not self._is_stopping:
                self._changed.clear()
                await self._listen_and_serve(self._settings or self._load_settings())
        finally:
            for task in tasks:
                task.cancel()
        return 0

    def _stop(self) -> None:
        self._is_stopping = True
        self._close_listener()

    def _close_listener(self) -> None:
        self._changed.set()
        if self._server is not None:
            self._server.stop()

    def _on_settings(self, settings: Settings) -> None:
        """Apply settings from the gateway, and restart the listener if its settings have changed."""
        before, self._settings = self._settings, settings
        if self._app is not None:
            self._app.apply_settings(settings)
        if before is None or _listener_settings(before) != _listener_settings(settings):
            self._save_settings(settings)
            if self._app is not None:  # the connections that are open now belong to the old listener
                self._app.listens_since_ns = sys.maxsize
            self._close_listener()

    async def _resume(self, held: Held) -> socket.socket:
        """Continue where the previous process has stopped, and return its listener."""
        note = held.note
        self._settings, self._secret, self._turned_away = note.settings, note.secret, note.turned_away
        if note.certificate is not None:
            try:
                await self._tls.prepare(note.settings.names)
            except (NoCertificateError, OSError) as error:
                _log.error("cannot renew the certificate", extra={"reason": str(error)})
                self._tls.use(note.certificate)
        self._url = _url(held.listener, has_tls=note.settings.has_tls)
        await self._gateway.adopt(held.gateway, note.welcome)
        return held.listener

    async def _exit_when_idle(self, holder: HolderLink) -> None:
        """Pass the sockets to the holder once nothing is in progress. New connections wait in the backlog."""
        left_s = 0.0
        while True:
            await asyncio.sleep(max(left_s, IDLE_CHECK_S))
            left_s = 0.0 if self._server is None else IDLE_S - self._server.idle_s()
            gateway, welcome = self._gateway.quiet_descriptor(), self._gateway.welcome
            if left_s > 0 or self._changed.is_set() or self._listener is None:
                continue
            if gateway is not None and welcome is not None and self._settings is not None:
                certificate = self._tls.info if self._settings.has_tls else None
                note = Note(welcome, self._settings, certificate, self._secret, self._load().turned_away)
                holder.hand_over(note, listener=self._listener.fileno(), gateway=gateway)

    async def _listen_and_serve(self, settings: Settings) -> None:
        host, port = _split(self._listen or settings.listen)
        try:
            listener = socket.create_server((host, port), family=_family(host), backlog=_BACKLOG)
        except OSError as error:
            reason = (
                os.strerror(error.errno) if error.errno and error.errno > 0 else str(error.strerror or error)
            )
            await self._await_retry(f"cannot listen on {self._listen or settings.listen}: {reason}")
            return
        self._listen_error = ""
        if settings.has_tls:
            await self._tls.prepare(settings.names)
        self._url = _url(listener, has_tls=settings.has_tls)
        _log.info("console listens", extra={"address": self._url})
        if self._on_listening is not None:
            self._on_listening(self._url)
        await self._serve(listener, settings)

    async def _serve(self, listener: socket.socket, settings: Settings) -> None:
        """Serve until the console stops or the listener's settings change."""
        self._listener = listener
        self._report_state()
        with listener:
            if self._app is None:
                await _await_connection(listener, unless=self._changed)
            if not self._changed.is_set():
                self._server = self._create_server(settings)
                await self._server.serve(listener)
        self._listener = self._server = None

    def _create_server(self, settings: Settings) -> WebServer:
        # The web framework and the pages take most of the console's memory and start-up time.
        from gateway.api.web.web_server import WebLimits, WebServer
        from gateway.console.app import ConsoleApp

        if self._app is None:
            self._app = ConsoleApp(self._gateway, tls=self._tls, secret=self._secret)
            if self._settings is not None:
                self._app.apply_settings(self._settings)
        server = WebServer(
            self._app.asgi,
            WebLimits(connections=CONNECTIONS_MAX, requests=CONNECTIONS_MAX),
            log=_log,
            tls=self._tls.context if settings.has_tls else None,
            load_changed=self._report_state,
            ws="websockets-sansio",
            ws_max_size=1 << 20,
        )
        gc.collect()
        gc.freeze()  # exclude long-lived objects, so that frequent collections are cheap
        gc.set_threshold(700, 4, 2)  # collect often, or hundreds of closed connections stay in memory
        self._app.listens_since_ns = time.monotonic_ns()
        return server

    def _load(self) -> ListenerLoad:
        load = (
            ListenerLoad(connections=0, limit=CONNECTIONS_MAX)
            if self._server is None
            else self._server.load()
        )
        return msgspec.structs.replace(load, turned_away=load.turned_away + self._turned_away)

    async def _await_retry(self, message: str) -> None:
        """Report the failure, and keep running: the gateway may roll back to the previous address."""
        if not self._url:
            raise GatewayError(
                f"the console {message}; choose another address with `console: listen` in the "
                "configuration, or with `gateway console --listen`"
            )
        if message != self._listen_error:
            _log.error("the console cannot listen", extra={"reason": message})
        self._listen_error = message
        self._report_state()
        await wait_at_most(RETRY_S, self._changed)

    def _report_state(self) -> None:
        """Report the console's state to the gateway, which warns about an expiring certificate or a full
        listener.
        """
        info = self._tls.info if self._url.startswith("https:") else None
        if self._url:
            load = None if self._listener is None else self._load()
            ends_ms = 0 if info is None else info.ends_ms
            self._gateway.report_state(ConsoleState(self._url, ends_ms, load, self._listen_error))

    async def _renew(self) -> None:
        while True:
            await asyncio.sleep(RENEWAL_INTERVAL_S)
            if self._settings is not None and self._settings.has_tls:
                try:
                    await self._tls.prepare(self._settings.names)
                except (NoCertificateError, OSError) as error:
                    _log.error("cannot renew the certificate", extra={"reason": str(error)})

    def _load_settings(self) -> Settings:
        try:
            return msgspec.json.decode((self._files / _FILE).read_bytes(), type=Settings)
        except (OSError, msgspec.MsgspecError) as error:
            if not isinstance(error, FileNotFoundError):
                _log.warning(
                    "cannot load the console's settings", extra={"reason": f"{self._files / _FILE}: {error}"}
                )
            return DEFAULT

    def _save_settings(self, settings: Settings) -> None:
        """Save the settings for a later start while the gateway is unreachable."""
        try:
            self._files.mkdir(parents=True, exist_ok=True, mode=0o700)
            replace_file(RealFileSystem(), self._files / _FILE, msgspec.json.encode(settings))
        except OSError as error:
            _log.warning(
                "cannot save the console's settings",
                extra={"reason": f"{self._files / _FILE}: {error.strerror}"},
            )


def _listener_settings(settings: Settings) -> tuple[object, ...]:
    return settings.listen, settings.has_tls, settings.names, settings.proxy_addresses


async def _await_connection(listener: socket.socket, *, unless: asyncio.Event) -> None:
    """Wait until a connection can be accepted, or `unless` is set."""
    loop, woken = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(listener.fileno(), woken.set)
    waiting = asyncio.create_task(unless.wait())
    waiting.add_done_callback(lambda _: woken.set())
    try:
        await woken.wait()
    finally:
        waiting.cancel()
        loop.remove_reader(listener.fileno())


def _split(listen: str) -> tuple[str, int]:
    host, _, port = listen.rpartition(":")
    if not port.isdecimal() or int(port) > 65535:
        raise GatewayError(f"found {listen!r}, expected an address and a port such as 127.0.0.1:8081")
    return host.strip("[]"), int(port)


def _family(host: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in host else socket.AF_INET


def _url(listener: socket.socket, *, has_tls: bool) -> str:
    """Return the listener's URL for display. A wildcard address is replaced by the host name."""
    host, port = listener.getsockname()[:2]
    if host in {"0.0.0.0", "::"}:  # noqa: S104 - only compared, not bound
        host = socket.gethostname()
    return f"{'https' if has_tls else 'http'}://{f'[{host}]' if ':' in host else host}:{port}"
