"""A command to set one point, and its result."""

from __future__ import annotations

import enum
from typing import Final

import msgspec

from gateway.core.point import Value


class Outcome(enum.Enum):
    """The outcome of a command. `ACCEPTED` is intermediate, and so is `SENT` if the value is read back."""

    ACCEPTED = "accepted"  # passed all checks, its id is on disk
    SENT = "sent"  # the device confirmed the write; for a plain CAN frame: it was on the bus
    VERIFIED = "verified"  # read back and equal
    REJECTED = "rejected"  # by the gateway or by the device; nothing was changed
    EXPIRED = "expired"  # expired before it was sent
    UNKNOWN = "unknown"  # sent, but the response timed out: it may have been executed

    @property
    def is_confirmed(self) -> bool:
        """Whether the device has confirmed the write."""
        return self is Outcome.SENT or self is Outcome.VERIFIED

    @property
    def is_unexecuted(self) -> bool:
        """Whether the command has ended without changing anything."""
        return self is Outcome.REJECTED or self is Outcome.EXPIRED


class RejectionCause(enum.Enum):
    """The reason why a command was not executed. Servers translate it into their protocol's codes."""

    VALUE = "value"  # the point or its device cannot take this value
    NOT_WRITABLE = "not-writable"  # the point does not exist or is read-only
    BUSY = "busy"  # another command for the point is in progress
    OVERTAKEN = "overtaken"  # a newer command replaced it while it waited
    SELECTED = "selected"  # another client has selected the point
    NOT_SELECTED = "not-selected"  # the issuer's selection has expired, or was for another value
    INHIBITED = "inhibited"  # an operator inhibited the tag
    OFFLINE = "offline"  # the device does not respond
    CROWDED = "crowded"  # too many commands are in progress
    AGE = "age"  # too old, or of unknown age
    STORAGE = "storage"  # it cannot be written to the audit file
    DEVICE = "device"  # the device rejected it
    ROLE = "role"  # the user's role may not write this point
    OPERATION = "operation"  # the point cannot perform this operation
    SKIPPED = "skipped"  # another value of the same command failed
    STANDBY = "standby"  # this gateway is not the one that may write at present


class Operation(enum.Enum):
    """The effect that a command asks for. A target performs it exactly, or rejects the command."""

    SET = "set"  # take the value and keep it; includes CLOSE, TRIP and double commands
    PULSE = "pulse"  # take the value, and return to the opposite one after a time
    RAISE = "raise"  # move one step up
    LOWER = "lower"  # move one step down


class Qualifier(msgspec.Struct, frozen=True):
    """The qualifier of an IEC 60870-5-101 command, which only tags of that protocol can pass on."""

    name: str  # "QU" (§7.2.6.26), or "QL" for a set-point (§7.2.6.39)
    code: int
    is_optional: bool = False  # other tags execute the command without it


class Action(msgspec.Struct, frozen=True):
    """An operation with its parameters, as the sender asked for it.

    With another operation than `PULSE`, a pulse says how the coil of a switch is driven. A tag whose pulses
    the gateway times performs it or rejects the command. For other tags, the device decides.
    """

    operation: Operation = Operation.SET
    pulse_ns: int | None = None  # duration of a pulse; None: as configured for the target
    is_long_pulse: bool = False  # the sender asked for the longer of the target's configured durations
    is_short_pulse: bool = False  # it asked for the shorter one
    qualifier: Qualifier | None = None
    pulse_count: int = 1  # above 1, the sender asked for a train of pulses with a `set`

    @property
    def has_pulse(self) -> bool:
        """Whether the sender asked for a pulse, as the operation or with it."""
        is_timed = self.pulse_ns is not None or self.is_long_pulse or self.is_short_pulse
        return is_timed or self.operation is Operation.PULSE

    def __str__(self) -> str:
        duration = "" if self.pulse_ns is None else f"pulse of {self.pulse_ns / 1e9:g} s"
        if self.operation is Operation.PULSE:
            return duration or ("long pulse" if self.is_long_pulse else "pulse")
        if self.has_pulse:
            pulse = duration or f"{'long' if self.is_long_pulse else 'short'} pulse"
            times = "" if self.pulse_count == 1 else f", {self.pulse_count} times"
            return f"{self.operation.value} with a {pulse}{times}"
        if self.qualifier is not None:
            return f"{self.operation.value} with {self.qualifier.name} {self.qualifier.code}"
        return str(self.operation.value)


SET: Final = Action()


