"""The container's first process, which does the job of systemd.

It runs `gateway run --console` under a watchdog, runs the features' processes while they are configured,
forwards signals and reaps orphans. When the gateway ends, it exits, so that the container engine's restart
policy applies and the failure is visible. Only while a job runs does it restart the gateway itself, because
exiting would kill the job that is about to roll back the cause.
"""

from __future__ import annotations

import contextlib
import logging
import os
import resource
import select
import signal
import socket
import struct
import time
from collections.abc import Iterator, Sequence
from typing import Final

from gateway.aio.control_socket import bind_socket
from gateway.aio.host.children import spawn_detached
from gateway.aio.host.open_files import raise_open_files_limit
from gateway.cli.container.liveness import WATCHDOG_S, Liveness
from gateway.cli.container.sidecars import Sidecar, feature_sidecars, gateway_command
from gateway.cli.container.volume import Volume

_log = logging.getLogger("gateway.container")

TICK_S: Final = 1.0
STOP_TIMEOUT_S: Final = 15.0  # same as `TimeoutStopSec` in the unit files
RESTART_DELAY_S: Final = 2.0  # same as `RestartSec`
_CREDENTIALS: Final = struct.Struct("3i")  # unix(7), SCM_CREDENTIALS: pid, uid, gid
_STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT)


class Supervisor:
    """Runs the gateway and the sidecars. It handles this process's signals and reaps all its children."""

    def __init__(
        self, volume: Volume, command: Sequence[str], *, listen: str, sidecars: Sequence[Sidecar]
    ) -> None:
        self._command: Final = command
        self._environment: Final = dict(os.environ)
        self._volume: Final = volume
        self._listen: Final = listen
        self._sidecars: Final = sidecars
        self._liveness = Liveness()
        self._pid = 0  # the gateway's, until it has been reaped
        self._exit_code = 0
        self._is_stop_requested = False
        self._is_reload_requested = False
        self._stopping_s: float | None = None  # when the processes were last signalled to stop
        self._aborted_s: float | None = None  # when the watchdog expired
        self._ended_s = 0.0  # when the gateway ended
        self._now_s = 0.0  # does not advance while the container is paused

    def run(self) -> int:
        """Run until the gateway and the sidecars have ended, and return the gateway's exit code."""
        with _signal_socket() as signals, _notify_socket() as notifications, self._health_socket() as health:
            address = "@" + notifications.getsockname()[1:].decode()
            self._environment.update(NOTIFY_SOCKET=address, WATCHDOG_USEC=str(round(WATCHDOG_S * 1e6)))
            self._environment.pop("WATCHDOG_PID", None)
            self._start_gateway()
            for sidecar in self._sidecars:
                sidecar.resume(self._now_s)
            while self._pid or any(sidecar.pid for sidecar in self._sidecars):
                before_s = time.monotonic()
                readable = select.select([signals, notifications, health], [], [], TICK_S)[0]
                # `docker pause` freezes the gateway too, and must not count as a hang
                elapsed_s = min(time.monotonic() - before_s, TICK_S)
                self._now_s += elapsed_s
                self._liveness.advance(elapsed_s)
                if notifications in readable:
                    self._receive(notifications)
                if health in readable:
                    with contextlib.suppress(OSError), health.accept()[0] as client:  # the client has gone
                        client.sendall(self._liveness.report())
                if signals in readable:
                    self._on_signals(signals.recv(256))
                self._reap()
                self._act()
        return self._exit_code

    def _start_gateway(self) -> None:
        self._liveness, self._aborted_s, self._exit_code = Liveness(), None, 0
        self._pid = spawn_detached(self._command, self._environment)

    @contextlib.contextmanager
    def _health_socket(self) -> Iterator[socket.socket]:
        try:
            listener = bind_socket(self._volume.health_socket)
        except OSError as error:
            raise self._volume.error(error) from error
        with listener:
            listener.listen()
            yield listener

    def _receive(self, notifications: socket.socket) -> None:
        message, ancillary, _, _ = notifications.recvmsg(4096, socket.CMSG_SPACE(_CREDENTIALS.size))
        # an abstract socket has no permissions, and the gateway's children inherit its address
        senders = [
            _CREDENTIALS.unpack(data)[0] for _, kind, data in ancillary if kind == socket.SCM_CREDENTIALS
        ]
        if not self._pid or senders != [self._pid]:
            return
        was_ready = self._liveness.is_ready
        self._liveness.receive(message.decode(errors="replace"))
        if self._liveness.is_ready and not was_ready:
            self._recover_from_reset()

    def _recover_from_reset(self) -> None:
        """After a factory reset, keep the console reachable, and print a setup code."""
        try:
            if self._volume.reopen_console(self._listen):
                self._is_reload_requested = True
                spawn_detached(
                    gateway_command("console", "code", "--state", str(self._volume.state)), os.environ
                )
        except OSError as error:
            _log.error("cannot reopen the console", extra={"reason": str(self._volume.error(error))})

    def _on_signals(self, numbers: bytes) -> None:
        self._is_stop_requested |= any(number in _STOP_SIGNALS for number in numbers)
        self._is_reload_requested |= signal.SIGHUP in numbers

    def _reap(self) -> None:
        """Collect all children that have ended, including the orphans that process 1 inherits."""
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                pid, code = ended[0], os.waitstatus_to_exitcode(ended[1])
                reason = f"signal {-code}" if code < 0 else f"exit status {code}"
                if pid == self._pid:
                    self._pid, self._ended_s = 0, self._now_s
                    self._liveness.end(reason)
                    # a gateway that is still starting has no handler for SIGTERM
                    if code and not (self._is_stop_requested and code == -signal.SIGTERM):
                        self._exit_code = code if code > 0 else 128 - code
                        _log.error("the gateway has ended", extra={"reason": reason})
                for sidecar in self._sidecars:
                    if pid == sidecar.pid:
                        sidecar.on_exit(
                            self._now_s, failure=reason if code and self._stopping_s is None else ""
                        )

    def _act(self) -> None:
        if self._stopping_s is not None:
            if self._now_s - self._stopping_s >= STOP_TIMEOUT_S:
                _log.error("killing the processes that did not stop", extra={"timeout_s": STOP_TIMEOUT_S})
                self._stop(signal.SIGKILL)
        elif self._is_stop_requested:
            self._stop(signal.SIGTERM)
        elif not self._pid:
            if not any(sidecar.pid and sidecar.is_job for sidecar in self._sidecars):
                self._stop(signal.SIGTERM)
            elif self._now_s - self._ended_s >= RESTART_DELAY_S:
                _log.info("restarting the gateway, because a job is still running")
                self._start_gateway()
        elif self._liveness.has_expired:
            self._abort()
        elif self._liveness.is_ready:  # until then, SIGHUP could terminate the gateway
            if self._is_reload_requested:
                self._is_reload_requested = False
                os.kill(self._pid, signal.SIGHUP)
            for sidecar in self._sidecars:
                sidecar.poll(self._now_s)

    def _abort(self) -> None:
        if self._aborted_s is None:
            self._aborted_s = self._now_s
            _log.critical("the gateway does not respond: terminating it")
            os.kill(self._pid, signal.SIGABRT)  # the gateway then logs each thread's traceback
        elif self._now_s - self._aborted_s >= STOP_TIMEOUT_S:
            os.kill(self._pid, signal.SIGKILL)

    def _stop(self, number: int) -> None:
        self._stopping_s = self._now_s
        for pid in (self._pid, *(sidecar.pid for sidecar in self._sidecars)):
            if pid:
                os.kill(pid, number)


