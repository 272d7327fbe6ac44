"""`gateway cluster watch`: prints a line for each change, as text or JSON."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterator
from http import HTTPStatus
from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.api import CHANGES, ChangesView, ChangeView
from gateway.cluster.wire.history import HistoryMark
from gateway.cluster.wire.watch import RewoundError, check_marks
from gateway.terminal.control_client import ControlRequestError, NoGatewayError, call
from gateway.terminal.text import echo, write_out
from gateway.terminal.watch import interrupted_by_sigterm

_RETRY_DELAY_S: Final = 0.5  # delay before retrying an unavailable gateway


def watch(pattern: str, state: Path | None, *, from_revision: int | None, as_json: bool) -> int:
    """Print changes until Ctrl-C or SIGTERM, and return the exit code. Raises `GatewayError`."""
    try:
        with interrupted_by_sigterm():
            for change in changes(pattern, state, from_revision=from_revision):
                write_out(msgspec.json.encode(change).decode() if as_json else format_change(change))
                sys.stdout.flush()
    except KeyboardInterrupt:
        pass
    except BrokenPipeError:  # the reader, such as `head`, closed the pipe
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    return 0


def changes(pattern: str, state: Path | None, *, from_revision: int | None) -> Iterator[ChangeView]:
    """Yield the changes to a key, or to all keys with the prefix before a `*`, indefinitely.

    After the first response, an unavailable gateway is retried from the last revision. Raises `GatewayError`
    if the gateway never responded, or no longer has the next revision.
    """
    prefix = pattern.removesuffix("*")
    query = {"key" if prefix == pattern else "prefix": prefix}
    after = None if from_revision is None else from_revision - 1
    has_responded, notice = False, ""
    reported: set[int | None] = set()  # the HTTP statuses of this outage; None for no response
    seen = after or 0  # a revision that the store has reached
    is_behind = False  # the last response may have come from a store that lacks that revision
    marks: tuple[HistoryMark, ...] = ()
    while True:
        try:
            if reported or is_behind:
                current = msgspec.json.decode(call("GET", CHANGES, state, query), type=ChangesView).revision
                if current < seen:
                    raise RewoundError(seen, current)
            fields = query if after is None else {**query, "after": str(after)}
            response = msgspec.json.decode(call("GET", CHANGES, state, fields), type=ChangesView)
        except (NoGatewayError, ControlRequestError) as error:
            if not has_responded or not _is_temporary(error):
                raise
            if (status := error.code if isinstance(error, ControlRequestError) else None) not in reported:
                reason = "the gateway is not responding" if status is None else error
                echo(f"{reason}; retrying after revision {after}", err=True)
                reported.add(status)
            time.sleep(_RETRY_DELAY_S)
            continue
        if reported:
            echo("the gateway is responding again", err=True)
            reported.clear()
        if response.notice and response.notice != notice:
            echo(f"note: {response.notice}", err=True)
        notice = response.notice or ""
        check_marks(marks, response.marks)
        marks = response.marks or marks
        is_behind = not has_responded and response.revision == after and not response.marks
        has_responded, after, seen = True, response.revision, response.revision
        yield from response.changes


def _is_temporary(error: NoGatewayError | ControlRequestError) -> bool:
    return (
        isinstance(error, NoGatewayError)
        or error.code >= HTTPStatus.INTERNAL_SERVER_ERROR
        or error.code == HTTPStatus.CONFLICT  # the cluster has no leader
    )


def format_change(change: ChangeView) -> str:
    """Format a change as a single line, escaping unprintable characters."""
    key = printable(change.key)
    return f"{change.revision}  {key} " + (
        "removed" if change.value is None else f"= {printable(change.value)}"
    )


def printable(text: str) -> str:
    """Return a text with its unprintable characters escaped."""
    return text if text.isprintable() else repr(text)
