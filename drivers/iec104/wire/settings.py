"""The window sizes, timeouts and limits of an IEC 60870-5-104 connection (clause 9.6), with their valid
ranges.
"""

from __future__ import annotations

import enum
from typing import Final

import msgspec

from gateway.core.errors import LocalProtocolError

WINDOW_MAX: Final = 32_767  # maximum for k and w
TIME_S_MAX: Final = 255  # maximum for t0, t1 and t2
T3_S_MAX: Final = 172_800  # 48 h


class Acknowledgement(enum.Enum):
    """When a received I frame counts as acknowledged."""

    ON_RECEIPT = "on receipt"
    BY_OWNER = "by owner"  # only `acknowledge` advances N(R), in both S frames and outgoing I frames


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """The fixed settings of a `Session`.

    Raises LocalProtocolError for values that the standard does not allow.

    `t0_s`, the connect timeout, is for the code that opens the connection; the session does not use it.
    """

    k: int = 12  # maximum number of unacknowledged outgoing I frames
    w: int = 8  # acknowledge after at most this many I frames; recommended: two thirds of the peer's k
    t0_s: float = 30.0
    t1_s: float = 15.0  # timeout for an acknowledgement or a confirmation
    t2_s: float = 10.0  # maximum acknowledgement delay when there is no data to send; less than t1
    t3_s: float = 20.0  # idle time before a test frame is sent
    queue_max: int = 1024  # ASDUs that can wait for the window or STARTDT; not part of the standard
    acknowledgement: Acknowledgement = Acknowledgement.ON_RECEIPT

    def __post_init__(self) -> None:
        for name, value, low, high in (
            ("k", self.k, 1, WINDOW_MAX), ("w", self.w, 1, WINDOW_MAX),
            ("t0_s", self.t0_s, 1, TIME_S_MAX), ("t1_s", self.t1_s, 1, TIME_S_MAX),
            ("t2_s", self.t2_s, 1, TIME_S_MAX), ("t3_s", self.t3_s, 1, T3_S_MAX),
            ("queue_max", self.queue_max, 1, 1 << 20),
        ):  # fmt: skip
            if not low <= value <= high:
                raise LocalProtocolError(f"{name}: found {value}, expected {low} to {high}")
        if self.t2_s >= self.t1_s:
            raise LocalProtocolError(
                f"t2_s: found {self.t2_s}, expected less than t1_s = {self.t1_s}, otherwise the peer times "
                "out first"
            )
