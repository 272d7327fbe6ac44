"""A journal with small segments that records its losses."""

from __future__ import annotations

import msgspec

from gateway.pipeline.journal.settings import JournalSettings
from tests.disk.faulty import FaultyFileSystem
from tests.pipeline.journal.support import SECOND_NS, Bench

SETTINGS = JournalSettings(segment_bytes=4000, mark_ms=1000)


class Run(Bench):
    """A bench that collects its losses."""

    def __init__(self, disk=None, *, history=None, **settings):
        super().__init__(disk or FaultyFileSystem(), settings=msgspec.structs.replace(SETTINGS, **settings))
        self.losses = []
        self.journal.report_losses(self.losses.append)
        if history is not None:
            self.journal.compact_history(history, is_allowed=lambda: True)

    def tick(self, seconds=10):
        self.clock.now_ns += seconds * SECOND_NS
        self.journal.maintain()
        for _ in range(3):
            self.journal.commit()

    def lost(self, name):
        return sum(loss.records for loss in self.losses if loss.cursor == name)

    @property
    def stats(self):
        return self.journal.stats().lanes[0]
