"""The limit on a process's open files."""

from __future__ import annotations

import resource
from typing import Final

OPEN_FILES: Final = 65536  # as `LimitNOFILE` in the gateway's unit


def raise_open_files_limit() -> None:
    """Raise the soft limit as far as allowed. The usual 1,024 suffices for only 300 TCP devices."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(OPEN_FILES, hard)), hard))
