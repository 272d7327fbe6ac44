"""The command audit. It records every command, before it is sent to a device, and its outcome."""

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

INTERRUPTED: Final = "was in progress when the gateway stopped"
NEVER_SENT: Final = "the gateway stopped while it was queued; it was not sent"
UNFINISHED_OUTCOMES: Final = frozenset({Outcome.ACCEPTED})

Key: TypeAlias = tuple[str, str]  # (issuer, id): two issuers may choose the same id


class AuditRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An audit record of one state change of a command, stored as one line of JSON."""

    time: str  # RFC 3339, the gateway's wall clock
    id: str
    issuer: str
    step: str = ""  # "select" or "cancel" for a selection; "" for a command
    selection: str = ""  # the id of the selection that a command uses
    target: str
    value: Any = None  # JSON; bytes as base64
    outcome: Outcome
    reason: str = ""
    result: Any = None  # the value read back


class InterventionRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An audit record of a manual override of one tag or its release, stored as one line of JSON."""

    time: str
    by: str
    tag: str
    did: str  # substituted, out-of-service, inhibited, released …
    value: Any = None
    why: str = ""
    until: str | None = None


class KnownCommand(msgspec.Struct, kw_only=True):
    """A previously seen command, with its request and its result."""

    key: Key
    said: bytes  # encoded target and value, to distinguish a redelivery from a reused id
    result: CommandResult


class AuditContents(msgspec.Struct, kw_only=True):
    """The accepted and rejected commands in the audit files, oldest first, and any
    problems with the files.
    """

    taken: list[KnownCommand]
    refused: list[KnownCommand]
    problems: list[str]


_encode: Final = msgspec.json.Encoder().encode
_decode: Final = msgspec.json.Decoder(AuditRecord).decode


def encode_request(target: str, value: Value) -> bytes:
    """Encode a command's target and value as bytes for comparison."""
    return _encode((target, value))


class Audit:
    """The audit series `commands-*` (accepted), `refused-*` (rejected), `bridges-*` and `interventions-*`.

    They are separate so that a flood of rejections or bridge commands cannot rotate out the ids of executed
    commands. Every method blocks and is thread-safe. All but `close` raise `StorageError` on a disk error.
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
        self._rejections = Series(
            files, directory, "refused", file_bytes_max=file_bytes_max, files_max=files_max
        )
        self._bridges = Series(
            files, directory, "bridges", file_bytes_max=file_bytes_max, files_max=files_max
        )
        self._interventions = Series(
            files, directory, "interventions", file_bytes_max=file_bytes_max, files_max=files_max
        )

    def open(self, now_ns: int) -> AuditContents:
        """Read all files, truncate torn last lines, and finalise commands that a crash interrupted.

        Their outcome becomes `unknown`, or `rejected` if they were still queued.
        """
        with self._lock:
            accepted, problems = _parse_commands(self._commands.open())
            rejected, more = _parse_commands(self._rejections.open())
            torn = [*self._bridges.open()[1], *self._interventions.open()[1]]
            for command in accepted.values():
                if command.result.outcome in UNFINISHED_OUTCOMES:
                    command.result = _interrupted_result(command.result)
                    self._commands.append(_final_line(command, now_ns), sync=False)
            self._commands.sync()
        return AuditContents(
            taken=list(accepted.values()), refused=list(rejected.values()), problems=problems + more + torn
        )

    def accept(self, command: Command, now_ns: int, waits: str = "") -> None:
        """Durably record that a command is accepted. It must not be sent before this returns.

        `waits` describes what a queued command is waiting for. Such a command must be accepted again, without
        `waits`, before it is sent.
        """
        line = _line(command, command.result(Outcome.ACCEPTED, waits), now_ns)
        with self._lock:
            self._commands.append(line, sync=True)

    def finish(self, command: Command, result: CommandResult, now_ns: int) -> None:
        """Durably record the outcome of an accepted command."""
        with self._lock:
            self._commands.append(_line(command, result, now_ns), sync=True)

    def reject(self, command: Command, result: CommandResult, now_ns: int, step: str = "") -> None:
        """Record a rejected command. It is not synced, because nothing was executed."""
        with self._lock:
            self._rejections.append(_line(command, result, now_ns, step), sync=False)

    def select(self, command: Command, result: CommandResult, now_ns: int, step: str) -> None:
        """Durably record a step of a selection. Its id is not remembered for deduplication."""
        with self._lock:
            self._commands.append(_line(command, result, now_ns, step), sync=True)

    def trace(self, command: Command, result: CommandResult, now_ns: int) -> None:
        """Record a step of a bridge command. It is not synced, because its id cannot be redelivered."""
        with self._lock:
            self._bridges.append(_line(command, result, now_ns), sync=False)

    def intervene(self, line: InterventionRecord) -> None:
        """Durably record a manual override. It must not take effect before this returns."""
        with self._lock:
            self._interventions.write(line, sync=True)

    def close(self) -> None:
        """Close the audit files."""
        with self._lock:
            self._interventions.close()
            self._commands.close()
            self._rejections.close()
            self._bridges.close()


def _line(command: Command, result: CommandResult, now_ns: int, step: str = "") -> bytes:
    return _json(
        AuditRecord(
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


def _final_line(command: KnownCommand, now_ns: int) -> bytes:
    target, value = msgspec.json.decode(command.said)
    return _json(
        AuditRecord(
            time=rfc3339(now_ns) or str(now_ns),
            id=command.key[1],
            issuer=command.key[0],
            target=target,
            value=value,
            outcome=command.result.outcome,
            reason=command.result.reason,
        )
    )


def _interrupted_result(result: CommandResult) -> CommandResult:
    """Return the final result of an interrupted command.

    A non-empty reason means that it was still queued.
    """
    if result.reason:
        return msgspec.structs.replace(result, outcome=Outcome.REJECTED, reason=NEVER_SENT)
    return msgspec.structs.replace(result, outcome=Outcome.UNKNOWN, reason=INTERRUPTED)


def _json(line: AuditRecord) -> bytes:
    return _encode(line) + b"\n"


def _parse_commands(read: tuple[Iterable[bytes], list[str]]) -> tuple[dict[Key, KnownCommand], list[str]]:
    """Return the commands by key with their last outcomes, and the problems. Corrupt lines are skipped."""
    lines, problems = read
    commands: dict[Key, KnownCommand] = {}
    for number, text in enumerate(lines, start=1):
        try:
            line = _decode(text)
        except msgspec.DecodeError as error:
            problems = [*problems, f"skipped corrupt audit line {number} of the retained files: {error}"]
            continue
        if not line.id or line.step:
            continue
        result = CommandResult(id=line.id, outcome=line.outcome, reason=line.reason, value=line.result)
        key = (line.issuer, line.id)
        commands[key] = KnownCommand(key=key, said=encode_request(line.target, line.value), result=result)
    return commands, problems
