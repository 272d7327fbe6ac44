"""The command audit. It records every command, before it is sent to a device, and its outcome."""

from __future__ import annotations

import threading
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, TypeAlias

import msgspec

from gateway.core.command import Command, CommandResult, Operation, Outcome, PartResult
from gateway.core.errors import StorageError
from gateway.core.formatting import format_count
from gateway.core.point import Value
from gateway.disk.audit.private_text import are_public
from gateway.disk.audit.series import FILE_BYTES_MAX, FILES_MAX, Series
from gateway.disk.failed_disk import UNWRITABLE_ERRNOS, disk_errno
from gateway.disk.filesystem import FileSystem
from gateway.pipeline.commands.group_result import combine, part_id
from gateway.pipeline.translate.payload import rfc3339

INTERRUPTED: Final = "was in progress when the gateway stopped"
NEVER_SENT: Final = "the gateway stopped while it was queued; it was not sent"
UNFINISHED_OUTCOMES: Final = frozenset({Outcome.ACCEPTED})
TRAVEL: Final = "travel"  # the step after which a control centre is told that the device has accepted
ALARM: Final = "alarm"  # the step after the failure of such a command has been reported
TERMINATION: Final = "termination"  # the step at which a device fails a command that it had confirmed

Key: TypeAlias = tuple[str, str]  # (issuer, id): two issuers may choose the same id


class ValueRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One value in the audit record of a command that has several. Fields are as in `AuditRecord`."""

    tag: str  # `device/tag`
    value: Any = None
    operation: str = ""
    outcome: Outcome
    reason: str = ""
    result: Any = None


class AuditRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An audit record of one state change of a command, stored as one line of JSON."""

    time: str  # RFC 3339, the gateway's wall clock
    id: str
    issuer: str
    step: str = ""  # "select" or "cancel" for a selection; `TRAVEL`, `ALARM`, `TERMINATION` or ""
    selection: str = ""  # the id of the selection that a command uses
    group: str = ""  # the id of the command with several values that this one is part of
    target: str
    value: Any = None  # JSON; bytes as base64
    operation: str = ""  # "raise", "lower", "pulse", "long pulse" or "pulse of 0.5 s"; "" for set
    outcome: Outcome
    reason: str = ""
    result: Any = None  # the value read back
    values: tuple[ValueRecord, ...] = ()  # only for a command with several values
    incomplete: bool = False  # the outcome of such a command, if only some of them may have been written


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
    request: bytes  # encoded target and value, to distinguish a redelivery from a reused id
    result: CommandResult
    values: int = 1  # number of values in the command


class AuditContents(msgspec.Struct, kw_only=True):
    """The accepted and rejected commands in the audit files, oldest first, and any
    problems with the files.
    """

    taken: list[KnownCommand]
    refused: list[KnownCommand]
    problems: list[str]
    # the final records of commands that are incomplete or failed after the step `TRAVEL`, and lack `ALARM`
    unreported: Sequence[AuditRecord] = ()


_encode: Final = msgspec.json.Encoder().encode
_decode: Final = msgspec.json.Decoder(AuditRecord).decode


def encode_request(command: Command) -> bytes:
    """Encode what a command requests, as bytes for comparison."""
    return _encode(_request(command.target, command.value, _operation(command)))


def encode_group_request(commands: Sequence[Command]) -> bytes:
    """Encode what a command with several values requests, as bytes for comparison."""
    return _encode([_request(command.target, command.value, _operation(command)) for command in commands])


def request_target(request: bytes) -> str:
    """Return the tag of an encoded request, or the first tag if it has several values."""
    first = msgspec.json.decode(request)[0]
    return str(first[0] if isinstance(first, list) else first)


def describe_request(request: bytes) -> str:
    """Describe an encoded request for the reason of another command, which may be logged."""
    fields = msgspec.json.decode(request)
    if isinstance(fields[0], list):
        return f"a command with {_group_target(len(fields))}"
    value = fields[1] if are_public([fields[1]]) else "a text"
    return " as a ".join([f"{fields[0]} = {value}", *fields[2:]])


def _request(target: str, value: Value, operation: str) -> tuple[Value, ...]:
    # The value of a step implies its operation, which the records of earlier releases lack.
    return (target, value, operation) if Operation.PULSE.value in operation else (target, value)


def _operation(command: Command) -> str:
    return "" if command.action.operation is Operation.SET else str(command.action)


