"""The alarms that a gateway of a pair may have to end at receivers. They are saved with the alarm list."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from gateway.core.alarms import AlarmState


class End(NamedTuple):
    """An alarm that has ended on a gateway that was not active, or that its gateway has forgotten."""

    state: AlarmState
    active_upto: int  # no higher sequence number has shown it as active


class Run(msgspec.Struct, frozen=True):
    """A gateway's process, and its system alarms that receivers may show as active, by name."""

    member: int
    first_sequence: int
    system_alarms: dict[str, AlarmState]


class PairState(msgspec.Struct, omit_defaults=True):
    """The pending ends by name, and the partner's run at the last contact."""

    ends: dict[str, End] = {}
    partner: Run | None = None
    logged: int = 0  # the number of log entries that this gateway has shared

    def to_saved(self) -> PairState | None:
        """Return a copy, or None if there is nothing to save."""
        return None if self == PairState() else PairState(dict(self.ends), self.partner, self.logged)
