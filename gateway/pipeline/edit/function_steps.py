"""The `python` steps of an edit: calls their functions, and turns the replies into results or errors."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, TypeAlias

from gateway.aio.plugin_calls.protocol import DATA_BYTES_MAX, STEP_TIMEOUT_S, CallOutcome, Reply
from gateway.config.plugin_files.names import PluginFunction
from gateway.core.documents.document_editing import Content
from gateway.core.errors import LinkError

if TYPE_CHECKING:
    from gateway.aio.plugin_calls.process import PluginProcess

CallStep: TypeAlias = Callable[[PluginFunction, bytes], Reply]
"""Returns a function's reply for a document. It may block, and raises `LinkError` to make it wait."""


class StepError(ValueError):
    """A function has failed or rejected the document. Only `detail` may quote the document."""

    def __init__(self, reason: str, detail: str) -> None:
        super().__init__(reason)
        self.detail: Final = detail

    @property
    def full_reason(self) -> str:
        """The reason with its detail, for users who may read the document."""
        return f"{self}: {self.detail}" if self.detail else str(self)


class DroppedError(StepError):
    """A function has decided that the document is not sent."""


class StepProcesses:
    """The processes of the steps for one thread. Each starts at its first use."""

    def __init__(self, *, shows_output: bool = False) -> None:
        self._shows_output: Final = shows_output
        self._processes: Final[dict[str, PluginProcess]] = {}

    def call(self, document_type: str, function: PluginFunction, data: bytes) -> Reply:
        """Implement `CallStep` for a type of documents."""
        from gateway.aio.plugin_calls.process import PluginProcess

        if function.file not in self._processes:
            self._processes[function.file] = PluginProcess(function.file, shows_output=self._shows_output)
        process = self._processes[function.file]
        (reply,) = process.run(function, [data], timeout_s=STEP_TIMEOUT_S, document_type=document_type)
        if reply.outcome is CallOutcome.DEFERRED:  # a new process opens its connections again
            process.stop()
        return reply

    def kill(self) -> None:
        """End the processes at once, from any thread."""
        for process in tuple(self._processes.values()):
            process.kill()

    def close(self) -> None:
        """End the processes. Blocks briefly."""
        while self._processes:
            self._processes.popitem()[1].stop()


def apply_function(function: PluginFunction, content: Content, call: CallStep, *, number: int) -> Content:
    """Return the result of the step with this number. Raises `StepError`, or `LinkError` for a retry."""
    title = f"edit step {number} ({function})"
    if content.size_bytes > DATA_BYTES_MAX:
        raise StepError(
            f"{title}: found {content.size_bytes:,} bytes, expected at most {DATA_BYTES_MAX:,}", ""
        )
    reply = call(function, b"".join(content.chunks()))
    if reply.outcome is CallOutcome.RETURNED:
        return Content.of(reply.data)
    if reply.outcome is CallOutcome.DEFERRED:
        raise LinkError(f"{title}: {reply.reason}")
    kind = DroppedError if reply.outcome is CallOutcome.DROPPED else StepError
    raise kind(f"{title}: {reply.reason}", reply.detail)