def _group_target(count: int) -> str:
    return format_count(count, "value")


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
        self._open_error = ""
        self._has_unsynced = False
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

    def keep_up_to(self, size_bytes: int) -> None:
        """Set the size of each series. A start still reads only the newest files. Does not block."""
        for series in (self._commands, self._rejections, self._bridges, self._interventions):
            series.files_kept = -(-size_bytes // FILE_BYTES_MAX)

    def open(self, now_ns: int) -> AuditContents:
        """Read all files, truncate torn last lines, and finalise commands that a crash interrupted.

        Their outcome becomes `unknown`, or `rejected` if they were still queued.
        """
        with self._lock:
            accepted, unfinished, unreported, problems = _parse_commands(self._commands.open())
            rejected, _, _, more = _parse_commands(self._rejections.open())
            torn = [*self._bridges.open()[1], *self._interventions.open()[1]]
            for key, records in unfinished.items():
                final = list(_final_records(records, now_ns))
                try:
                    for record in final:
                        self._commands.append(_json(record), sync=False)
                except StorageError as error:  # the next start finds the command unfinished again
                    if disk_errno(error) not in UNWRITABLE_ERRNOS:
                        raise
                    problems.append(f"cannot record that command {final[-1].id} was interrupted: {error}")
                accepted[key] = _known_command(final[-1])
                if key in unreported or final[-1].incomplete:
                    unreported[key] = final[-1]
            self._commands.sync()
        return AuditContents(
            taken=list(accepted.values()),
            refused=list(rejected.values()),
            problems=list(dict.fromkeys(problems + more + torn)),
            unreported=list(unreported.values()),
        )

    def open_failed(self, error: StorageError) -> AuditContents:
        """Continue after `open` has failed. No command is accepted, as it may have been executed before."""
        self._open_error = f"{error}; check the disk, then restart"
        return AuditContents(taken=[], refused=[], problems=[self._open_error])

    def accept(self, command: Command, now_ns: int, waits: str = "") -> None:
        """Durably record that a command is accepted. It must not be sent before this returns.

        `waits` describes what a queued command is waiting for. Its record is durable only after
        `sync_waiting`, and it must be accepted again, without `waits`, before it is sent.
        """
        if self._open_error:
            raise StorageError(self._open_error)
        line = _line(command, command.result(Outcome.ACCEPTED, waits), now_ns)
        with self._lock:
            self._commands.append(line, sync=not waits)
            self._has_unsynced = bool(waits)

    def sync_waiting(self) -> None:
        """Make the records of queued commands durable. Those of a burst share one sync."""
        with self._lock:
            if self._has_unsynced:
                self._commands.sync()
                self._has_unsynced = False

    def finish(self, command: Command, result: CommandResult, now_ns: int) -> None:
        """Durably record the outcome of an accepted command.

        `NEVER_SENT` needs no sync: if its line is lost, `open` gives the queued command the same result.
        """
        with self._lock:
            self._commands.append(_line(command, result, now_ns), sync=result.reason != NEVER_SENT)

    def record_all(self, commands: Sequence[Command], results: Sequence[CommandResult], now_ns: int) -> None:
        """Durably record the acceptance or the outcomes of commands that share one request, with one sync."""
        records = [audit_record(*pair, now_ns) for pair in zip(commands, results, strict=True)]
        with self._lock:
            self._commands.write(*records, sync=True)

    def reject(self, command: Command, result: CommandResult, now_ns: int, step: str = "") -> None:
        """Record a rejected command. It is not synced, because nothing was executed."""
        with self._lock:
            self._rejections.append(_line(command, result, now_ns, step), sync=False)

    def record_group(self, record: AuditRecord, *, is_accepted: bool) -> None:
        """Record the acceptance or the outcome of a command with several values; durably if `is_accepted`."""
        if is_accepted and self._open_error:
            raise StorageError(self._open_error)
        with self._lock:
            (self._commands if is_accepted else self._rejections).append(_json(record), sync=is_accepted)

    def select(self, command: Command, result: CommandResult, now_ns: int, step: str) -> None:
        """Durably record a step of a selection. Its id is not remembered for deduplication."""
        with self._lock:
            self._commands.append(_line(command, result, now_ns, step), sync=True)

    def record_step(self, record: AuditRecord, now_ns: int, step: str) -> None:
        """Durably repeat a command's record as the step `TRAVEL`, `ALARM` or `TERMINATION`."""
        line = _json(msgspec.structs.replace(record, time=rfc3339(now_ns) or str(now_ns), step=step))
        with self._lock:
            self._commands.append(line, sync=True)

    def trace(self, command: Command, result: CommandResult, now_ns: int) -> None:
        """Record a step of a bridge command. It is not synced, because its id cannot be redelivered."""
        with self._lock:
            self._bridges.append(_line(command, result, now_ns), sync=False)

    def intervene(self, *lines: InterventionRecord) -> None:
        """Durably record manual overrides. They must not take effect before this returns."""
        with self._lock:
            if lines:
                self._interventions.write(*lines, sync=True)

    def close(self) -> None:
        """Close the audit files."""
        with self._lock:
            self._interventions.close()
            self._commands.close()
            self._rejections.close()
            self._bridges.close()


def _line(command: Command, result: CommandResult, now_ns: int, step: str = "") -> bytes:
    return _json(audit_record(command, result, now_ns, step))


def audit_record(command: Command, result: CommandResult, now_ns: int, step: str = "") -> AuditRecord:
    """Return the record of a command with one value."""
    return AuditRecord(
        time=rfc3339(now_ns) or str(now_ns),
        id=command.id,
        issuer=command.issuer,
        step=step,
        selection=command.selection,
        target=command.target,
        group=command.group,
        value=command.value,
        operation=_operation(command),
        outcome=result.outcome,
        reason=result.reason,
        result=result.value,
    )


def group_record(commands: Sequence[Command], result: CommandResult, now_ns: int) -> AuditRecord:
    """Return the record of a command with several values."""
    values = tuple(
        ValueRecord(
            tag=command.target, value=command.value, operation=_operation(command), outcome=result.outcome
        )
        for command in commands
    )
    record = AuditRecord(
        time="",
        id=result.id,
        issuer=commands[0].issuer,
        target=_group_target(len(values)),
        outcome=result.outcome,
        values=values,
    )
    return _with_result(record, result, now_ns)


def _with_result(record: AuditRecord, result: CommandResult, now_ns: int) -> AuditRecord:
    values = tuple(
        msgspec.structs.replace(
            value, outcome=part.result.outcome, reason=part.result.reason, result=part.result.value
        )
        for value, part in zip(record.values, result.parts, strict=False)
    )
    return msgspec.structs.replace(
        record,
        time=rfc3339(now_ns) or str(now_ns),
        outcome=result.outcome,
        reason=result.reason,
        values=values or record.values,
        # If all are in doubt, they shared one write, or another gateway had the command.
        incomplete=result.outcome is Outcome.UNKNOWN
        and any(value.outcome is not Outcome.UNKNOWN for value in values),
    )


def _result(identity: str, record: AuditRecord | ValueRecord) -> CommandResult:
    return CommandResult(id=identity, outcome=record.outcome, reason=record.reason, value=record.result)


def _final_records(records: Sequence[AuditRecord], now_ns: int) -> Iterator[AuditRecord]:
    """Yield the records that end an interrupted command, its own last.

    `records` are its last record, followed by those of its values if it has several.
    """
    command, started = records[0], {record.id: record for record in records[1:]}
    parts = []
    for index, value in enumerate(command.values):
        identity = part_id(command.id, index)
        record = started.get(identity)
        if record is None:
            result = CommandResult(id=identity, outcome=Outcome.REJECTED, reason=NEVER_SENT)
        elif (result := _result(identity, record)).outcome in UNFINISHED_OUTCOMES:
            result = _interrupted_result(result)
            yield _with_result(record, result, now_ns)
        parts.append(PartResult(value.tag, result))
    result = combine(command.id, parts) if parts else _interrupted_result(_result(command.id, command))
    yield _with_result(command, result, now_ns)


def _known_command(record: AuditRecord) -> KnownCommand:
    key, result = (record.issuer, record.id), _result(record.id, record)
    if not record.values:
        request = _encode(_request(record.target, record.value, record.operation))
        return KnownCommand(key=key, request=request, result=result)
    parts = tuple(
        PartResult(value.tag, _result(part_id(record.id, index), value))
        for index, value in enumerate(record.values)
    )
    return KnownCommand(
        key=key,
        request=_encode([_request(value.tag, value.value, value.operation) for value in record.values]),
        result=msgspec.structs.replace(result, parts=parts),
        values=len(parts),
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


def _parse_commands(
    read: tuple[Iterable[bytes], list[str]],
) -> tuple[dict[Key, KnownCommand], dict[Key, list[AuditRecord]], dict[Key, AuditRecord], list[str]]:
    """Return the commands with their last outcomes, the records of unfinished ones, and the problems.

    Before the problems come the last records of the commands that still need an alarm.
    Corrupt lines are skipped.
    """
    lines, problems = read
    commands: dict[Key, KnownCommand] = {}
    unfinished: dict[Key, list[AuditRecord]] = {}
    unreported: dict[Key, AuditRecord] = {}
    for number, text in enumerate(lines, start=1):
        try:
            line = _decode(text)
        except msgspec.DecodeError as error:
            problems = [*problems, f"skipped corrupt audit line {number} of the retained files: {error}"]
            continue
        key = (line.issuer, line.group or line.id)
        if line.step == TRAVEL or line.incomplete or key in unreported:
            unreported[key] = line
            if line.step == ALARM or line.outcome.is_confirmed:
                del unreported[key]
        if not line.id or line.step:
            continue
        if line.group:
            if key in unfinished:
                unfinished[key].append(line)
            continue
        commands[key] = _known_command(line)
        if line.outcome in UNFINISHED_OUTCOMES:
            unfinished[key] = [line]
        else:
            unfinished.pop(key, None)
    return commands, unfinished, unreported, problems
