"""Questions to the agent and to the fleet server, from the gateway and the command line on the same machine.

One line of JSON each way. The sockets lie in the gateway's state: whoever can open one may do everything.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Final, TypeAlias, TypeVar

import msgspec

from gateway.aio.control_socket import address_of, open_control_socket
from gateway.core.errors import GatewayError
from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations

_log = logging.getLogger("gateway.fleet")

QUESTION_BYTES_MAX: Final = 1_000_000
ANSWER_BYTES_MAX: Final = 64_000_000
ANSWER_S: Final = 30.0

T = TypeVar("T")


class Question(msgspec.Struct, frozen=True, kw_only=True):
    """`by`: the person who asks, for the audit."""

    action: str
    by: str = ""
    arguments: dict[str, str] = {}

    def argument(self, name: str) -> str:
        """Raises `FleetError` where it is missing."""
        if name not in self.arguments:
            raise FleetError(f"{self.action}: found no {name}, expected one")
        return self.arguments[name]


class _Answer(msgspec.Struct, frozen=True, kw_only=True):
    result: msgspec.Raw = msgspec.Raw(b"null")
    refusal: str = ""


class NotRunning(FleetError):
    """Nobody answers at the socket."""


Action: TypeAlias = Callable[[Question], Awaitable[object]]
"""Returns what msgspec can encode. The text of a `GatewayError` reaches the one who asked."""


async def serve(path: Path, actions: Mapping[str, Action]) -> asyncio.Server:
    """Listen there until the server is closed. Raises `OSError`."""

    async def converse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            try:
                async with asyncio.timeout(ANSWER_S):
                    question = msgspec.json.decode(await reader.readline(), type=Question)
                writer.write(msgspec.json.encode(await _answer(question, actions)) + b"\n")
                await writer.drain()
            except (OSError, ValueError, msgspec.DecodeError) as error:
                _log.warning(
                    "a local question is dropped", extra={"reason": str(error) or "it took too long"}
                )

    def accept() -> asyncio.Protocol:
        return asyncio.StreamReaderProtocol(asyncio.StreamReader(limit=QUESTION_BYTES_MAX), converse)

    return await open_control_socket(accept, path, backlog=32)


def _unknown_action(action: str) -> str:
    """Return the start of the refusal. Clients recognise older releases by it, so it must not change."""
    return f"found the action {action!r}, expected one of "


async def _answer(question: Question, actions: Mapping[str, Action]) -> _Answer:
    action = actions.get(question.action)
    if action is None:
        return _Answer(refusal=_unknown_action(question.action) + ", ".join(actions))
    try:
        return _Answer(result=msgspec.Raw(msgspec.json.encode(await action(question))))
    except GatewayError as error:
        return _Answer(refusal=str(error))


async def ask(path: Path, question: Question, result: type[T], *, within_s: float = ANSWER_S) -> T:
    """Raises `NotRunning`, and `FleetError` with the reason of a refusal."""
    try:
        async with asyncio.timeout(within_s):
            with address_of(path) as address:
                reader, writer = await asyncio.open_unix_connection(address, limit=ANSWER_BYTES_MAX)
            with contextlib.closing(writer):
                writer.write(msgspec.json.encode(question) + b"\n")
                line = await reader.readline()
    except TimeoutError:
        raise NotRunning(f"{path}: no answer within {within_s:g} s") from None
    except PermissionError:
        raise FleetError(f"{path}: permission denied; try it with sudo") from None
    except OSError as error:
        raise NotRunning(f"{path}: {error.strerror or error}") from error
    if not line.endswith(b"\n"):
        raise NotRunning(f"{path}: the connection ended without an answer")
    answer = msgspec.json.decode(line, type=_Answer)
    if answer.refusal.startswith(_unknown_action(question.action)):
        process = "fleet server" if path == Locations.of(path.parent.parent).server_socket else "fleet agent"
        raise FleetError(
            f"the {process} runs an older release without this function ({question.action}): "
            f"update the {process}, or restart it if the update is installed"
        )
    if answer.refusal:
        raise FleetError(answer.refusal)
    return msgspec.json.decode(answer.result, type=result)
