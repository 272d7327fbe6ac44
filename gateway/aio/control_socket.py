"""The socket in the state directory, for people who may change things: who can open it is who owns the state.

The kernel says which user is at its other end; nobody can claim to be another one.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import pwd
import socket
import struct
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

SOCKET: Final = "control"  # in the state directory; no backup has it
MODE: Final = 0o600
_PATH_BYTES_MAX: Final = 107  # unix(7): sun_path has 108 bytes, the last one is NUL
_CREDENTIALS: Final = struct.Struct("3i")  # unix(7), SO_PEERCRED: pid, uid, gid


@contextlib.contextmanager
def address_of(path: Path) -> Iterator[str]:
    """What to bind or connect to, however long the path is."""
    if len(os.fsencode(path)) <= _PATH_BYTES_MAX:
        yield str(path)
        return
    directory = os.open(path.parent, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield f"/proc/self/fd/{directory}/{path.name}"
    finally:
        os.close(directory)


async def open_control_socket(
    accept: Callable[[], asyncio.Protocol], path: Path, *, backlog: int, mode: int = MODE
) -> asyncio.Server:
    """Listen there; what a gateway before left is removed. Raises `OSError`."""
    listener = _bound(path, mode)
    try:
        return await asyncio.get_running_loop().create_unix_server(accept, sock=listener, backlog=backlog)
    except BaseException:
        listener.close()
        raise


def _bound(path: Path, mode: int) -> socket.socket:
    path.unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    try:
        with address_of(path) as address:
            listener.bind(address)
        path.chmod(mode)  # before anybody can connect
    except BaseException:
        listener.close()
        raise
    return listener


def user_behind(transport: asyncio.BaseTransport) -> str:
    """The name of the user at the other end, `uid 1001` where there is none."""
    uid = uid_behind(transport)
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return f"uid {uid}"


def uid_behind(transport: asyncio.BaseTransport) -> int:
    """The number of the user at the other end."""
    return process_behind(transport.get_extra_info("socket"))[1]


def process_behind(connection: socket.socket) -> tuple[int, int]:
    """The numbers of the process at the other end, and of its user."""
    data = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    pid, uid, _gid = _CREDENTIALS.unpack(data)
    return pid, uid
