"""A command to set one point, and its result."""

from __future__ import annotations

import enum

import msgspec

from gateway.core.point import Value


class Outcome(enum.Enum):
    """Result of a command. Another one follows `ACCEPTED`, and `SENT` too if the value is read back."""

    ACCEPTED = "accepted"  # passed all checks, its id is on disk
    SENT = "sent"  # the device confirmed the write; for a plain CAN frame: it was on the bus
    VERIFIED = "verified"  # read back and equal
    REJECTED = "rejected"  # by the gateway or by the device; nothing was changed
    EXPIRED = "expired"  # its time ran out before it was sent
    UNKNOWN = "unknown"  # sent, but not answered in time: it may have been carried out


class RefusalCause(enum.Enum):
    """Why a command was not carried out. Servers translate it into the codes of their protocol."""

    VALUE = "value"  # the point or its device cannot take this value
    NOT_WRITABLE = "not-writable"  # the point does not exist or is read-only
    BUSY = "busy"  # another command for the point is in progress
    OVERTAKEN = "overtaken"  # a newer command replaced it while it waited
    SELECTED = "selected"  # somebody else has selected the point
    NOT_SELECTED = "not-selected"  # its own selection has ended, or was for another value
    INHIBITED = "inhibited"  # somebody inhibited the tag
    OFFLINE = "offline"  # the device does not answer
    CROWDED = "crowded"  # too many commands are in progress
    AGE = "age"  # too old, or of unknown age
    STORAGE = "storage"  # it cannot be written to the audit file
    DEVICE = "device"  # the device refused it
    ROLE = "role"  # the person who asked may not write this point


class Command(msgspec.Struct, frozen=True, kw_only=True):
    """One command. It is never stored to be sent later, and never repeated by itself."""

    id: str
    device: str
    tag: str
    value: Value
    issuer: str  # who asked: "uplink:cloud", "http:hmi", "console"
    issued_ns: int | None = None  # by the issuer's wall clock, None if it gave no time
    received_ns: int  # by the gateway's wall clock
    deadline_monotonic_ns: int  # by the monotonic clock; the command is not sent after it
    selection: str = ""  # id of the selection that this command uses; "" without one

    @property
    def target(self) -> str:
        """`device/tag`."""
        return f"{self.device}/{self.tag}"

    def result(
        self,
        outcome: Outcome,
        reason: str = "",
        value: Value = None,
        *,
        cause: RefusalCause | None = None,
        is_passing: bool = False,
    ) -> CommandResult:
        """A result of this command."""
        return CommandResult(
            id=self.id, outcome=outcome, reason=reason, value=value, cause=cause, is_passing=is_passing
        )


class CommandResult(msgspec.Struct, frozen=True, kw_only=True):
    """Outcome and reason. A refusal by a device is a result, not an exception."""

    id: str
    outcome: Outcome
    reason: str = ""  # for people: what was found, what was expected
    value: Value = None  # the value that was read back
    cause: RefusalCause | None = None  # of a refusal, if it is known
    is_passing: bool = False  # nothing was sent, and the same command may succeed later
    native: str = ""  # the device's code for the refusal, for servers with the same protocol: "KIND CODE"

    def of_selection(self) -> CommandResult:
        """The result for the issuer if the selection failed: nothing was changed, also if it is `UNKNOWN`."""
        outcome = Outcome.REJECTED if self.outcome is Outcome.UNKNOWN else self.outcome
        return msgspec.structs.replace(self, outcome=outcome, reason=f"selecting it: {self.reason}")


class AgeProof(enum.Enum):
    """What shows how old a command is, where it may live only so long."""

    ISSUE_TIME = "issue_time"  # the issuer's time against our synchronised clock, nothing else
    LIVE_DELIVERY = "live_delivery"  # or: delivered live, with a message expiry that is not above the ttl


class Policy(msgspec.Struct, frozen=True, kw_only=True):
    """What a `commands:` rule demands."""

    ttl_ns: int | None = None  # how old a command may be when it is sent; None: any age
    age_proof: AgeProof = AgeProof.ISSUE_TIME


class Arrival(msgspec.Struct, frozen=True, kw_only=True):
    """How a command came in. The default is a live call whose issuer waits for the answer."""

    retained: bool = False  # MQTT RETAIN: a copy kept by the broker, of any age
    redelivered: bool = False  # MQTT DUP: it may have been delivered before
    expiry_ns: int | None = None  # MQTT 5.0 §3.3.2.3.3, what is left of it
    has_own_id: bool = True  # False: the id is ours, so a redelivery cannot be recognised
