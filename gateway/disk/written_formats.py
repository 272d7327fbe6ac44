"""Which version of a format may be written. A release on trial writes what the last good one reads."""

from __future__ import annotations

import os

from gateway.core.formats import FORMATS


def version_to_write(name: str) -> int:
    """The newest of this release, unless the launcher has named an older one: `log=2,members=1`.

    The limit holds for the life of the process: a release that is kept uses its own from its next start on.
    """
    newest = FORMATS[name].newest
    limits = dict(
        limit.partition("=")[::2] for limit in os.environ.get("EDGE_GATEWAY_FORMATS", "").split(",")
    )
    return min(newest, int(limits.get(name, newest)))
