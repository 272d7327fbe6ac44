"""The requests of `gateway shadow confirm configuration`, on the control socket."""

from __future__ import annotations

from typing import Final

import msgspec

PATH: Final = "/v1/configuration/change"
"""POST `?timeout_s=60&anyway=false` applies the staged files. GET `?applied_ms=…` returns the progress."""
READ_ONLY: Final = 423
"""The status if the gateway may not write its configuration."""


class ChangeProgress(msgspec.Struct, frozen=True, kw_only=True):
    """The response to both requests."""

    applied_ms: int  # identifies the change
    is_open: bool
    files: tuple[str, ...] = ()  # whole paths; only in the response to POST
    restart_for: tuple[str, ...] = ()  # the sections that are tried by a restart
    problems: tuple[str, ...] = ()  # what is worse than before
    rolled_back: str = ""  # why