class Assignment(msgspec.Struct, frozen=True, kw_only=True):
    """One value of a command that has several."""

    device: str
    tag: str
    value: Value
    action: Action = SET


class Command(msgspec.Struct, frozen=True, kw_only=True):
    """A request to write one point. It is never stored for later delivery or retried automatically."""

    id: str
    device: str
    tag: str
    value: Value
    issuer: str  # origin of the command: "uplink:cloud", "http:hmi", "console"
    issued_ns: int | None = None  # by the issuer's wall clock, None if it gave no time
    received_ns: int  # by the gateway's wall clock
    deadline_monotonic_ns: int  # by the monotonic clock; the command is not sent after it
    selection: str = ""  # id of the selection that this command uses; "" without one
    action: Action = SET  # a driver gets only operations that the tag's `traits` declare
    group: str = ""  # id of the command with several values that this one is part of
    has_ttl: bool = False  # the issuer or its rule set the deadline, so a broker should not deliver it later

    @property
    def target(self) -> str:
        """The point to write, as `device/tag`."""
        return f"{self.device}/{self.tag}"

    def result(
        self,
        outcome: Outcome,
        reason: str = "",
        value: Value = None,
        *,
        cause: RejectionCause | None = None,
        is_transient: bool = False,
    ) -> CommandResult:
        """Create a `CommandResult` for this command.

        `is_transient` means that nothing was sent and a retry may succeed.
        """
        return CommandResult(
            id=self.id,
            outcome=outcome,
            reason=reason,
            value=value,
            cause=cause,
            is_transient=is_transient,
        )


class CommandResult(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of a command, with a reason. A rejection by a device is a result, not an exception."""

    id: str
    outcome: Outcome
    reason: str = ""  # human-readable explanation: what was found and what was expected
    value: Value = None  # the value that was read back
    cause: RejectionCause | None = None  # cause of the rejection, if known
    is_transient: bool = False  # nothing was sent, and the same command may succeed later
    native: str = ""  # the device's error code, for servers with the same protocol: "KIND CODE"
    parts: tuple[PartResult, ...] = ()  # for a command with several values: the result of each, in order

    def of_selection(self) -> CommandResult:
        """Return the result to report when the select step failed.

        `UNKNOWN` becomes `REJECTED`, as nothing was written.
        """
        outcome = Outcome.REJECTED if self.outcome is Outcome.UNKNOWN else self.outcome
        return msgspec.structs.replace(self, outcome=outcome, reason=f"select failed: {self.reason}")


class PartResult(msgspec.Struct, frozen=True):
    """The result of one value of a command that has several."""

    target: str  # `device/tag`
    result: CommandResult


class AgeProof(enum.Enum):
    """The accepted evidence of a command's age, for commands with a time to live."""

    ISSUE_TIME = "issue_time"  # only the issuer's timestamp, compared with the gateway's synchronised clock
    LIVE_DELIVERY = "live_delivery"  # also accept live delivery with a message expiry no longer than the ttl


class Policy(msgspec.Struct, frozen=True, kw_only=True):
    """The age requirements of a `commands:` rule."""

    ttl_ns: int | None = None  # how old a command may be when it is sent; it must prove its age
    accepts_held: bool = False  # without `ttl_ns`: execute a command however long a connection has held it
    age_proof: AgeProof = AgeProof.ISSUE_TIME
    is_ttl_explicit: bool = True  # False if the limit may be a default, which applies only to the sending


class Arrival(msgspec.Struct, frozen=True, kw_only=True):
    """How a command was delivered. The default is a live call whose issuer waits for the response."""

    retained: bool = False  # MQTT RETAIN: a copy kept by the broker, of any age
    redelivered: bool = False  # MQTT DUP: it may have been delivered before
    expiry_ns: int | None = None  # remaining message expiry interval, MQTT 5.0 §3.3.2.3.3
    held_ns: int = 0  # for how long the gateway's own connection may have held the message
    has_own_id: bool = True  # False if the gateway generated the id, so a redelivery cannot be detected
    has_response: bool = True  # False if the sender does not learn the outcome, and so cannot retry
    is_leader_only: bool = False  # its rule has `when: leading`, so other gateways receive it too


def skipped_result(command: Command) -> CommandResult:
    """Return the result of a value that is not sent, because another value of its command has failed."""
    reason = "not sent, because another value failed"
    return command.result(Outcome.REJECTED, reason, cause=RejectionCause.SKIPPED)
