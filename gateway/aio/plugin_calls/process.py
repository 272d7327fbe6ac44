"""The process that runs one plug-in file. It is killed if a call exceeds its time limit."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
import weakref
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from gateway.aio.host.children import python_command
from gateway.aio.plugin_calls.protocol import Call, CallOutcome, Reply, encode_message, read_message
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.config.plugin_files.declarations import PluginFile, plugin_path, read_plugin_file
from gateway.config.plugin_files.names import PluginFunction
from gateway.core.errors import LinkError

T = TypeVar("T")

# Limit (Plug-in files): Time for loading a file, with its imports.
# Beyond: The file cannot be used, and is tried again.
LOAD_TIMEOUT_S: Final = 30.0
_EXIT_S: Final = 2.0  # a killed process may hang in a device driver
_REPLIES: Final = msgspec.msgpack.Decoder(Reply)


class PluginUnavailableError(LinkError):
    """A function cannot be called, whatever its input, so the input should wait."""


class _Child:
    """One running process."""

    def __init__(self, path: Path, *, shows_output: bool) -> None:
        self.socket, theirs = socket.socketpair()
        self._stream: Final = self.socket.makefile("rb")
        output = 2 if shows_output else subprocess.DEVNULL  # it may have patient data
        with theirs:
            try:
                self._process: Final = subprocess.Popen(  # noqa: S603 - no shell
                    python_command("-m", "gateway.kit.function_host", str(path)),
                    stdin=theirs.fileno(),
                    stdout=output,
                    stderr=output,
                    start_new_session=True,
                )
            except OSError:
                self._stream.close()
                self.socket.close()
                raise

    @property
    def is_running(self) -> bool:
        return self._process.poll() is None

    def reply(self) -> Reply:
        return read_message(self._stream, _REPLIES)

    def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            if self._process.returncode is None:
                os.killpg(self._process.pid, signal.SIGKILL)  # with the programs that it has started
        with contextlib.suppress(OSError):  # already closed
            self.socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> int | None:
        self.kill()
        self._stream.close()
        self.socket.close()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(_EXIT_S)
        return self._process.returncode


class PluginProcess:
    """Calls the functions of one file. Except for `kill`, methods block, and are for one thread at a time."""

    def __init__(self, file: str, *, shows_output: bool = False) -> None:
        """With `shows_output`, what the file prints goes to standard error."""
        self._path: Final = plugin_path(file)
        self._shows_output: Final = shows_output
        self._file = PluginFile(path=self._path)
        self._version: object = ()
        self._child: _Child | None = None
        self._close_child: Callable[[], int | None] = lambda: None

    def load(self, function: PluginFunction) -> None:
        """Make the file's current version ready for a call. Raises `PluginUnavailableError`."""
        if (version := self._current_version()) != self._version or self._file.error:
            self.stop()
            self._file, self._version = read_plugin_file(self._path), version
        if error := self._file.error_of(function):
            raise PluginUnavailableError(error)
        if self._child is not None and self._child.is_running:
            return
        self.stop()
        try:
            self._child = _Child(self._path, shows_output=self._shows_output)
        except OSError as failure:
            raise PluginUnavailableError(f"cannot start a process for {self._path}: {failure}") from None
        self._close_child = weakref.finalize(self, self._child.close)
        reply = self._exchange(b"", 1, LOAD_TIMEOUT_S, subject="loading it")[0]
        if reply.outcome is not CallOutcome.RETURNED:
            self.stop()
            raise PluginUnavailableError(f"cannot load {self._path}: {reply.full_reason}")

    def call(
        self, function: PluginFunction, inputs: Sequence[bytes], *, timeout_s: float, document_type: str = ""
    ) -> list[Reply]:
        """Call a function after `load`, and return a reply for each input.

        A timeout or a crash ends the process. Its reply is the last one, and later inputs are not tried.
        """
        call = Call(function.role, function.name, list(inputs), timeout_s, document_type)
        return self._exchange(encode_message(call), len(inputs), timeout_s, subject=str(function))

    def run(
        self, function: PluginFunction, inputs: Sequence[bytes], *, timeout_s: float, document_type: str = ""
    ) -> list[Reply]:
        """Do `load` and `call`."""
        self.load(function)
        return self.call(function, inputs, timeout_s=timeout_s, document_type=document_type)

    def kill(self) -> None:
        """End the process at once, from any thread. No function runs until the next `load`."""
        if (child := self._child) is not None:
            child.kill()

    def stop(self) -> int | None:
        """End the process, and return its exit code if there was one."""
        self._child = None
        return self._close_child()

    def _current_version(self) -> object:
        try:
            status = self._path.stat()
        except OSError:  # reading it gives the reason
            return None
        return status.st_ino, status.st_size, status.st_ctime_ns

    def _exchange(self, request: bytes, count: int, timeout_s: float, *, subject: str) -> list[Reply]:
        child, replies = self._child, list[Reply]()
        assert child is not None
        try:
            child.socket.settimeout(timeout_s)
            if request:
                child.socket.sendall(request)
            while len(replies) < count:
                replies.append(child.reply())
        except TimeoutError:
            self.stop()
            replies.append(Reply.timed_out(subject, timeout_s))
        except (OSError, EOFError, msgspec.DecodeError):
            code = self.stop() or 0
            cause = f"signal {-code}" if code < 0 else f"exit code {code}"
            replies.append(Reply(CallOutcome.CRASHED, reason=f"{subject} ended its process with {cause}"))
        return replies


class PluginThread:
    """A `PluginProcess` for the event loop. Calls take turns, and cancelling one kills the process."""

    def __init__(self, file: str) -> None:
        self.process: Final = PluginProcess(file)
        self._thread: Final = DetachedWorker("plug-in")
        self._turn: Final = asyncio.Lock()

    async def perform(self, work: Callable[[], T]) -> T:
        """Run `work`, which uses `process`, in the thread."""
        async with self._turn:
            try:
                return await self._thread.run(work)
            except asyncio.CancelledError:
                self.process.kill()
                raise

    def close(self) -> None:
        """End the process and the thread."""

        def release() -> None:
            self.process.stop()

        self.process.kill()
        self._thread.close(release)
