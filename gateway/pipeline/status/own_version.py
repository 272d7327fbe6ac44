"""The version of this software."""

from __future__ import annotations

from importlib.metadata import PackageNotFoundError, version


def own_version() -> str:
    """As it was installed."""
    try:
        return version("edge-gateway")
    except PackageNotFoundError:  # run from a source tree that was never installed
        return "source"
