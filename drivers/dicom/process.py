"""Starts a DICOM child process and exchanges messages with it."""

from __future__ import annotations

import asyncio
import itertools
import json
import logging
import socket
from collections.abc import Awaitable, Callable, Coroutine
from pathlib import Path
from typing import Any, Final, Protocol

from drivers.dicom.child.channel import MESSAGE_BYTES_MAX, Message, encode
from drivers.dicom.config import DicomDestination
from gateway.aio.children import python_command
from gateway.aio.tls import TlsFileError, client_context
from gateway.client.link_keys import named_files
from gateway.config.tls_keys import TlsKeys
from gateway.core.errors import LinkError

_log = logging.getLogger("gateway.documents")

COMMITTING: Final[set[object]] = set()
"""The destinations that use storage commitment."""
REPORT_LISTENERS: Final[set[Callable[[Message], None]]] = set()
"""Callbacks of destinations that wait for storage commitment reports arriving at a source's port."""
STEP_LISTENERS: Final[set[object]] = set()
"""The destinations that receive performed procedure steps from modalities."""


class ProcessDiedError(LinkError):
    """The DICOM process exited unexpectedly while handling a request."""


class Receiver(Protocol):
    """A source that stores objects, whether they were sent to it or fetched."""

    @property
    def title(self) -> str | None:
        """The source's called AE title, or None if it accepts any."""
        ...

    async def store_file(self, path: Path, *, by: str) -> int:
        """Store a file and return the DICOM status for its sender."""
        ...


RECEIVERS: Final[set[Receiver]] = set()
START_TIMEOUT_S: Final = 60.0  # importing the library takes seconds on small hardware
STOP_TIMEOUT_S: Final = 3.0


def connection_settings(model: DicomDestination) -> Message:
    """Return the connection settings for a process that calls an archive.

    Raises `LinkError` for invalid TLS files.
    """
    if model.transport == "tls":
        try:
            client_context(named_files(model))  # check here: the process could only exit
        except TlsFileError as error:
            raise LinkError(f"TLS: {error}") from error
    return {
        "host": model.host.host,
        "port": model.host.port,
        "called": model.title,
        "calling": model.calling,
        "timeout_s": model.timeout_ns / 1e9,
        "tls": tls_settings(model),
    }


def tls_settings(model: TlsKeys) -> dict[str, str | None] | None:
    """Return the TLS file paths for the child process, or None without TLS."""
    if model.transport != "tls":
        return None
    return {"ca": model.ca, "cert": model.cert, "key_file": model.key_file}


class DicomProcess:
    """A DICOM child process. It cannot be restarted: once `lost` is done, create a new one."""

    def __init__(self, settings: Message, handle: Callable[[Message], Awaitable[Message | None]]) -> None:
        """`handle` is called for each request or notification from the process, and returns the response or
        None.
        """
        self.lost: Final[asyncio.Future[str]] = asyncio.get_running_loop().create_future()
        self._settings: Final = settings
        self._handle: Final = handle
        self._numbers: Final = itertools.count(1)
        self._waiting: Final[dict[int, asyncio.Future[Message]]] = {}
        self._tasks: Final[set[asyncio.Task[None]]] = set()
        self._ready: Final = asyncio.Event()
        self._socket: socket.socket | None = None
        self._process: asyncio.subprocess.Process | None = None

    async def start(self) -> None:
        """Start the process and wait until it is ready. Raises `LinkError`."""
        parent_end, child_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        parent_end.setblocking(False)
        for end in (parent_end, child_end):
            end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4 * MESSAGE_BYTES_MAX)
        command = python_command("-m", "drivers.dicom.child", str(child_end.fileno()))
        try:
            self._process = await asyncio.create_subprocess_exec(
                *command,
                pass_fds=(child_end.fileno(),),
                stdin=asyncio.subprocess.DEVNULL,
                start_new_session=True,
            )
        except OSError as error:
            parent_end.close()
            raise LinkError(f"cannot start the DICOM process: {error.strerror}") from error
        except asyncio.CancelledError:
            parent_end.close()
            raise
        finally:
            child_end.close()
        self._socket = parent_end
        asyncio.get_running_loop().add_reader(parent_end.fileno(), self._read)
        self._send(self._settings)
        ready = self._spawn(self._ready.wait())
        try:
            async with asyncio.timeout(START_TIMEOUT_S):
                await asyncio.wait({ready, self.lost}, return_when=asyncio.FIRST_COMPLETED)
        except TimeoutError:
            self.stop("startup timed out")
        except asyncio.CancelledError:  # the caller has no reference to it yet
            self.stop("startup was cancelled")
            raise
        finally:
            ready.cancel()
        if self.lost.done():
            raise LinkError(f"cannot start the DICOM process: {self.lost.result()}")

    def hand_over(self, caller: socket.socket, message: Message) -> None:
        """Pass a connection's socket to the process. Raises `LinkError`."""
        if self._socket is None:
            raise LinkError("the DICOM process is not running")
        try:
            socket.send_fds(self._socket, [encode(message)], [caller.fileno()])
        except OSError as error:
            raise LinkError(f"cannot send to the DICOM process: {error.strerror}") from error
        finally:
            caller.close()

    async def request(self, message: Message) -> Message:
        """Send a request and return the response.

        Raises `LinkError`, or `ProcessDiedError` if the process crashes.
        """
        number = next(self._numbers)
        response: asyncio.Future[Message] = asyncio.get_running_loop().create_future()
        self._waiting[number] = response
        try:
            self._send({**message, "number": number})
            return await response
        finally:
            self._waiting.pop(number, None)

    def stop(self, reason: str, error: type[LinkError] = LinkError) -> None:
        """Stop the process. Pending requests raise `error`."""
        parent_end, self._socket = self._socket, None
        if parent_end is not None:
            asyncio.get_running_loop().remove_reader(parent_end.fileno())
            parent_end.close()  # the process exits when it sees EOF
        if not self.lost.done():
            self.lost.set_result(reason)
        for response in self._waiting.values():
            if not response.done():
                response.set_exception(error(f"the DICOM process ended: {reason}"))
        if self._process is not None:
            self._spawn(self._end(self._process))
            self._process = None

    # Helpers

    @staticmethod
    async def _end(process: asyncio.subprocess.Process) -> None:
        try:
            async with asyncio.timeout(STOP_TIMEOUT_S):
                await process.wait()
        except TimeoutError:
            process.kill()
            await process.wait()

    def _spawn(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def _send(self, message: Message) -> None:
        if self._socket is None:
            raise LinkError("the DICOM process is not running")
        try:
            self._socket.send(encode(message))
        except OSError as error:
            raise LinkError(f"cannot send to the DICOM process: {error.strerror}") from error

    def _read(self) -> None:
        parent_end = self._socket
        while parent_end is not None and parent_end is self._socket:
            try:
                data = parent_end.recv(MESSAGE_BYTES_MAX)
            except BlockingIOError:
                return
            except OSError as error:
                self.stop(error.strerror or "socket error")
                return
            if not data:
                self.stop("unexpected exit", ProcessDiedError)
                return
            self._dispatch(json.loads(data))

    def _dispatch(self, message: Message) -> None:
        if message.get("tell") == "ready":
            self._ready.set()
        elif "answers" in message:
            response = self._waiting.get(message["answers"])
            if response is not None and not response.done():
                response.set_result(message)
        else:
            self._spawn(self._respond(message))

    async def _respond(self, message: Message) -> None:
        response = await self._handle(message)
        if response is not None and self._socket is not None:
            self._send({"answers": message["number"], **response})