def supervise(volume: Volume, *, listen: str, log_level: str) -> int:
    """Run the gateway in `volume`, and return its exit code. Raises `GatewayError` if it cannot start."""
    os.umask(0o077)
    _set_resource_limits()
    os.environ["STATE_DIRECTORY"] = str(volume.state)
    os.environ.pop("RUNTIME_DIRECTORY", None)  # the sockets belong in the state directory
    command = gateway_command("run", str(volume.config), "--console", "--log-level", log_level)
    with volume.opened(listen):
        temporary, registry = volume.scratch_directories()
        os.environ["TMPDIR"] = str(temporary)
        os.environ.setdefault("GATEWAY_REGISTRY", str(registry))
        return Supervisor(volume, command, listen=listen, sidecars=feature_sidecars(volume)).run()


def _set_resource_limits() -> None:
    raise_open_files_limit()
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # a core file would contain secrets and fill the volume


@contextlib.contextmanager
def _signal_socket() -> Iterator[socket.socket]:
    """Yield a socket that receives one byte, the signal's number, for each signal."""
    reader, writer = socket.socketpair()
    with reader, writer:
        writer.setblocking(False)
        signal.set_wakeup_fd(writer.fileno())
        for number in (*_STOP_SIGNALS, signal.SIGHUP, signal.SIGCHLD):
            signal.signal(number, lambda *_: None)
        try:
            yield reader
        finally:
            signal.set_wakeup_fd(-1)


def _notify_socket() -> socket.socket:
    receiver = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    receiver.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
    receiver.bind("")  # unix(7): the kernel chooses an abstract address
    return receiver
