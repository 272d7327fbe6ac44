"""The release of a member and what it supports, as it announces them.

`min_format_version` in `commands` is the table of which operation needs which version of the format `store`.
"""

from __future__ import annotations

from typing import Final

import msgspec


class Release(msgspec.Struct, frozen=True, array_like=True):
    """The release that a member runs."""

    version: str  # for display only
    store: int  # the newest version of the format `store` that it accepts in the log


# A member that was never reached accepts what the oldest supported release does.
UNKNOWN_RELEASE: Final = Release("", 2)
