"""Describes a configuration change in one line for the audit log, with names but without values."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.api.management.editor.configuration_draft_files import DraftFiles, OpenDraft
from gateway.api.management.editor.configuration_drafts import DraftSecrets
from gateway.config.editing.changes import Change, changes_between
from gateway.config.editing.document import EditError
from gateway.core.formatting import first_few

_VERBS: Final = {"add": "added", "set": "changed", "remove": "removed"}
_NAMED: Final = 3  # the other changes are counted


def summarise_change(drafts: DraftFiles, proposed: dict[str, bytes | None]) -> str:
    """Return the entries that the proposed files add, change or remove. Blocks."""
    before = OpenDraft(stored=None, secrets=DraftSecrets(), on_disk=drafts.files().read(), changes={})
    after = msgspec.structs.replace(before, changes=proposed)
    try:
        changes = changes_between(drafts.shared_workspace(before), drafts.shared_workspace(after))
    except EditError:  # as when the change repairs a file with a syntax error
        return "the entries could not be compared"
    return first_few([_describe(change) for change in changes], _NAMED)


def _describe(change: Change) -> str:
    match change.path:
        case ("devices", device, "tags", tag):
            entry = f"tag {device}/{tag}"
        case ("devices" | "links" | "uplinks" | "templates" as section, name):
            entry = f"{str(section).removesuffix('s')} {name}"
        case path:
            entry = " ".join(str(part + 1) if isinstance(part, int) else part for part in path)
    return f"{_VERBS[change.op]} {entry}"
