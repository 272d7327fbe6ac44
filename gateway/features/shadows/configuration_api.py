"""The control socket requests that `gateway shadow confirm configuration` uses."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.core.changes.change_plan import Plan

PATH: Final = "/v1/configuration/change"
"""POST `?timeout_s=60&anyway=false` applies the staged files. GET `?applied_ms=…` returns the progress."""
READ_ONLY: Final = 423
"""The HTTP status returned if the gateway's configuration is read-only."""


class ChangeProgress(msgspec.Struct, frozen=True, kw_only=True):
    """The progress of a configuration change, returned by both GET and POST."""

    applied_ms: int  # identifies the change
    is_open: bool
    files: tuple[str, ...] = ()  # full paths; only in the response to POST
    restart_for: tuple[str, ...] = ()  # the changed sections that need a restart
    plan: Plan = ()  # only in the response to POST
    problems: tuple[str, ...] = ()  # what has stopped working since the change
    rolled_back: str = ""  # the reason for the rollback, or ""
