"""The process that runs a plug-in file: `python -m gateway.kit.function_host FILE`.

`gateway.aio.plugin_calls.process` starts it, with a socket as its standard input. It imports little,
because a site may have many.
"""

from __future__ import annotations

import os
import signal
import site
import socket
import sys
import traceback
from collections.abc import Callable
from functools import cache, partial
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final, cast

import msgspec

from gateway.aio.plugin_calls.protocol import (
    DATA_BYTES_MAX,
    Call,
    CallOutcome,
    Reply,
    encode_message,
    read_message,
)
from gateway.kit.functions import Drop, Message, Reject, Retry

if TYPE_CHECKING:
    from gateway.core.documents.document_editing import EditableKind

_DETAIL_MAX: Final = 500
_ORPHAN_S: Final = 0.5  # after a call's timeout, which the gateway enforces unless it has died
_ORDERS: Final = {
    Reject: (CallOutcome.REJECTED, "rejected it"),
    Drop: (CallOutcome.DROPPED, "dropped it"),
    Retry: (CallOutcome.DEFERRED, "asked for a retry"),
}


class _ResultError(Exception):
    """A function has returned what it must not. The text follows its name."""


def _builtin(value: Any) -> object:
    """Convert a number or an array of NumPy, or a subclass of a built-in type."""
    if hasattr(value, "tolist"):
        return value.tolist()
    for base in (int, float, str):
        if isinstance(value, base):
            return base(value)
    raise TypeError(f"found {type(value).__name__} in the result, expected what JSON can hold")


_encode_fields: Final = msgspec.json.Encoder(enc_hook=_builtin, decimal_format="number").encode


@cache
def _document_kind(name: str) -> EditableKind:
    from gateway.pipeline.plan.document_kinds import DocumentKinds

    return cast("EditableKind", DocumentKinds()[name])


def _load(module: ModuleType, path: str) -> bytes:
    site.addsitedir(os.path.join(os.path.dirname(path), "lib"))  # noqa: PTH118, PTH120 - without pathlib
    module.__file__, sys.modules[module.__name__] = path, module
    with open(path, "rb") as file:
        exec(compile(file.read(), path, "exec", dont_inherit=True), vars(module))  # noqa: S102 - installed code
    return b""


def _perform(module: ModuleType, call: Call, data: bytes) -> bytes:
    function = getattr(module, call.function)
    if call.role == "decoder":
        return _encode_fields(function(data))
    if call.role == "step":
        message = Message(_document_kind(call.document_type), data)
        if (result := function(message)) is not None and result is not message:
            raise _ResultError(f"returned {type(result).__name__}, expected None: change the message instead")
        return message.data
    arguments, settings = msgspec.json.decode(data)
    result = function(*arguments, **settings)
    if call.role == "write" and result is False:
        raise _ResultError("returned False")
    return _encode_fields(result) if call.role == "read" else b""


def _reply(path: str, subject: str, work: Callable[[], bytes]) -> Reply:
    try:
        data = work()
    except _ResultError as error:
        return Reply(CallOutcome.RAISED, reason=f"{subject} {error}")
    except BaseException as error:  # noqa: BLE001 - the gateway reports it
        return _failure(path, subject, error)
    if len(data) > DATA_BYTES_MAX:
        reason = f"{subject} returned {len(data):,} bytes, expected at most {DATA_BYTES_MAX:,}"
        return Reply(CallOutcome.RAISED, reason=reason)
    return Reply(CallOutcome.RETURNED, data)


def _failure(path: str, subject: str, error: BaseException) -> Reply:
    """Describe an exception. Only text that stands literally in the file cannot quote the input."""
    frames = [item for item in traceback.walk_tb(error.__traceback__) if item[0].f_code.co_filename == path]
    place = f"{os.path.basename(path)}, line {frames[-1][1]}" if frames else subject  # noqa: PTH119
    outcome, action = next(
        (order for kind, order in _ORDERS.items() if isinstance(error, kind)),
        (CallOutcome.RAISED, f"raised {_public_name(type(error))}"),
    )
    text = str(error)
    is_literal = bool(frames) and text in frames[-1][0].f_code.co_consts
    text = " ".join(text[:_DETAIL_MAX].encode(errors="replace").decode().split())
    if is_literal and text:
        return Reply(outcome, reason=f"{place} {action}: {text}")
    return Reply(outcome, reason=f"{place} {action}", detail=text)


def _public_name(kind: type) -> str:
    return next(
        base for base in kind.__mro__ if not base.__module__.startswith(("gateway.", "drivers."))
    ).__name__


def _serve(path: str, channel: socket.socket) -> None:
    module = ModuleType("plugin_file")
    calls, stream = msgspec.msgpack.Decoder(Call), channel.makefile("rb")
    channel.sendall(encode_message(_reply(path, "loading it", partial(_load, module, path))))
    while True:
        call = read_message(stream, calls)
        for data in call.inputs:
            signal.setitimer(signal.ITIMER_REAL, call.timeout_s + _ORPHAN_S)
            reply = _reply(path, call.function, partial(_perform, module, call, data))
            signal.setitimer(signal.ITIMER_REAL, 0)
            sys.stdout.flush()
            channel.sendall(encode_message(reply))


def _main() -> None:
    channel = socket.socket(fileno=os.dup(0))
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)  # the file must not read the gateway's requests
    try:
        _serve(sys.argv[1], channel)
    finally:  # the gateway has ended, and what the file has started must not outlive it
        os.killpg(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    _main()
