"""Verifies an uploaded backup and describes its contents.

It runs as a subprocess, because a backup can be gigabytes.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import msgspec

from gateway.api.management.job import BackupContents
from gateway.core.errors import GatewayError
from gateway.features.backup.accounts import merge_accounts
from gateway.features.backup.missing import lacks_fleet
from gateway.features.backup.restore import fleet_warnings, verify
from gateway.features.backup.scope import Scope, plan_restore

PROGRESS_INTERVAL_S: Final = 1.0


def read_contents(
    file: Path, passphrase: str, *, on_progress: Callable[[int, int], None], state: Path, config: Path
) -> BackupContents:
    """Verify a whole backup and return a summary of its contents. Raises `BackupError`.

    `on_progress(done, size)` is called with the bytes read. `state` and `config` are those of the
    gateway that would be replaced.
    """

    accounts: dict[str, bytes] = {}
    read = verify(file, passphrase=passphrase, on_progress=on_progress, on_accounts=accounts.__setitem__)
    assert read.manifest is not None
    items, head = read.manifest.files, read.head
    plan = plan_restore(head, read.manifest, config=config, state=state, scope=Scope.FULL)
    warnings = [
        warning
        for member, data in accounts.items()
        for warning in merge_accounts(member, data, state, is_continued=plan.is_continued).warnings
    ]
    warnings += fleet_warnings(read.manifest)
    warnings += [f"the backup omits {omission}" for omission in head.elsewhere]
    if lacks_fleet(head):
        warnings.append("the fleet is not included, because the backup was made without secrets")
    return BackupContents(
        gateway=head.gateway or "",
        version=head.version,
        created_ms=head.created_ns // 1_000_000,
        files=len(items),
        size=sum(item.size for item in items),
        missing=(*head.secrets, *(key for keys in head.inline.values() for key in keys)),
        warnings=(*warnings, *plan.warnings),
        lacks_documents=bool(head.personal),
        kept=plan.kept,
        set_aside=plan.set_aside,
        is_from_another_machine=not plan.is_continued,
    )


class _Progress:
    """Prints a progress line at most once a second."""

    def __init__(self) -> None:
        self._due_s = time.monotonic() + PROGRESS_INTERVAL_S

    def report(self, done: int, size: int) -> None:
        """Report that `done` of `size` bytes have been read."""
        if time.monotonic() >= self._due_s:
            self._due_s = time.monotonic() + PROGRESS_INTERVAL_S
            sys.stdout.write(f"{done / 1e6:.0f} of {size / 1e6:.0f} MB read\n")
            sys.stdout.flush()


def main() -> int:
    """Take the arguments `FILE OUTPUT STATE CONFIG` and write the summary of FILE to OUTPUT as JSON.

    The passphrase is read from stdin.
    """
    file, output, state, config = map(Path, sys.argv[1:])
    try:
        contents = read_contents(
            file,
            sys.stdin.readline().rstrip("\n"),
            on_progress=_Progress().report,
            state=state,
            config=config,
        )
    except (GatewayError, OSError) as error:
        sys.stdout.write(str(error).replace(f"{file}: ", "") + "\n")
        return 1
    output.write_bytes(msgspec.json.encode(contents))
    return 0


if __name__ == "__main__":
    sys.exit(main())
