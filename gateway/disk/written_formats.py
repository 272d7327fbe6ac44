"""Selects the format version to write. A release on probation writes what the last good release can read."""

from __future__ import annotations

import os
import sys
from pathlib import Path

from gateway.core.formats import FORMATS
from gateway.disk.state_directory import INSTALLED_UPDATES


def version_to_write(name: str) -> int:
    """Return the newest version of a format, unless the launcher set a lower limit such as `log=2,members=1`.

    The limit lasts for the life of the process: a confirmed release uses its newest formats after its next
    start. A format that such a list lacks had no number in the last good release, so it was version 1.
    """
    newest = FORMATS[name].newest
    limits = dict(
        limit.partition("=")[::2] for limit in os.environ.get("EDGE_GATEWAY_FORMATS", "").split(",")
    )
    return min(newest, int(limits.get(name, FORMATS[name].oldest if any(limits) else newest)))


def is_on_probation() -> bool:
    """Return whether this release may still roll back automatically.

    Unlike the format limits, this ends as soon as the release is confirmed: a fleet update then becomes the
    last good release, and a sealed image loses the file that set the limits.
    """
    if not os.environ.get("EDGE_GATEWAY_FORMATS"):
        return False
    release = Path(sys.prefix).resolve()
    if release.parent.name == "releases":
        return (release.parent.parent / "last-good").resolve() != release
    return os.path.lexists(INSTALLED_UPDATES / "formats.env")
