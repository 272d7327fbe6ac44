"""Records how documents were routed, so that they can be rerouted after a rollback, even across a restart."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from gateway.change.known_changes import KnownChanges
from gateway.disk.record import Position
from gateway.features.documents.rerouted.renamed import Rename, find_renames


class PendingChangeMark(msgspec.Struct, frozen=True, kw_only=True):
    """The journal position at which a configuration started pending confirmation, and the
    routes before it.
    """

    id: str
    since: Position
    routes_before: Mapping[str, str]  # in the format of `Routing.routes`


class Routing(msgspec.Struct, frozen=True, kw_only=True):
    """The routes that were last used with one journal. Positions are those of that journal."""

    journal: str  # the journal's directory
    routes: Mapping[str, str]  # a digest of the routes, by destination
    renames: tuple[Rename, ...] = ()  # kept while the new name is in use
    trial: PendingChangeMark | None = None

    def for_journal(self, journal: str, end: Position) -> Routing:
        """Return the same routing for another journal, which ends at `end`."""
        replace = msgspec.structs.replace
        renames = tuple(replace(rename, since=end) for rename in self.renames)
        return replace(
            self, journal=journal, renames=renames, trial=self.trial and replace(self.trial, since=end)
        )


class RoutingHistory(msgspec.Struct, frozen=True, kw_only=True):
    """The content of the routing history file."""

    current: Routing | None = None
    earlier: Routing | None = None  # routing of the previously used journal directory
    is_earlier_pending: bool = False  # its waiting documents have yet to be imported

    def routing_to_import(self, journal: str, trials: KnownChanges) -> Routing | None:
        """Return the routing of the journal whose waiting documents a start with `journal` imports, if any.

        This happens only for a configuration pending confirmation, or on a return to the earlier directory.
        After any other move, the other directory may belong to another gateway whose state was copied.
        """
        if self.current is None or self.current.journal == journal:
            return self.earlier if self.is_earlier_pending else None
        is_return = self.earlier is not None and self.earlier.journal == journal
        return self.current if is_return or trials.open else None


class RoutingStep(msgspec.Struct, frozen=True, kw_only=True):
    """The actions that a new set of routes requires for the documents in a journal."""

    routing: Routing  # to be recorded once the other actions are done
    undone: tuple[Rename, ...]
    reroute_after: Position | None  # where a configuration that was rolled back started


def plan_transition(
    routes: Mapping[str, str], before: Routing, *, trials: KnownChanges, end: Position
) -> RoutingStep:
    """Compare `routes` with the recorded ones and return the required actions.

    `end` is the end of the journal.
    """
    recorded = {(rename.old, rename.new): rename for rename in before.renames}
    detected = find_renames(before.routes, routes, since=end)
    undone = tuple(
        recorded[rename.new, rename.old] for rename in detected if (rename.new, rename.old) in recorded
    )
    added = [rename for rename in detected if (rename.new, rename.old) not in recorded]
    renames = [
        rename for rename in (*before.renames, *added) if rename.new in routes and rename.old not in routes
    ]
    mark, reroute_after = before.trial, None
    if mark is not None and mark.id != trials.open:
        if mark.id in trials.rolled_back and mark.routes_before == routes:
            reroute_after = mark.since
        mark = None
    if mark is None and trials.open:
        mark = PendingChangeMark(id=trials.open, since=end, routes_before=before.routes)
    routing = Routing(journal=before.journal, routes=routes, renames=tuple(renames), trial=mark)
    return RoutingStep(routing=routing, undone=undone, reroute_after=reroute_after)
