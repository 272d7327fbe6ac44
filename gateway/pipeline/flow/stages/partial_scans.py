"""The stage that follows the scans which arrive in several parts."""

from __future__ import annotations

from typing import Final

from gateway.core.batch import Batch, ScanPart
from gateway.core.point import Layout
from gateway.core.ports import Receipt
from gateway.pipeline.flow.stages.derived_tags import DerivedTags
from gateway.pipeline.flow.stages.routes import Route
from gateway.pipeline.flow.streams.receipts import COMMITTED, joint_receipt
from gateway.pipeline.flow.streams.stream_reports import StreamReports


class PartialScans:
    """Notes the layouts that are read in parts, and completes a scan whose last part has no values."""

    def __init__(self, read_in_parts: set[Layout], reports: StreamReports, derived: DerivedTags) -> None:
        self._read_in_parts: Final = read_in_parts
        self._reports: Final = reports
        self._derived: Final = derived

    def is_needed(self, _layout: Layout) -> bool:
        """As `Stage.is_needed`."""
        return True

    def route(self, later: Route) -> Route:
        """As `Stage.route`."""

        def follow(batch: Batch) -> Receipt:
            if batch.part is None:
                return later(batch)
            if batch.values:
                self._read_in_parts.add(batch.layout)
                return later(batch)
            if batch.part is not ScanPart.LAST:
                return COMMITTED
            return joint_receipt([*self._reports.report(batch), *self._derived.end_scan(batch)])

        return follow
