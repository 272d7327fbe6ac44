"""Combines the results of a command's values into the result of the command."""

from __future__ import annotations

from collections.abc import Sequence

from gateway.core.command import CommandResult, Outcome, PartResult, RejectionCause


def part_id(group: str, index: int) -> str:
    """Return the id under which one value of a command is audited and sent. `index` starts at 0."""
    return f"{group}#{index + 1}"


def first_failure(parts: Sequence[PartResult]) -> int | None:
    """Return the index of the value that stopped a command, or None if all were written."""
    for index, part in enumerate(parts):
        if not part.result.outcome.is_confirmed and part.result.cause is not RejectionCause.SKIPPED:
            return index
    return None


def combine(identity: str, parts: Sequence[PartResult]) -> CommandResult:
    """Return the result of a command from the final results of its values.

    A partly written command is UNKNOWN, because REJECTED and EXPIRED promise that nothing was changed.
    """
    index = first_failure(parts)
    if index is None:
        is_verified = all(part.result.outcome is Outcome.VERIFIED for part in parts)
        outcome = Outcome.VERIFIED if is_verified else Outcome.SENT
        return CommandResult(id=identity, outcome=outcome, parts=tuple(parts))
    target, failed = parts[index].target, parts[index].result
    written = sum(part.result.outcome.is_confirmed for part in parts)
    reason = failed.reason if failed.reason.startswith(target) else f"{target}: {failed.reason}"
    unknown = sum(part.result.outcome is Outcome.UNKNOWN for part in parts)
    is_only_doubt = unknown == 1 and failed.outcome is Outcome.UNKNOWN
    doubt = ", and perhaps this one" if is_only_doubt else f", and perhaps {unknown} more" if unknown else ""
    return CommandResult(
        id=identity,
        outcome=Outcome.UNKNOWN if written or unknown else failed.outcome,
        reason=f"{reason} ({written} of {len(parts)} values written{doubt})",
        cause=failed.cause,
        native=failed.native,
        parts=tuple(parts),
    )
