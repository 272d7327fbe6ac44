"""Lists open files by name. Their total changes whenever an earlier test's garbage is collected."""

from __future__ import annotations

import contextlib
from pathlib import Path


def open_descriptors(prefix: Path | str = "") -> set[tuple[int, str]]:
    """Return the number and target of each of this process's descriptors whose target has the prefix."""
    found = set()
    for link in list(Path("/proc/self/fd").iterdir()):
        with contextlib.suppress(FileNotFoundError):  # closed since it was listed
            found.add((int(link.name), str(link.readlink())))
    return {(number, target) for number, target in found if target.startswith(str(prefix))}
