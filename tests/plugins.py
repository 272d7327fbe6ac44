"""Temporarily installs plug-in drivers for a test."""

from collections.abc import Iterator
from contextlib import contextmanager
from importlib.metadata import EntryPoint
from unittest.mock import patch

from gateway.pipeline.plan import plugins


@contextmanager
def installed(**drivers: str) -> Iterator[None]:
    """Install drivers, given as KIND=MODULE:OBJECT, in addition to the built-in ones."""
    points = [EntryPoint(kind, target, plugins.GROUP) for kind, target in drivers.items()]
    with patch.object(plugins, "entry_points", lambda **_: points):
        _forget()
        try:
            yield
        finally:
            _forget()


def _forget() -> None:
    for attribute in vars(plugins).values():
        if hasattr(attribute, "cache_clear"):
            attribute.cache_clear()
