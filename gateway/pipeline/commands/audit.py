"""The audit file: every command and what became of it, on disk before anything is sent to a device."""

from __future__ import annotations

import threading
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final, TypeAlias

import msgspec

from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.point import Value
from gateway.disk.audit.series import FILE_BYTES_MAX, FILES_MAX, Series
from gateway.disk.filesystem import FileSystem
from gateway.pipeline.translate.payload import rfc3339

INTERRUPTED: Final = "was being carried out when the gateway stopped"
NEVER_SENT: Final = "the gateway stopped while it waited for its turn; it was not sent"
ON_THE_WAY: Final = frozenset({Outcome.ACCEPTED})

Key: TypeAlias = tuple[str, str]  # (issuer, id): two issuers may choose the same id


class AuditLine(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One transition of one command, one line of JSON."""

    time: str  # RFC 3339, our wall clock
    id: str
    issuer: str
    step: str = ""  # "select" or "cancel" of a point; "" of a command
    selection: str = ""  # the id of the selection that a command uses
    target: str
    value: Any = None  # JSON; bytes as base64
    outcome: Outcome
    reason: str = ""
    result: Any = None  # the value read back


class InterventionLine(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One thing that somebody did to one tag, or let go, one line of JSON."""

    time: str
    by: str
    tag: str
    did: str  # substituted, out-of-service, inhibited, released …
    value: Any = None
    why: str = ""
    until: str | None = None


class KnownCommand(msgspec.Struct, kw_only=True):
    """A command seen before: what it said, and its answer."""

    key: Key
    said: bytes  # target and value, to tell a redelivery from an id used twice
    result: CommandResult


class AuditContents(msgspec.Struct, kw_only=True):
    """What the files held: commands taken and refused, oldest first, and what was wrong with the files."""

    taken: list[KnownCommand]
    refused: list[KnownCommand]
    problems: list[str]


_encode: Final = msgspec.json.Encoder().encode
_decode: Final = msgspec.json.Decoder(AuditLine).decode


def said_by(target: str, value: Value) -> bytes:
    """What a command asks for, as comparable bytes."""
    return _encode((target, value))


class Audit:
    """Series of JSON lines: `commands-*` taken, `refused-*` not taken, `bridges-*`, and `interventions-*`.

    Apart, because a flood of refusals or a bridge must not rotate away the ids of what was carried out. Every
    method blocks and may be called from any thread; all but `close` raise `StorageError` where the disk
    refuses.
    """

    def __init__(
        self,
        files: FileSystem,
        directory: Path,
        *,
        file_bytes_max: int = FILE_BYTES_MAX,
        files_max: int = FILES_MAX,
    ) -> None:
        self._lock = threading.Lock()
        self._commands = Series(
            files, directory, "commands", file_bytes_max=file_bytes_max, files_max=files_max
        )
        self._refusals = Series(
            files, directory, "refused", file_bytes_max=file_bytes_max, files_max=files_max
        )
        self._bridges = Series(
            files, directory, "bridges", file_bytes_max=file_bytes_max, files_max=files_max
        )
        self._people = Series(
            files, directory, "interventions", file_bytes_max=file_bytes_max, files_max=files_max
        )

    def open(self, now_ns: int) -> AuditContents:
        """Read everything, cut a torn last line, and close what a crash left open.

        With `unknown`, or with `rejected` where it waited for its turn.
        """
        with self._lock:
            taken, problems = _known(self._commands.open())
            refused, more = _known(self._refusals.open())
            torn = [*self._bridges.open()[1], *self._people.open()[1]]
            for known in taken.values():
                if known.result.outcome in ON_THE_WAY:
                    known.result = _interrupted(known.result)
                    self._commands.append(_closing(known, now_ns), sync=False)
            self._commands.sync()
        return AuditContents(
            taken=list(taken.values()), refused=list(refused.values()), problems=problems + more + torn
        )

    def accept(self, command: Command, now_ns: int, waits: str = "") -> None:
        """Durable when it returns: only now may the command be sent.

        With `waits`, for what, it may not: it is accepted once more, without, when its turn has come.
        """
        line = _line(command, command.result(Outcome.ACCEPTED, waits), now_ns)
        with self._lock:
            self._commands.append(line, sync=True)

    def finish(self, command: Command, result: CommandResult, now_ns: int) -> None:
        """The outcome of an accepted command. Durable when it returns."""
        with self._lock:
            self._commands.append(_line(command, result, now_ns), sync=True)

    def refuse(self, command: Command, result: CommandResult, now_ns: int, step: str = "") -> None:
        """A command that was not accepted. Written, not synced: nothing was done that must be remembered."""
        with self._lock:
            self._refusals.append(_line(command, result, now_ns, step), sync=False)

    def select(self, command: Command, result: CommandResult, now_ns: int, step: str) -> None:
        """A step of a selection. Durable when it returns; it is no command, and its id is not kept."""
        with self._lock:
            self._commands.append(_line(command, result, now_ns, step), sync=True)

    def trace(self, command: Command, result: CommandResult, now_ns: int) -> None:
        """A step of a bridge's command. Written, not synced: it has no id that could come a second time."""
        with self._lock:
            self._bridges.append(_line(command, result, now_ns), sync=False)

    def intervene(self, line: InterventionLine) -> None:
        """What somebody does to a tag. Durable when it returns: only now may it hold."""
        with self._lock:
            self._people.write(line, sync=True)

    def close(self) -> None:
        """Give the files back."""
        with self._lock:
            self._people.close()
            self._commands.close()
            self._refusals.close()
            self._bridges.close()


def _line(command: Command, result: CommandResult, now_ns: int, step: str = "") -> bytes:
    return _json(
        AuditLine(
            time=rfc3339(now_ns) or str(now_ns),
            id=command.id,
            issuer=command.issuer,
            step=step,
            selection=command.selection,
            target=command.target,
            value=command.value,
            outcome=result.outcome,
            reason=result.reason,
            result=result.value,
        )
    )


def _closing(known: KnownCommand, now_ns: int) -> bytes:
    target, value = msgspec.json.decode(known.said)
    return _json(
        AuditLine(
            time=rfc3339(now_ns) or str(now_ns),
            id=known.key[1],
            issuer=known.key[0],
            target=target,
            value=value,
            outcome=known.result.outcome,
            reason=known.result.reason,
        )
    )


def _interrupted(result: CommandResult) -> CommandResult:
    """What became of a command whose last line says that it was accepted; a reason is what it waited for."""
    if result.reason:
        return msgspec.structs.replace(result, outcome=Outcome.REJECTED, reason=NEVER_SENT)
    return msgspec.structs.replace(result, outcome=Outcome.UNKNOWN, reason=INTERRUPTED)


def _json(line: AuditLine) -> bytes:
    return _encode(line) + b"\n"


def _known(read: tuple[Iterable[bytes], list[str]]) -> tuple[dict[Key, KnownCommand], list[str]]:
    """Commands by key, each with its last outcome. A damaged line is reported and left out."""
    lines, problems = read
    commands: dict[Key, KnownCommand] = {}
    for number, text in enumerate(lines, start=1):
        try:
            line = _decode(text)
        except msgspec.DecodeError as error:
            problems = [*problems, f"audit line {number} of those kept is damaged and left out: {error}"]
            continue
        if not line.id or line.step:
            continue
        result = CommandResult(id=line.id, outcome=line.outcome, reason=line.reason, value=line.result)
        key = (line.issuer, line.id)
        commands[key] = KnownCommand(key=key, said=said_by(line.target, line.value), result=result)
    return commands, problems
