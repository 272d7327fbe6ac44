"""Create symbolic links that belong to the gateway's user."""

from __future__ import annotations

import os
from pathlib import Path

USER = 54321


def link(path: Path, target: Path | str, owner: int = USER) -> None:
    path.symlink_to(target)
    os.lchown(path, owner, owner)
