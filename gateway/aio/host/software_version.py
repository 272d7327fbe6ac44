"""The version of this software."""

from __future__ import annotations

from importlib.metadata import PackageNotFoundError, version


def software_version() -> str:
    """Return the installed package version, or "source" if the package is not installed."""
    try:
        return version("edge-gateway")
    except PackageNotFoundError:  # run from a source tree that was never installed
        return "source"
