"""The events that master and outstation sessions report to their owner."""

from __future__ import annotations

from typing import TypeAlias

import msgspec

from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import REQUEST_ERRORS, Indications, Status
from drivers.dnp3.wire.update_keys import Credential

# --- master events ------------------------------------------------------------------------------------------


class Received(msgspec.Struct, frozen=True, gc=False):
    """The values and events in one fragment from an outstation. Use `Objects.times_ms` for absolute times.

    `number` is passed to `acknowledge`, and is 0 if no CONFIRM is due. `token` is that of the request, or
    None for an unsolicited response. `fault`, if set, says why the rest of the fragment was unreadable. The
    fragment is then confirmed only if the owner acknowledges it, and any events in the rest are lost.
    """

    objects: list[Objects]
    number: int
    token: object = None
    unsolicited: bool = False
    fault: str = ""
    indications: Indications = Indications(0)  # the response's internal indications


class Unreadable(msgspec.Struct, frozen=True):
    """The outstation sent data that cannot be interpreted.

    `octets` starts at the first unreadable octet. `group` is the affected object group, or -1 if unknown.
    `indexes` are the affected points, or None for any in the group. `has_values` is set if the data may
    include events, which are lost once confirmed. `token` is that of the request.
    """

    reason: str
    octets: bytes
    has_values: bool
    token: object = None
    group: int = -1
    indexes: range | tuple[int, ...] | None = None


class ResponseComplete(msgspec.Struct, frozen=True, gc=False):
    """The outstation has sent the complete response to a request.

    `objects` are the response's objects, unless they were delivered as `Received`. `sent_ns` and
    `received_ns` are the times of the request and the response, for time synchronisation.
    """

    token: object
    indications: Indications
    objects: list[Objects]
    sent_ns: int
    received_ns: int

    @property
    def rejection(self) -> Indications:
        """The indications that mean the request was rejected in whole or in part."""
        return self.indications & REQUEST_ERRORS


class Failed(msgspec.Struct, frozen=True):
    """A request got no response.

    If `sent` is set, the outstation may have executed it; otherwise it has not.
    """

    token: object
    sent: bool
    reason: str


class Sent(msgspec.Struct, frozen=True):
    """A request that expects no response has been sent."""

    token: object


class IndicationsChanged(msgspec.Struct, frozen=True):
    """The outstation's internal indications have changed, for example to restart, need time or overflow."""

    indications: Indications
    before: Indications


class AcknowledgementDue(msgspec.Struct, frozen=True):
    """The owner has not acknowledged `number`, and the outstation's confirm timeout is near. Reported once.

    Requests are sent again after this. The owner should stop class polls and disable unsolicited responses
    until it can store values again. The outstation keeps the unconfirmed events.
    """

    number: int
    waited_ns: int


# --- outstation events --------------------------------------------------------------------------------------


class RequestReceived(msgspec.Struct, frozen=True):
    """A request that the owner must handle by calling `respond` with this `number`, now or later.

    `wants_answer` is False for broadcasts and unacknowledged functions. For an OPERATE, `selection` is the
    number of its SELECT. For a write of the last recorded time (g50v3), `recorded_ns` is when
    RECORD_CURRENT_TIME arrived; otherwise it is 0.
    """

    number: int
    function: int
    objects: list[Objects]
    at_ns: int
    wants_answer: bool = True
    selection: int = 0
    recorded_ns: int = 0


class Declined(msgspec.Struct, frozen=True):
    """An OPERATE did not match its SELECT. It was rejected with this status and not executed."""

    objects: list[Objects]
    status: Status


class Deselected(msgspec.Struct, frozen=True):
    """The selection made by request `number` has expired or was cancelled by another request."""

    number: int


class Confirmed(msgspec.Struct, frozen=True, gc=False):
    """The master has confirmed these events, listed in reporting order. They have left the buffer."""

    tokens: list[object]


class Unconfirmed(msgspec.Struct, frozen=True):
    """A response with these events was not confirmed. They stay in the buffer and will be reported again."""

    unsolicited: bool
    tokens: list[object]


# --- events of both roles -----------------------------------------------------------------------------------


class Unauthenticated(msgspec.Struct, frozen=True):
    """Secure Authentication rejected a message or failed to establish session keys."""

    reason: str


class KeysChanged(msgspec.Struct, frozen=True):
    """A user's update keys have changed. The owner must store them durably.

    If `is_awaited` is set, it must then call `on_keys_stored` with this event. Until then, the new key is
    neither
    announced nor used.
    """

    user: int
    credential: Credential
    is_awaited: bool


class Unreachable(msgspec.Struct, frozen=True):
    """The remote station's link layer is not responding. Over TCP, the owner should drop the connection."""

    reason: str


Link: TypeAlias = Unreachable | Unauthenticated | KeysChanged
MasterEvent: TypeAlias = (
    Received | Unreadable | ResponseComplete | Failed | Sent | IndicationsChanged | AcknowledgementDue | Link
)
OutstationEvent: TypeAlias = RequestReceived | Declined | Deselected | Confirmed | Unconfirmed | Link
Event: TypeAlias = MasterEvent | OutstationEvent
