"""Notices that work on one object advances, so that a large object does not look like a stall."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

INTERVAL_S: Final = 2.0


@contextmanager
def reporting_progress(measure: Callable[[], object], report: Callable[[], None]) -> Iterator[None]:
    """While the block runs, call `report` after each interval in which the result of `measure` changed."""
    ended = threading.Event()

    def watch() -> None:
        previous = None
        while not ended.wait(INTERVAL_S):
            with suppress(OSError):  # a file was just deleted, or the endpoint was stopped
                if (current := measure()) != previous:
                    previous = current
                    report()

    threading.Thread(target=watch, daemon=True).start()
    try:
        yield
    finally:
        ended.set()
