"""The elements of the history: recorded samples, and gaps without data."""

from __future__ import annotations

import enum
from typing import Final, TypeAlias

import msgspec

from gateway.core.point import Point, Value
from gateway.core.quality import Quality

Key: TypeAlias = tuple[int, int, int]
"""The sort key (epoch, seq, row), which gives the recording order independently of any clock."""


EPOCHS_SPARE: Final = 1_000_000
"""A restored journal continues this far above the highest epoch that the original can have reached.

This many starts or seconds since the backup are covered even if a clock is wrong.
"""

EPOCH_SPREAD: Final = 2048
"""A boot skips a random number of epochs below this, if its clock cannot tell it from an earlier boot.

More would let a gateway that boots every few minutes outrun its clock, on which a restore relies.
"""

CLOCK_EPOCH_MAX: Final = 4_000_000_000
"""A journal's epoch does not follow a clock beyond this, in 2096: that would use up its 32 bits for good."""

MEMORY_SEQ_MIN: Final = 1 << 51
"""A run whose journal is in memory counts its records from a random number above this.

It stays below `UNSTORED_SEQ_MIN`, because collectors take messages from there on as live.
"""

UNSTORED_SEQ_MIN: Final = 1 << 52
"""A run that cannot store a new epoch continues the last one, from a random number above this.

No stored run counts this far, and JSON parsers represent numbers exactly up to twice as much.
"""


class GapReason(enum.Enum):
    """The reason why the history has no data for a period."""

    OFF = "the gateway was not running"
    DAMAGED = "records on the disk are damaged"
    STEPPED = "the gateway's clock was set"
    RESTORED = "the gateway was restored from an earlier backup"


class Sample(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """One recorded value. `time_ns` is the device's where it gave one, else `received_ns`."""

    key: Key
    point: Point
    time_ns: int
    is_device_time: bool
    received_ns: int  # corrected afterwards if the gateway's clock was synchronised only later
    monotonic_ns: int  # 0: not known
    value: Value
    quality: Quality
    time_quality: Quality
    missing: int = 0  # number of the point's values removed just before this one to free space
    is_stored: bool = False  # the device kept it and delivered it later (`BatchCause.HISTORY`)
    is_repeated: bool = False  # as in `Batch`


class Gap(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A period in which values may be missing. Charts do not draw a line across it.

    If the clock was set back, `to_ns` is before `from_ns`, and that period occurs twice.
    """

    key: Key
    from_ns: int
    to_ns: int
    why: GapReason
    lane: str = ""  # the affected journal lane; "" for all lanes

    def touches(self, from_ns: int, to_ns: int) -> bool:
        """Return whether the gap overlaps [from_ns, to_ns)."""
        return max(self.from_ns, self.to_ns) >= from_ns and min(self.from_ns, self.to_ns) < to_ns
