"""What has happened to the acknowledgement since the trigger last changed. No I/O."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

# Limit (Records): Times that a confirmed acknowledgement is written again because the tags still differ.
# Beyond: The record is degraded, and nothing is written until the trigger changes or the gateway is reloaded.
REWRITES_MAX: Final = 3


@dataclass(slots=True)
class AcknowledgementWrites:
    """The writes for one level of the trigger. A device can overwrite a write that it has confirmed."""

    confirmed: int = 0
    may_have_arrived: bool = False  # so a trigger bit that is still set may belong to the next cycle
    shown_by_ns: int | None = None  # monotonic; until then, the device may still show the earlier value
    is_counted: bool = False  # the last record is in `acknowledged_total`
    is_reported: bool = False  # the tags differ, and no write is left
    is_withheld: bool = False  # the record could not be stored, so the tags are meant to differ

    @property
    def is_exhausted(self) -> bool:
        """Whether the acknowledgement must not be written again."""
        return self.confirmed > REWRITES_MAX

    def allow_more(self) -> None:
        """Start counting the writes again."""
        self.confirmed, self.is_reported = 0, False
