"""Lets a driver report that a device's events are incomplete."""

from __future__ import annotations

from collections.abc import Collection

from gateway.core.ports import Sink


def report_lost_events(sink: Sink, device: str, tags: Collection[str] | None = None) -> None:
    """Report that events of these tags of a device, or of all, may be missing up to now.

    Call it on a link with `replays_events` when a buffer has overflowed, and after connecting for the tags
    that have no buffer. Calculated tags then do not assume that such a tag was unchanged between its events.
    """
    report = getattr(sink, "report_lost_events", None)  # the sinks of tools and tests may lack it
    if report is not None:
        report(device, tags)


def report_overflow(sink: Sink, device: str) -> None:
    """Report that a device has lost events, so that the servers which send its events tell their clients."""
    report = getattr(sink, "on_overflow", None)
    if report is not None:
        report(device)
