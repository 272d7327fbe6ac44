"""Decides whether the journal may change its directory, which leaves everything in it behind."""

from __future__ import annotations

from typing import Final

from gateway.change.snapshot import GatewaySnapshot

IN_FLIGHT_S_MAX: Final = 5.0  # a connected uplink delivers younger values while the gateway stops


def why_journal_stays(now: GatewaySnapshot) -> str:
    """Return why `journal: directory` cannot change now; empty if nothing waits."""
    waiting = [
        f"{uplink.backlog} batches for uplink {name}"
        for name, uplink in now.uplinks.items()
        if uplink.backlog and (uplink.trouble or uplink.backlog_age_s > IN_FLIGHT_S_MAX)
    ]
    waiting += [
        f"{component.pending or 'the'} documents for destination {key.partition('/')[2]}"
        for key, component in now.components.items()
        # Documents that are held or set aside are not pending, but they make their destination a finding.
        if key.startswith("destination/") and (component.pending or component.state in {"down", "degraded"})
    ]
    if not waiting:
        return ""
    return (
        f"a new `journal: directory` would abandon {', '.join(waiting)}:"
        " wait until they are delivered, or stop the gateway and move the directory"
    )
