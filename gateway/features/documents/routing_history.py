"""Records how documents were routed, so that a rollback can be followed even across a restart."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from gateway.change.known_trials import Trials
from gateway.disk.record import Position
from gateway.features.documents.renamed import Rename, find_renames


class TrialMark(msgspec.Struct, frozen=True, kw_only=True):
    """Where the documents of a trial begin."""

    id: str
    since: Position
    routes_before: Mapping[str, str]  # as `Routing.routes`


class Routing(msgspec.Struct, frozen=True, kw_only=True):
    """The routes that were last used with one journal. Positions are those of that journal."""

    journal: str  # its directory
    routes: Mapping[str, str]  # a digest of the routes, by destination
    renames: tuple[Rename, ...] = ()  # while the new name is in use
    trial: TrialMark | None = None

    def moved_to(self, journal: str, end: Position) -> Routing:
        """Return the same routing for another journal, which ends at `end`."""
        replace = msgspec.structs.replace
        renames = tuple(replace(rename, since=end) for rename in self.renames)
        return replace(
            self, journal=journal, renames=renames, trial=self.trial and replace(self.trial, since=end)
        )


class RoutingHistory(msgspec.Struct, frozen=True, kw_only=True):
    """The content of the file."""

    current: Routing | None = None
    earlier: Routing | None = None  # of the journal directory that was in use before
    is_earlier_pending: bool = False  # its waiting documents are yet to be taken over

    def to_take_over(self, journal: str, trials: Trials) -> Routing | None:
        """Return the journal whose waiting documents a start with `journal` takes over.

        Only a trial, or the return to the earlier directory, does that. After any other move, the other
        directory may belong to another gateway whose state was copied.
        """
        if self.current is None or self.current.journal == journal:
            return self.earlier if self.is_earlier_pending else None
        is_return = self.earlier is not None and self.earlier.journal == journal
        return self.current if is_return or trials.open else None


class RoutingStep(msgspec.Struct, frozen=True, kw_only=True):
    """What a new set of routes means for the documents in a journal."""

    routing: Routing  # to be recorded once the rest is done
    undone: tuple[Rename, ...]
    reroute_after: Position | None  # the start of a trial that was rolled back


def step_to(routes: Mapping[str, str], before: Routing, *, trials: Trials, end: Position) -> RoutingStep:
    """Compare `routes` with the recorded ones. `end` is the end of the journal."""
    known = {(rename.old, rename.new): rename for rename in before.renames}
    found = find_renames(before.routes, routes, since=end)
    undone = tuple(known[rename.new, rename.old] for rename in found if (rename.new, rename.old) in known)
    added = [rename for rename in found if (rename.new, rename.old) not in known]
    renames = [
        rename for rename in (*before.renames, *added) if rename.new in routes and rename.old not in routes
    ]
    mark, reroute_after = before.trial, None
    if mark is not None and mark.id != trials.open:
        if mark.id in trials.rolled_back and mark.routes_before == routes:
            reroute_after = mark.since
        mark = None
    if mark is None and trials.open:
        mark = TrialMark(id=trials.open, since=end, routes_before=before.routes)
    routing = Routing(journal=before.journal, routes=routes, renames=tuple(renames), trial=mark)
    return RoutingStep(routing=routing, undone=undone, reroute_after=reroute_after)
