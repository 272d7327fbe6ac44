"""Temporarily installs plug-in drivers for a test."""

from collections.abc import Iterator
from contextlib import contextmanager
from importlib.metadata import EntryPoint
from unittest.mock import patch

from gateway.pipeline.plan import plugins


@contextmanager
def install_drivers(**drivers: str) -> Iterator[None]:
    """Install drivers, given as KIND=MODULE:OBJECT, in addition to the built-in ones."""
    points = [EntryPoint(kind, target, plugins.GROUP) for kind, target in drivers.items()]
    with patch.object(plugins, "entry_points", lambda **_: points):
        _clear_caches()
        try:
            yield
        finally:
            _clear_caches()


def _clear_caches() -> None:
    for attribute in vars(plugins).values():
        if hasattr(attribute, "cache_clear"):
            attribute.cache_clear()
