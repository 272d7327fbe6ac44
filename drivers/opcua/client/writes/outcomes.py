"""Classify the status of a Write or a Call as confirmed, certainly not executed, or unknown."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from asyncua import ua

from drivers.opcua.client.connection.session import ServerSession, describe_error
from drivers.opcua.wire.status_codes import CODE_MASK, SEVERITY_MASK, StatusCode, name_of
from gateway.core.command import Command, CommandResult, Outcome, RejectionCause

_NOT_EXECUTED: Final = frozenset(
    {
        # The request as a whole (Part 4, 7.39)
        StatusCode.BadServiceUnsupported,
        StatusCode.BadNothingToDo,
        StatusCode.BadTooManyOperations,
        StatusCode.BadServerTooBusy,
        StatusCode.BadRequestHeaderInvalid,
        StatusCode.BadRequestNotAllowed,
        StatusCode.BadInvalidTimestamp,
        StatusCode.BadSessionIdInvalid,
        StatusCode.BadSessionNotActivated,
        # Permission
        StatusCode.BadUserAccessDenied,
        StatusCode.BadSecurityModeInsufficient,
        StatusCode.BadLicenseExpired,
        StatusCode.BadLicenseLimitsExceeded,
        StatusCode.BadLicenseNotAvailable,
        StatusCode.BadLocked,
        StatusCode.BadRequiresLock,
        # The node
        StatusCode.BadNodeIdInvalid,
        StatusCode.BadNodeIdUnknown,
        StatusCode.BadNotFound,
        StatusCode.BadObjectDeleted,
        StatusCode.BadAttributeIdInvalid,
        StatusCode.BadNotWritable,
        StatusCode.BadWriteNotSupported,
        StatusCode.BadNotSupported,
        StatusCode.BadNotImplemented,
        StatusCode.BadConfigurationError,
        StatusCode.BadOutOfService,
        StatusCode.BadMethodInvalid,
        StatusCode.BadNotExecutable,
        # The value or the arguments
        StatusCode.BadTypeMismatch,
        StatusCode.BadOutOfRange,
        StatusCode.BadIndexRangeInvalid,
        StatusCode.BadIndexRangeNoData,
        StatusCode.BadIndexRangeDataMismatch,
        StatusCode.BadDataEncodingInvalid,
        StatusCode.BadDataEncodingUnsupported,
        StatusCode.BadDataTypeIdUnknown,
        StatusCode.BadLocaleNotSupported,
        StatusCode.BadSyntaxError,
        StatusCode.BadInvalidArgument,
        StatusCode.BadArgumentsMissing,
        StatusCode.BadTooManyArguments,
        # A precondition of a method
        StatusCode.BadInvalidState,
        StatusCode.BadStateNotActive,
        StatusCode.BadAlreadyExists,
        StatusCode.BadEventIdUnknown,
        StatusCode.BadEventNotAcknowledgeable,
        StatusCode.BadConditionDisabled,
        StatusCode.BadConditionAlreadyDisabled,
        StatusCode.BadConditionAlreadyEnabled,
        StatusCode.BadConditionBranchAlreadyAcked,
        StatusCode.BadConditionBranchAlreadyConfirmed,
        StatusCode.BadConditionAlreadyShelved,
        StatusCode.BadConditionNotShelved,
        StatusCode.BadShelvingTimeOutOfRange,
    }
)
"""Status codes of checks that precede execution. Any other failure can occur after the device has acted."""

NOT_CONFIRMED: Final = frozenset(
    {StatusCode.GoodCompletesAsynchronously, StatusCode.GoodDataIgnored, StatusCode.GoodNonCriticalTimeout}
)


class RejectedError(Exception):
    """The server did not execute the operation: nothing has changed."""


class UnconfirmedError(Exception):
    """The server responded, but its status leaves open whether the operation took effect."""


def check_status(status: int, details: Sequence[str] = ()) -> None:
    """Raise RejectedError or UnconfirmedError unless `status` confirms the operation."""
    code = status & CODE_MASK
    if status & SEVERITY_MASK or code in NOT_CONFIRMED:
        error = RejectedError if code in _NOT_EXECUTED else UnconfirmedError
        raise error("; ".join((name_of(status), *details)))


def good_code(status: int) -> int:
    """Return the code of a write's good status. Raises RejectedError or UnconfirmedError for any other."""
    if status & SEVERITY_MASK:
        check_status(status)
    return status & CODE_MASK


async def send(session: ServerSession, request: Any, count: int = 1) -> list[Any]:
    """Send a request with `count` operations and return their results.

    A service fault is classified by `check_status`.
    """
    try:
        return await session.send_all(request, count)
    except ua.UaStatusCodeError as error:
        check_status(error.code)
        raise


def failure_of(command: Command, error: Exception) -> CommandResult:
    """Return the result for a command that was sent and failed."""
    if isinstance(error, RejectedError):
        return command.result(
            Outcome.REJECTED, f"rejected by the server: {error}", cause=RejectionCause.DEVICE
        )
    if isinstance(error, UnconfirmedError):
        return command.result(Outcome.UNKNOWN, f"not confirmed by the server: {error}")
    reason = describe_error(error)
    return command.result(
        Outcome.UNKNOWN, reason if isinstance(error, TimeoutError) else f"no response: {reason}"
    )
