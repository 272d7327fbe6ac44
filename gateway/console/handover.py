"""The console's side of `holder`: starts it, leaves the sockets with it, and takes them back."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import sys
from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from gateway.aio.host.logs import flush_logs
from gateway.api.certificates import CertificateInfo
from gateway.api.management.wire import Settings, Welcome
from gateway.console import holder
from gateway.core.errors import GatewayError


class Note(msgspec.Struct, frozen=True):
    """The state for the next console process. It stays in the holder's memory."""

    welcome: Welcome
    settings: Settings
    certificate: CertificateInfo | None
    secret: bytes  # for the CSRF tokens of users who are logged in through a proxy
    turned_away: int


class Held(NamedTuple):
    """The state and sockets that the holder has kept while the console was idle."""

    note: Note
    listener: socket.socket
    # It stays open, so the gateway still lists the console, and new settings start the console.
    gateway: socket.socket


class HolderLink:
    """The connection to the holder, which is this process's parent."""

    def __init__(self, command: Sequence[str], *, parent_pid: int = 0) -> None:
        """Connect to the holder. Call this before any thread starts. Raises `GatewayError`.

        At the first start, this process becomes the holder, and the call returns in its child. The holder
        starts later consoles with `command`, and ends with the process `parent_pid` unless that is 0.
        """
        descriptor = os.environ.pop("GATEWAY_HOLDER_FD", "")
        link = socket.socket(fileno=int(descriptor)) if descriptor else _become_holder(command, parent_pid)
        link.set_inheritable(False)
        self._link: Final = link
        self.held: Final = _receive(link) if descriptor else None

    def end_with_holder(self) -> None:
        """Kill this process if the holder is killed, so that a new console can listen."""
        asyncio.get_running_loop().add_reader(self._link.fileno(), os.kill, os.getpid(), signal.SIGKILL)

    def hand_over(self, note: Note, *, listener: int, gateway: int) -> None:
        """Pass the sockets to the holder and exit, unless the note is too large for that."""
        data = msgspec.msgpack.encode(note)
        if len(data) <= holder.NOTE_BYTES_MAX:
            socket.send_fds(self._link, [data], [listener, gateway])
            flush_logs()
            os._exit(0)  # the event loop must not run again: it would accept or read for the next process


def _become_holder(command: Sequence[str], parent_pid: int) -> socket.socket:
    local, remote = socket.socketpair(type=socket.SOCK_SEQPACKET)
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, holder.STOP_SIGNALS)  # until the holder handles them
    if console_pid := os.fork():
        local.set_inheritable(True)
        arguments = [str(parent_pid), str(console_pid), str(local.fileno()), *command]
        os.execv(sys.executable, [sys.executable, "-I", "-S", holder.__file__, *arguments])  # noqa: S606 - our own file
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    local.close()
    return remote


def _receive(link: socket.socket) -> Held:
    data, descriptors, _, _ = socket.recv_fds(link, holder.NOTE_BYTES_MAX, holder.SOCKETS_MAX)
    try:
        note = msgspec.msgpack.decode(data, type=Note)
    except msgspec.MsgspecError as error:
        raise GatewayError(f"the console must be restarted, as its program has changed: {error}") from error
    listener, gateway = (socket.socket(fileno=descriptor) for descriptor in descriptors)
    for received in (listener, gateway):
        received.set_inheritable(False)
    return Held(note, listener, gateway)
