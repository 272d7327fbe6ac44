"""The gateway's end of a process that speaks DICOM."""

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
from gateway.aio.tls import TlsFault, client_context
from gateway.client.link_keys import named_files
from gateway.config.tls_keys import TlsKeys
from gateway.core.errors import LinkError

_log = logging.getLogger("gateway.documents")

COMMITTING: Final[set[object]] = set()
"""Destinations whose archives commit to keep objects."""
REPORT_LISTENERS: Final[set[Callable[[Message], None]]] = set()
"""Destinations that wait for what archives report to the port of a source (storage commitment)."""
STEP_LISTENERS: Final[set[object]] = set()
"""Destinations that get the performed procedure steps of modalities."""


class ProcessDied(LinkError):
    """The process ended by itself while it worked on a request."""


class Receiver(Protocol):
    """A source that takes objects, however they came."""

    @property
    def title(self) -> str | None:
        """By which it is called; None: by any."""
        ...

    async def take(self, path: Path, *, by: str) -> int:
        """Store a file; the status for who sent it."""
        ...


RECEIVERS: Final[set[Receiver]] = set()
READY_S: Final = 60.0  # the library takes seconds on a small computer
STOP_S: Final = 3.0


def caller_of(model: DicomDestination) -> Message:
    """Of the settings of a process that calls an archive: whom, as whom, and how. Raises `LinkError`."""
    if model.transport == "tls":
        try:
            client_context(named_files(model))  # the process could only end
        except TlsFault as error:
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
    """What a process is told."""
    if model.transport != "tls":
        return None
    return {"ca": model.ca, "cert": model.cert, "key_file": model.key_file}


class DicomProcess:
    """One process. After `lost` is done, make another."""

    def __init__(self, settings: Message, handle: Callable[[Message], Awaitable[Message | None]]) -> None:
        """`handle` answers what the process asks, or takes note of what it tells."""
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
        """Return once it is ready. Raises `LinkError`."""
        near, far = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        near.setblocking(False)
        for one in (near, far):
            one.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4 * MESSAGE_BYTES_MAX)
        command = python_command("-m", "drivers.dicom.child", str(far.fileno()))
        try:
            self._process = await asyncio.create_subprocess_exec(
                *command, pass_fds=(far.fileno(),), stdin=asyncio.subprocess.DEVNULL, start_new_session=True
            )
        except OSError as error:
            near.close()
            raise LinkError(f"the DICOM process does not start: {error.strerror}") from error
        except asyncio.CancelledError:
            near.close()
            raise
        finally:
            far.close()
        self._socket = near
        asyncio.get_running_loop().add_reader(near.fileno(), self._read)
        self._tell(self._settings)
        ready = self._spawn(self._ready.wait())
        try:
            async with asyncio.timeout(READY_S):
                await asyncio.wait({ready, self.lost}, return_when=asyncio.FIRST_COMPLETED)
        except TimeoutError:
            self.stop("it did not start in time")
        except asyncio.CancelledError:  # the caller has no reference to it yet
            self.stop("its start was cancelled")
            raise
        finally:
            ready.cancel()
        if self.lost.done():
            raise LinkError(f"the DICOM process does not start: {self.lost.result()}")

    def hand_over(self, caller: socket.socket, message: Message) -> None:
        """Give a connection to the process. Raises `LinkError`."""
        if self._socket is None:
            raise LinkError("the DICOM process is gone")
        try:
            socket.send_fds(self._socket, [encode(message)], [caller.fileno()])
        except OSError as error:
            raise LinkError(f"the DICOM process takes nothing: {error.strerror}") from error
        finally:
            caller.close()

    async def ask(self, message: Message) -> Message:
        """What the process answers. Raises `LinkError`; `ProcessDied` if it crashes meanwhile."""
        number = next(self._numbers)
        answer: asyncio.Future[Message] = asyncio.get_running_loop().create_future()
        self._waiting[number] = answer
        try:
            self._tell({**message, "number": number})
            return await answer
        finally:
            self._waiting.pop(number, None)

    def stop(self, reason: str, error: type[LinkError] = LinkError) -> None:
        """End it at once. Open requests raise `error`."""
        near, self._socket = self._socket, None
        if near is not None:
            asyncio.get_running_loop().remove_reader(near.fileno())
            near.close()  # it ends by itself where it sees that
        if not self.lost.done():
            self.lost.set_result(reason)
        for answer in self._waiting.values():
            if not answer.done():
                answer.set_exception(error(f"the DICOM process ended: {reason}"))
        if self._process is not None:
            self._spawn(self._end(self._process))
            self._process = None

    # Parts

    @staticmethod
    async def _end(process: asyncio.subprocess.Process) -> None:
        try:
            async with asyncio.timeout(STOP_S):
                await process.wait()
        except TimeoutError:
            process.kill()
            await process.wait()

    def _spawn(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def _tell(self, message: Message) -> None:
        if self._socket is None:
            raise LinkError("the DICOM process is gone")
        try:
            self._socket.send(encode(message))
        except OSError as error:
            raise LinkError(f"the DICOM process takes nothing: {error.strerror}") from error

    def _read(self) -> None:
        near = self._socket
        while near is not None and near is self._socket:
            try:
                data = near.recv(MESSAGE_BYTES_MAX)
            except BlockingIOError:
                return
            except OSError as error:
                self.stop(error.strerror or "its socket failed")
                return
            if not data:
                self.stop("it ended by itself", ProcessDied)
                return
            self._take(json.loads(data))

    def _take(self, message: Message) -> None:
        if message.get("tell") == "ready":
            self._ready.set()
        elif "answers" in message:
            answer = self._waiting.get(message["answers"])
            if answer is not None and not answer.done():
                answer.set_result(message)
        else:
            self._spawn(self._answer(message))

    async def _answer(self, message: Message) -> None:
        answer = await self._handle(message)
        if answer is not None and self._socket is not None:
            self._tell({"answers": message["number"], **answer})
