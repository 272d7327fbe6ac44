"""Final steps after a change is confirmed, for every source of changes."""

from __future__ import annotations

from pathlib import Path

from gateway.api.management.editor.configuration_drafts import Drafts, DraftSecrets
from gateway.api.management.editor.configuration_files import ConfigurationFiles
from gateway.change.transaction_record import TransactionState
from gateway.core.clock import Clock
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import configuration_change


def draft_store(filesystem: FileSystem, state: Path) -> Drafts:
    """Return the store of the users' drafts."""
    return Drafts(filesystem, configuration_change(state).with_name("drafts"))


def record_confirmed(
    change: TransactionState, *, filesystem: FileSystem, home: Path, state: Path, clock: Clock
) -> None:
    """Store the revision and discard its author's draft. Blocks. Raises `StorageError`."""
    files = ConfigurationFiles(filesystem, home, state)
    files.revisions.record(files.read(), by=change.by, why=change.why, at_ms=clock.wall_ns() // 1_000_000)
    drafts = draft_store(filesystem, state)
    if change.has_files:
        drafts.discard(change.by)
    elif (secrets := drafts.secrets(change.by)).values:
        waiting = {
            name: value for name, value in secrets.values.items() if f"secret {name}" not in change.files
        }
        drafts.save_secrets(change.by, DraftSecrets(values=waiting, unmasked=secrets.unmasked))
