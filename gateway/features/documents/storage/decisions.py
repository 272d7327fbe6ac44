"""The options and results of the gate, and the marks that it leaves in records."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

import msgspec

from gateway.core.formatting import first_few, format_count
from gateway.disk.record import Position
from gateway.features.documents.records import id_text

# Names in `StoredDocument.fields`. Releases that do not know a name ignore it.
CORRECTS: Final = "$corrects"  # the ID of the document of which this is a corrected copy
CORRECTED_FOR: Final = "$corrected_for"  # the destination for which it was corrected
ARRIVED_AFTER: Final = "$arrived_after"  # of an imported document: the preceding ID, and the time of arrival
CHECKED_TO: Final = "$checked_to"  # a position, and the destination that had no later version up to there
HAD_LATER_VERSION: Final = "$had_later_version"  # it had one, which retention may delete first
SUPERSEDED_AT_IMPORT: Final = "$superseded_at_import"  # another journal had a later version

HELD_BACK: Final = "held back: "  # starts the note of a dead letter that the receiver did not just reject
NO_ROUTE: Final = "no route sends this document to this destination"
LATER_ELSEWHERE: Final = "the receiver got a later version from another journal directory"
LATER_UNKNOWN: Final = "the receiver may have a later version that is no longer stored"
_BEFORE: Final = "; before that: "
_IDS_SHOWN: Final = 20


def held_note(reason: str, earlier_note: str = "") -> str:
    """Return the note of a dead letter that is held back. It keeps the reason of the last rejection."""
    rejection = earlier_note.partition(_BEFORE)[2] if earlier_note.startswith(HELD_BACK) else earlier_note
    return HELD_BACK + reason + (_BEFORE + rejection if rejection else "")


class Overrides(msgspec.Struct, frozen=True, kw_only=True):
    """The checks that a user has explicitly overridden."""

    ignores_routes: bool = False
    sends_outdated: bool = False
    adds_later_versions: bool = False  # resend those that hold back a partly current document after it


NO_OVERRIDES: Final = Overrides()
BY_ID: Final = Overrides(ignores_routes=True, sends_outdated=True)


class Decision(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The result of resending for one document."""

    id: str
    is_sent: bool
    is_unrouted: bool = False
    is_outdated: bool = False
    is_partly_current: bool = False  # `with_later_versions` applies to it
    reason: str = ""  # why it is not sent, or what was overridden


class Resent(msgspec.Struct, kw_only=True):
    """The decisions of the gate, by document ID."""

    is_preview: bool = False
    is_removed: bool = False  # the destination is no longer configured
    queued: list[Position] = []
    unrouted: list[Position] = []  # not sent, because no route selects them
    held: dict[Position, str] = {}  # not sent, because they are outdated; with the reason
    gone: list[Position] = []  # no longer stored
    outside_routes: list[Position] = []  # queued by an override
    outdated: dict[Position, str] = {}  # queued by an override; with the reason
    added: list[Position] = []  # not selected, but queued as later versions of a selected document
    partly_current: list[Position] = []  # outdated, but the receiver lacks parts that are still current
    unreadable: set[Position] = set()  # their versions could not be compared
    repeated: set[Position] = set()  # the receiver has them, and lacks an earlier version that is resent
    overtaken: list[Position] = []  # they arrived meanwhile, and an earlier version is queued after them

    def decisions(self) -> tuple[Decision, ...]:
        """Return the exceptions by ID. For a preview, also return the documents that simply pass."""
        queued, unrouted = set(self.queued), {*self.unrouted, *self.outside_routes}
        outdated, partly_current = self.held | self.outdated, set(self.partly_current)
        return tuple(
            Decision(
                id=id_text(id_),
                is_sent=id_ in queued,
                is_unrouted=id_ in unrouted,
                is_outdated=id_ in outdated,
                is_partly_current=id_ in partly_current,
                reason="; ".join(filter(None, (NO_ROUTE if id_ in unrouted else "", outdated.get(id_)))),
            )
            for id_ in sorted(unrouted.union(outdated, queued if self.is_preview else ()))
        )

    def describe(self, name: str) -> str:
        """Return a one-line summary for users. `name` is the destination."""
        verb = "would be requeued" if self.is_preview else "requeued"
        unknown = {id_ for id_, reason in self.held.items() if reason == LATER_UNKNOWN}
        remarks: tuple[tuple[Collection[Position], str], ...] = (
            (self.outside_routes, "{count} outside the routes: {ids}"),
            (
                self.outdated,
                "this can overwrite a later version of {ids}: `replay` that version to restore it",
            ),
            (self.unrouted, "{count} omitted without a route to this destination"),
            (self.held.keys() - unknown, "{count} held back because of a later version: {ids}"),
            (unknown, "{count} held back because " + LATER_UNKNOWN + ": {ids}"),
            (
                self.held.keys() & self.partly_current,
                "{count} of them partly current: see `retry --with-later-versions`",
            ),
            (self.added, "{count} added as later versions: {ids}"),
            (
                self.repeated,
                "a receiver that ignores repeated messages ends with an earlier version of {ids}",
            ),
            (self.gone, "no longer stored: {ids}"),
            (self.unreadable, "unreadable, so not compared with other versions: {ids}"),
            (self.overtaken, "earlier versions are queued after {ids}: `replay` these"),
        )
        parts = [f"{format_count(len(self.queued), 'document')} {verb} for {name}"]
        parts += (
            text.format(count=len(ids), ids=first_few([id_text(id_) for id_ in sorted(ids)], _IDS_SHOWN))
            for ids, text in remarks
            if ids
        )
        if self.is_removed:
            command = f"replay NEW_NAME --for {name} --outcome refused"
            parts.append(
                f"{name} is no longer configured and receives nothing: after a rename, use `{command}`"
            )
        return "; ".join(parts)
