"""The order of arrival, in which corrected and imported copies keep the place of their originals."""

from __future__ import annotations

from typing import NamedTuple

from gateway.disk.record import Position
from gateway.features.documents.records import StoredDocument, parse_id
from gateway.features.documents.storage.decisions import ARRIVED_AFTER, CORRECTS


class Age(NamedTuple):
    """A document's place in the order of arrival. A later document compares as greater."""

    anchor: Position  # its ID, that of its original, or that of the document that arrived before it
    received_ns: int  # only where IDs do not show the order, because clocks can be set back
    id: Position


def age_of(stored: StoredDocument) -> Age:
    """Return the age of a document within its journal."""
    if mark := stored.fields.get(ARRIVED_AFTER):
        anchor, received_ns = mark.split()
        return Age(parse_id(anchor), int(received_ns), stored.id)
    original = stored.fields.get(CORRECTS)
    return Age(parse_id(original) if original else stored.id, 0, stored.id)


def age_by_clock(stored: StoredDocument) -> Age:
    """Return an age that can be compared between journals, whose IDs are unrelated."""
    return Age((0, 0), stored.document.received_ns, stored.id)
