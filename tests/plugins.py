"""Drivers of packages that are installed for a while."""

from collections.abc import Iterator
from contextlib import contextmanager
from importlib.metadata import EntryPoint
from unittest.mock import patch

from gateway.pipeline.plan import plugins


@contextmanager
def installed(**drivers: str) -> Iterator[None]:
    """KIND=MODULE:OBJECT for each, beside the gateway's own."""
    found = [EntryPoint(kind, where, plugins.GROUP) for kind, where in drivers.items()]
    with patch.object(plugins, "entry_points", lambda **_: found):
        _forget()
        try:
            yield
        finally:
            _forget()


def _forget() -> None:
    for one in vars(plugins).values():
        if hasattr(one, "cache_clear"):
            one.cache_clear()
