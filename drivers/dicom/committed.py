"""Records the objects that an archive has committed to, so that the gateway can confirm them
to modalities.
"""

from __future__ import annotations

import time
from collections.abc import Collection
from pathlib import Path
from typing import Final

from gateway.disk.database import open_database

KEEP_S: Final = 90 * 86_400.0  # modalities request commitment within days


class CommittedObjects:
    """A database of committed SOP instances.

    All methods block. Writers and readers may be different processes.
    """

    def __init__(self, folder: Path) -> None:
        tables = "CREATE TABLE IF NOT EXISTS objects (instance TEXT PRIMARY KEY, at REAL)"
        self._database: Final = open_database(folder / "committed", tables)

    def add(self, instance: str) -> None:
        """Record a committed instance and delete expired records."""
        now_s = time.time()
        self._database.execute("INSERT OR REPLACE INTO objects VALUES (?, ?)", (instance, now_s))
        self._database.execute("DELETE FROM objects WHERE at < ?", (now_s - KEEP_S,))

    def missing(self, instances: Collection[str]) -> list[str]:
        """Return the instances that no archive has committed to."""
        return [
            instance
            for instance in instances
            if self._database.execute("SELECT 1 FROM objects WHERE instance = ?", (instance,)).fetchone()
            is None
        ]

    def close(self) -> None:
        """Close the database."""
        self._database.close()
