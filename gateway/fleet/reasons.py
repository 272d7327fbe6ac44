"""The causes that the reason of an update or a roll-out expresses.

Released agents, installers and servers send, store and match only the text, so these texts must not change.
"""

from __future__ import annotations

import enum
import re
from typing import Final

ROLLING_BACK: Final = "it goes back: "
ROLLBACK_FAILED: Final = "the rollback failed too"
NO_DISK_SPACE: Final = "there is no room for it"
CLOCK_IS_BEHIND: Final = (
    "its window cannot open: the gateway's clock is behind the date of the newest publication; set the clock"
)


class Cause(enum.Enum):
    """The cause that a reason expresses. Its value is a pattern for the start of the text."""

    ROLLBACK = re.escape(ROLLING_BACK)
    DISK_FULL = re.escape(NO_DISK_SPACE)
    WRONG_CLOCK = re.escape(CLOCK_IS_BEHIND)
    NOT_INCLUDED = (  # see `why_not_included`
        r"configuration \S+ \S+ has nothing for the gateway |the configuration is not encrypted for \S+ with "
    )
    OPERATOR = "by "  # a user stopped or rolled back a roll-out
    OTHER = ""

    @classmethod
    def parse(cls, reason: str) -> Cause:
        """Return the cause of a reason."""
        return next(cause for cause in cls if re.match(cause.value, reason)) if reason else cls.OTHER
