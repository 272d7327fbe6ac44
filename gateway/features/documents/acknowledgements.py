"""Matches an acknowledgement that arrives at a source with the destination that waits for it."""

from __future__ import annotations

from collections.abc import Mapping

from gateway.core.contracts.document_transport import AcknowledgedAtSource


def apply_acknowledgement(destinations: Mapping[str, object], data: bytes, *, sender: str) -> list[str]:
    """Return the destinations that may have sent the acknowledgement `data`, and apply it if there is exactly
    one.

    If a document went to several destinations, those that match the sender's address are preferred, then
    those that are still waiting for an acknowledgement.
    """
    matches = {
        name: match
        for name, destination in destinations.items()
        if isinstance(destination, AcknowledgedAtSource)
        and (match := destination.match_acknowledgement(data, sender=sender))
    }
    ranks = {name: (match.is_same_host, match.is_open) for name, match in matches.items()}
    best = [name for name, rank in ranks.items() if rank == max(ranks.values())]
    if len(best) == 1:
        matches[best[0]].apply()
    return best
