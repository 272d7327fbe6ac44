"""`gateway cluster watch`: a line for each change, for people or for programs."""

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
from gateway.terminal.control_client import NoGateway, Refused, call
from gateway.terminal.text import echo, write_out
from gateway.terminal.watch import interrupted_by_sigterm

_PAUSE_S: Final = 0.5  # before a gateway that is away is asked again


def watch(pattern: str, state: Path | None, *, from_revision: int | None, as_json: bool) -> int:
    """Print changes until Ctrl-C or SIGTERM; the exit code. Raises `GatewayError`."""
    try:
        with interrupted_by_sigterm():
            for change in changes(pattern, state, from_revision=from_revision):
                write_out(msgspec.json.encode(change).decode() if as_json else line(change))
                sys.stdout.flush()
    except KeyboardInterrupt:
        pass
    except BrokenPipeError:  # `| head` has seen enough
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    return 0


def changes(pattern: str, state: Path | None, *, from_revision: int | None) -> Iterator[ChangeView]:
    """Of a key, or of all that begin with what stands before a `*`; for ever.

    A gateway that is away is waited for once it answered, and asked for what came after the last answer.
    Raises `GatewayError` where it never did, and where it no longer keeps what is next.
    """
    prefix = pattern.removesuffix("*")
    asked = {"key" if prefix == pattern else "prefix": prefix}
    after = None if from_revision is None else from_revision - 1
    is_heard = is_away = False
    while True:
        try:
            fields = asked if after is None else {**asked, "after": str(after)}
            found = msgspec.json.decode(call("GET", CHANGES, state, fields), type=ChangesView)
        except (NoGateway, Refused) as error:
            is_passing = isinstance(error, NoGateway) or error.code >= HTTPStatus.INTERNAL_SERVER_ERROR
            if not is_heard or not is_passing:
                raise
            if not is_away:
                echo(f"{error}; trying again after revision {after}", err=True)
            is_away = True
            time.sleep(_PAUSE_S)
            continue
        if is_away:
            echo("the gateway answers again", err=True)
        is_heard, is_away, after = True, False, found.revision
        yield from found.changes


def line(change: ChangeView) -> str:
    """One, whatever is in it."""
    key = _plain(change.key)
    return f"{change.revision}  {key} " + ("removed" if change.value is None else f"= {_plain(change.value)}")


def _plain(text: str) -> str:
    return text if text.isprintable() else repr(text)
