"""What Write and Call share: who issues a command, and the status code of its result."""

from __future__ import annotations

from typing import Final

from drivers.opcua.services import Session
from drivers.opcua.wire.status_codes import StatusCode
from gateway.core.command import CommandResult, Outcome, RefusalCause

STATUS_OF: Final = {
    RefusalCause.VALUE: StatusCode.BadOutOfRange,
    RefusalCause.NOT_WRITABLE: StatusCode.BadNotWritable,
    RefusalCause.BUSY: StatusCode.BadResourceUnavailable,
    RefusalCause.OVERTAKEN: StatusCode.BadResourceUnavailable,
    RefusalCause.SELECTED: StatusCode.BadInvalidState,
    RefusalCause.NOT_SELECTED: StatusCode.BadInvalidState,
    RefusalCause.INHIBITED: StatusCode.BadOutOfService,
    RefusalCause.OFFLINE: StatusCode.BadNoCommunication,
    RefusalCause.CROWDED: StatusCode.BadTooManyOperations,
    RefusalCause.AGE: StatusCode.BadTimeout,
    RefusalCause.STORAGE: StatusCode.BadResourceUnavailable,
    RefusalCause.DEVICE: StatusCode.BadDeviceFailure,
    RefusalCause.ROLE: StatusCode.BadUserAccessDenied,
}
"""What clients are told of a command that was not carried out. The audit file has the whole reason."""


def is_garbled(value: object) -> bool:
    """Return whether a value contains a String that was not UTF-8. The decoder replaces such bytes."""
    if isinstance(value, list):
        return any(map(is_garbled, value))
    return isinstance(value, str) and "\N{REPLACEMENT CHARACTER}" in value


def host_of(session: Session) -> str:
    """Where a client is, without the port, which changes with each connection."""
    return session.client.rpartition(":")[0]


def issuer_of(server: str, session: Session) -> str:
    """Who commands, for the audit file."""
    who = f"{session.user}@" if session.user else ""
    return f"{server}:{who}{host_of(session)}"


def status_of_result(result: CommandResult) -> StatusCode:
    """What became of a command, for its client."""
    if result.outcome in {Outcome.ACCEPTED, Outcome.SENT, Outcome.VERIFIED}:
        return StatusCode.Good
    if result.outcome in {Outcome.EXPIRED, Outcome.UNKNOWN}:
        return StatusCode.BadTimeout
    return StatusCode.BadDeviceFailure if result.cause is None else STATUS_OF[result.cause]
