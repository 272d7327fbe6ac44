"""Settings and counters of an outstation session with one master."""

from __future__ import annotations

import msgspec

from drivers.dnp3.wire.fragment import FRAGMENT_SIZE_MAX
from drivers.dnp3.wire.terms import Function
from gateway.core.errors import LocalProtocolError


class OutstationSettings(msgspec.Struct, frozen=True, kw_only=True):
    """Outstation settings, fixed for the life of a session.

    Raises LocalProtocolError for out-of-range values.

    `functions`: the function codes that the owner handles; others are rejected with NO_FUNCTION.
    """

    fragment_size: int = FRAGMENT_SIZE_MAX  # maximum size of a response fragment
    confirm_s: float = 5.0  # timeout for a CONFIRM
    select_s: float = 10.0  # maximum time between SELECT and OPERATE
    unsolicited: bool = True  # the master may enable unsolicited responses
    hold_s: float = 0.0  # how long an event is held for batching before it is reported unsolicited
    hold_count: int = 100  # number of events that ends the hold time early
    retries: int = 3  # identical retransmissions of an unsolicited response
    retry_s: float = 5.0  # pause in unsolicited reporting after the last retry
    functions: frozenset[Function] = frozenset(
        {
            Function.WRITE,
            Function.SELECT,
            Function.OPERATE,
            Function.DIRECT_OPERATE,
            Function.DIRECT_OPERATE_NO_ACK,
        }
    )

    def __post_init__(self) -> None:
        for name, value, low, high in (
            ("fragment_size", self.fragment_size, 300, FRAGMENT_SIZE_MAX),
            ("confirm_s", self.confirm_s, 0.05, 3600), ("select_s", self.select_s, 0.05, 3600),
            ("hold_s", self.hold_s, 0, 86_400), ("hold_count", self.hold_count, 1, 100_000),
            ("retries", self.retries, 0, 1000), ("retry_s", self.retry_s, 0, 86_400),
        ):  # fmt: skip
            if not low <= value <= high:
                raise LocalProtocolError(f"outstation {name}: found {value}, expected {low} to {high}")


class OutstationCounters(msgspec.Struct, kw_only=True):
    """Counts since the session was created."""

    requests: int = 0
    repeated: int = 0  # duplicate requests, which were not executed again
    broadcasts: int = 0
    unsolicited: int = 0
    unexpected: int = 0  # fragments that match no exchange
    malformed: int = 0
    timeouts: int = 0  # CONFIRM timeouts
