"""Undoes a test's changes to process-wide settings, which in-process commands make and never revert."""

from __future__ import annotations

import gc
import logging
import os
import sys
from collections.abc import Iterator

import pytest

from gateway.aio.host.journald import JournalHandler
from gateway.aio.host.log_writer import LineWriter


@pytest.fixture(autouse=True)
def _restore_environment() -> Iterator[None]:
    current = os.environb._data  # the public mapping converts each entry, which takes longer than many tests
    before = dict(current)
    yield
    for name in current.keys() - before.keys():
        del os.environb[name]
    os.environb.update(before.items() - current.items())


@pytest.fixture(autouse=True)
def _restore_logging() -> Iterator[None]:
    root = logging.getLogger()
    level, disabled, handlers = root.level, root.manager.disable, list(root.handlers)
    yield
    for handler in list(root.handlers):
        # Other handlers may belong to a gateway that several tests share.
        if isinstance(handler, JournalHandler | LineWriter) and handler not in handlers:
            root.removeHandler(handler)
    if (root.level, root.manager.disable) != (level, disabled):
        root.setLevel(level)
        logging.disable(disabled)


@pytest.fixture(autouse=True)
def _restore_interpreter_settings() -> Iterator[None]:
    thresholds, interval_s = gc.get_threshold(), sys.getswitchinterval()
    yield
    gc.set_threshold(*thresholds)
    sys.setswitchinterval(interval_s)
