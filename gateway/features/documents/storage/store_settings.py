"""The limits of the document store."""

from __future__ import annotations

import msgspec

from gateway.pipeline.journal.settings import JournalSettings


class DocumentSettings(msgspec.Struct, frozen=True, kw_only=True):
    """Size and retention limits of the document store."""

    inline_bytes_max: int = 4 << 20  # a larger document must be in the spool
    keep_ns: int = 0  # retention after delivery to all destinations; 0 for none
    max_bytes: int = 1 << 30  # total size; above it, delivered documents are deleted early
    release_after_ns: int = 60_000_000_000  # delay, so that a running backup still finds its objects
    references_save_ns: int = 60_000_000_000
    journal: JournalSettings = JournalSettings(commit_interval_ms=1, waits_for_turn=True)
