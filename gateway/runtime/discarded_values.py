"""Reports the values that a reload discards and that no driver can read again."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.clock import Clock
from gateway.core.driver import AdaptingLink, CompiledLink, KeepingLink, ScanningLink
from gateway.core.point import Layout
from gateway.core.quality import BAD, NOT_YET_READ
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.reporting.batch_rows import item_at
from gateway.pipeline.flow.values.image import Image


def kept_tags(links: Iterable[CompiledLink]) -> dict[str, Collection[str]]:
    """Return the tags, by device, whose readings move to a new layout."""
    keeping = (link for link in links if isinstance(link, KeepingLink))
    return {device: tags for link in keeping for device, tags in link.kept_tags.items()}


class DiscardedValues:
    """Publishes `bad/not-yet-read` for tags that get a new layout, are not kept and cannot be polled.

    Otherwise subscribers would hold the last good value until the next message, which may never come.
    """

    def __init__(self, hub: Hub, clock: Clock) -> None:
        self._hub: Final = hub
        self._clock: Final = clock
        self._columns: dict[Layout, list[int]] = {}  # not published yet

    def collect(self, links: Iterable[CompiledLink], previous: Image) -> None:
        """Find the tags that had a reading in `previous` and now have a new layout."""
        unpublished, self._columns = self._columns, {}
        for link in links:
            if not isinstance(link, AdaptingLink):
                continue
            polled = set(link.scanned_layouts() if isinstance(link, ScanningLink) else ())
            for layout in link.layouts:
                if layout in unpublished:
                    self._columns[layout] = unpublished[layout]
                if previous.has(layout) or layout in polled:
                    continue
                for old, old_column, column in previous.predecessors(layout):
                    was_read = item_at(previous.snapshot(old).received_ns, old_column)
                    if was_read or old_column in unpublished.get(old, ()):
                        self._columns.setdefault(layout, []).append(column)
                    self._hub.source_times.inherit(layout, column, previous.snapshot(old), old_column)

    def publish(self) -> None:
        """Publish the tags that their drivers have not filled meanwhile, unless the storage is full."""
        hub = self._hub
        while self._columns and not hub.is_blocked():
            layout, columns = self._columns.popitem()
            received_ns = hub.image.snapshot(layout).received_ns
            if unread := tuple([column for column in columns if not item_at(received_ns, column)]):
                hub.put(
                    Batch(
                        layout=layout,
                        values=(None,) * len(unread),
                        quality=BAD | NOT_YET_READ,
                        columns=unread,
                        kind=BatchKind.EVENT,
                        cause=BatchCause.EVENT,
                        received_ns=self._clock.wall_ns(),
                        monotonic_ns=self._clock.monotonic_ns(),
                    )
                )
