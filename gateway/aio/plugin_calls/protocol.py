"""The messages between the gateway and the process of a plug-in file.

The process sends one `Reply` after it has loaded its file, and one for each input of a `Call`.
"""

from __future__ import annotations

import enum
from typing import BinaryIO, Final, TypeVar

import msgspec

T = TypeVar("T")

_LENGTH_BYTES: Final = 4
# Limit (Plug-in files): Size of a function's result, and of a document that a step gets.
# Beyond: The call fails.
DATA_BYTES_MAX: Final = 64 << 20
# Limit (Plug-in files): Time for one call of a decoder.
# Beyond: The message is counted as unreadable.
DECODER_TIMEOUT_S: Final = 5.0
# Limit (Plug-in files): Time for one call of a step.
# Beyond: The document is dead-lettered.
STEP_TIMEOUT_S: Final = 30.0


class Call(msgspec.Struct, array_like=True, frozen=True):
    """A request to call a function once for each input."""

    role: str  # a `FunctionRole`
    function: str
    inputs: list[bytes]  # payloads, documents, or the arguments of `read` and `write` as JSON
    timeout_s: float  # for each input
    document_type: str = ""


class CallOutcome(enum.Enum):
    """How a call has ended."""

    RETURNED = "returned"
    REJECTED = "rejected"
    DROPPED = "dropped"
    DEFERRED = "deferred"  # it raised `Retry`
    RAISED = "raised"
    TIMED_OUT = "timed out"
    CRASHED = "crashed"  # the process has ended


class Reply(msgspec.Struct, array_like=True, frozen=True):
    """The result for one input."""

    outcome: CallOutcome
    data: bytes = b""  # a document, or JSON
    reason: str = ""  # with the file and line; it never quotes the input
    detail: str = ""  # the rest of the exception, which may quote the input

    @classmethod
    def timed_out(cls, subject: str, timeout_s: float) -> Reply:
        """Return the result of a call that has exceeded its limit."""
        return cls(CallOutcome.TIMED_OUT, reason=f"{subject} took more than {timeout_s:g} s")

    @property
    def full_reason(self) -> str:
        """The reason with its detail, where no patient data can be involved or the user may see it."""
        return f"{self.reason}: {self.detail}" if self.detail else self.reason


def encode_message(message: Call | Reply) -> bytes:
    """Return the bytes to send for a message."""
    body = msgspec.msgpack.encode(message)
    return len(body).to_bytes(_LENGTH_BYTES) + body


def read_message(stream: BinaryIO, decoder: msgspec.msgpack.Decoder[T]) -> T:
    """Wait for the next message. Raises `EOFError` if the peer has ended, `OSError` or `DecodeError`."""
    length = int.from_bytes(stream.read(_LENGTH_BYTES))
    body = stream.read(length)
    if not body or len(body) < length:
        raise EOFError
    return decoder.decode(body)
