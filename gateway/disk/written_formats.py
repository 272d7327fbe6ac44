"""Selects the format version to write. A release on probation writes what the last good release can read."""

from __future__ import annotations

import os

from gateway.core.formats import FORMATS


def version_to_write(name: str) -> int:
    """Return the newest version of a format, unless the launcher set a lower limit such as `log=2,members=1`.

    The limit lasts for the life of the process: a confirmed release uses its newest formats after its next
    start.
    """
    newest = FORMATS[name].newest
    limits = dict(
        limit.partition("=")[::2] for limit in os.environ.get("EDGE_GATEWAY_FORMATS", "").split(",")
    )
    return min(newest, int(limits.get(name, newest)))
