"""The PBFT protocol within one era, the period between two membership changes.

Each era is a separate group that starts from the final state of the previous one. Its views have their own
number range, and messages from other eras are ignored.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import cycle
from typing import Any, Final

import msgspec

from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.pbft import changes, sizes
from gateway.cluster.consensus.pbft.agreement import Agreement
from gateway.cluster.consensus.pbft.authenticator import Authenticator
from gateway.cluster.consensus.pbft.changes import Beginning
from gateway.cluster.consensus.pbft.checkpoints import Checkpoints
from gateway.cluster.consensus.pbft.clients import Reached
from gateway.cluster.consensus.pbft.keys import Keys, signed
from gateway.cluster.consensus.pbft.messages import (
    Checkpoint,
    Claim,
    Commit,
    Message,
    NewView,
    Prepare,
    PrePrepare,
    Proof,
    Request,
    Status,
    ViewChange,
    WantBatch,
    WantState,
)
from gateway.cluster.consensus.pbft.primary import Primary
from gateway.cluster.consensus.pbft.requests import Requests
from gateway.cluster.consensus.pbft.saved import Promise, Saved, began
from gateway.cluster.consensus.pbft.settings import Settings
from gateway.cluster.consensus.pbft.stable_checkpoints import StableCheckpoints
from gateway.cluster.consensus.pbft.view_change_timer import Since, ViewChangeTimer
from gateway.cluster.consensus.pbft.view_change_votes import ViewChangeVotes
from gateway.cluster.consensus.pbft.views import Views, era_of, first_view
from gateway.cluster.consensus.strategy import NOBODY, Kind, Led, NodeId, Record

_OF_ONE_VIEW: Final = (PrePrepare, Prepare, Commit, ViewChange, NewView)
# messages that non-voters may send; they can request data but not vote
_OF_GUESTS: Final = (Status, WantState, WantBatch)


class Era:
    """One member's protocol state in an era. A member that is not a voter takes part as a guest."""

    def __init__(
        self,
        member: NodeId,
        saved: Saved,
        settings: Settings,
        keys: Keys,
        *,
        requests: Requests,
        reached: Reached,
        agenda: Agenda[Any],
        wall_ms: Callable[[], int],
        now_ns: int,
    ) -> None:
        """Initialise the era. `saved` must contain a promise. `wall_ms` returns the local wall-clock time."""
        promise = saved.promise
        assert promise is not None
        self.voters: Final = promise.voters
        self.number: Final = era_of(saved.view)
        self.origin: Final = promise.origin
        self.is_ending = False  # the era's last slot has been executed locally
        self._member: Final = member
        self._settings: Final = settings
        self._keys: Final = keys
        self._requests: Final = requests
        self._reached: Final = reached
        self._agenda: Final = agenda
        self.authenticator: Final = Authenticator(
            (node for node in self.voters if node != member), keys, agenda
        )
        quorum = sizes.quorum_of(len(self.voters))
        self.checkpoints: Final = Checkpoints(self.voters, quorum, keys, origin=promise.origin)
        self.checkpoints.learn(promise.proof)
        self.views: Final = Views(
            self.voters, self.checkpoints, settings.window, keys, first=first_view(self.number)
        )
        self.views.view, self.views.is_active = saved.view, promise.is_active
        self.slots: Final = saved.slots
        self.slots.last = max(self.slots.stable, saved.executed)
        self._primary: Final = Primary(self.slots, requests, settings, wall_ms)
        self.agreement: Final = Agreement(
            member, self.slots, self.views, self.authenticator, agenda, self._primary.judge
        )
        self._patience: Final = ViewChangeTimer(settings.election_ns)
        self._present: Final = Since(now_ns)  # age of the active view
        self._oldest: Final = Since(now_ns)  # age of the oldest pending request
        self.keeping: Final = StableCheckpoints(
            member,
            self.slots,
            self.checkpoints,
            promise.proof,
            promise.ended,
            self.authenticator,
            agenda,
            keys,
        )
        self.keeping.kept = saved.executed
        self._heard: dict[NodeId, Status] = {}
        # Request missing data from each member in turn, because some may be faulty.
        self._have_batches: Final = cycle(self.authenticator.others)
        self._have_states: Final = cycle(self.authenticator.others)
        self._heartbeat_ns = self._behind_ns = self._again_ns = now_ns
        self.view_change_votes: Final = ViewChangeVotes(self.views.quorum, self.views.faults)
        self.view_change_votes.hear(member, promise.wanted)
        if not self.views.is_active:
            self.want_view(saved.view)
        elif (new_view := saved.new_view) is not None and new_view.view == saved.view:
            self.views.new_view = new_view
            self.agreement.recall(changes.first_of(new_view.changes), new_view.chosen)

    @property
    def is_voter(self) -> bool:
        """Whether this member is a voter in this era."""
        return self._member in self.voters

    # Messages

    def step(self, sender: NodeId, message: Message, now_ns: int) -> None:
        """Handle a message that `authenticator` has verified."""
        if sender not in self.voters and not isinstance(message, _OF_GUESTS):
            return
        if isinstance(message, _OF_ONE_VIEW) and era_of(message.view) != self.number:
            return
        handle = self._HANDLERS.get(type(message))
        if handle is None:
            self.agreement.step(sender, message)
        else:
            handle(self, sender, message, now_ns)

    def _on_request(self, sender: NodeId, message: Request, now_ns: int) -> None:  # noqa: ARG002 - handler
        self.take(message)

    def take(self, request: Request) -> None:
        """Queue a request. A backup forwards it to the primary and starts a timer (sections 4.1 and 4.4)."""
        if self._requests.take(request, self._reached.clients):
            self.relay(request)

    def relay(self, *requests: Request) -> None:
        """Forward `requests` to the primary."""
        primary = self.views.primary()
        if primary != self._member and self.views.is_active:
            for request in filter(self._requests.may_tell, requests):
                self.authenticator.say(request, primary)

    # Checkpoints and state (section 4.3)

    def checkpointed(self, index: int, digest: bytes) -> None:
        """As `ByzantineStrategy.checkpointed`."""
        self.keeping.keep(index, digest)
        self._settle(index)

    def _on_checkpoint(self, sender: NodeId, message: Checkpoint, now_ns: int) -> None:  # noqa: ARG002
        if self.checkpoints.add(message):
            self._settle(message.slot)

    def _on_proof(self, sender: NodeId, message: Proof, now_ns: int) -> None:
        if self.checkpoints.learn(message.checkpoints):
            self._settle(message.checkpoints[0].slot)
        else:
            for checkpoint in message.checkpoints:
                self._on_checkpoint(sender, checkpoint, now_ns)

    def _settle(self, slot: int) -> None:
        if self.keeping.settle(slot, self._reached.executed):
            self.save()

    def _on_want_state(self, sender: NodeId, message: WantState, now_ns: int) -> None:  # noqa: ARG002
        self.keeping.help_out(sender, message.after)

    # Views (section 4.4)

    def _wish(self, view: int) -> None:
        """Announce that this member wants to move to `view`, while still voting in the current view."""
        self.view_change_votes.hear(self._member, view)
        self.save()
        self.authenticator.promise(self._status())

    def agree_to_leave(self, now_ns: int) -> None:
        """Start a view change once a quorum wants one.

        This member also votes for a later view if f + 1 members want it (section 4.5.2) or the primary offers
        it.
        """
        view_change_votes = self.view_change_votes
        if not self.is_voter:
            return
        desired_view = view_change_votes.vouched()
        if self.views.is_active:
            desired_view = max(desired_view, self._offered(now_ns))
        if desired_view > view_change_votes.of(self._member):
            self._wish(desired_view)
        if (agreed := view_change_votes.agreed()) > self.views.view:
            self.want_view(agreed)

    def _offered(self, now_ns: int) -> int:
        """Return the view to which the primary offers to hand over, or 0.

        The primary may choose its successor unless a request is overdue. Otherwise faulty members could pass
        leadership among themselves and never to an honest member.
        """
        view, timeout_ns = self.views.view, self._settings.election_ns
        desired_view = self.view_change_votes.of(self.views.primary())
        if desired_view <= view or not self._present.has_lasted(timeout_ns, now_ns):
            return 0
        is_late = self._oldest.has_lasted(timeout_ns, now_ns)
        return view + 1 if is_late else min(desired_view, view + len(self.voters))

    def want_view(self, view: int) -> None:
        """Start a view change to `view`: abandon the primary and stop voting until the new view starts."""
        views = self.views
        views.view, views.is_active, views.new_view = view, False, None
        self.view_change_votes.hear(self._member, view)
        self._patience.begin()
        self.save()
        slots = self.slots
        change = ViewChange(
            view, self._member, slots.stable, self.keeping.proof, slots.prepared(), slots.seen()
        )
        views.add(signed(change, self._keys))
        self._tell_change()
        self._agenda.events.append(Led(NOBODY, view))

    def _tell_change(self) -> None:
        view_change = self.views.own(self._member)
        if view_change is not None:
            self.authenticator.promise(view_change)

    def _on_view_change(self, sender: NodeId, message: ViewChange, now_ns: int) -> None:  # noqa: ARG002
        """Record a view-change message, which also counts as a vote for its view."""
        if self.views.add(message):
            self.view_change_votes.hear(message.member, message.view)

    def _on_new_view(self, sender: NodeId, message: NewView, now_ns: int) -> None:  # noqa: ARG002
        views = self.views
        if message.view < views.view or (message.view == views.view and views.is_active):
            return
        beginning = views.judge(message)
        if beginning is not None:
            self._enter(message, beginning)

    def _enter(self, message: NewView, beginning: Beginning) -> None:
        views = self.views
        views.view, views.is_active, views.new_view = message.view, True, message
        self.view_change_votes.hear(self._member, message.view)
        if beginning.stable > self.slots.stable:
            self.keeping.discard(beginning.stable, beginning.proof)
        self._agenda.records.append(began(message))
        self.save()
        self._primary.assigned.clear()
        self.agreement.begin(beginning.stable + 1, beginning.chosen)
        self._patience.begin()
        self.relay(*self._requests.pending.values())
        self._agenda.events.append(Led(views.primary(), views.view))

    def maybe_begin(self) -> None:
        """Start the new view if this member is its primary and has enough view-change messages."""
        views = self.views
        if views.is_active or views.primary() != self._member:
            return
        message = views.begin()
        beginning = None if message is None else views.judge(message)
        if message is not None and beginning is not None:
            self._enter(message, beginning)
            self.authenticator.promise(message)

    def hand_over(self, to: NodeId) -> str:
        """Request a change to the next view in which `to` is primary.

        Return the rejection reason, or an empty string.
        """
        views = self.views
        if not views.is_active or views.primary() != self._member:
            return "this member is not the leader"
        if to not in self.voters:
            return f"member {to} is not a voter"
        if to != self._member and self.view_change_votes.of(self._member) <= views.view:
            self._wish(views.next_of(to))
        return ""

    def has_ended(self) -> bool:
        """Return whether this member and a quorum have durably stored the era's final state.

        After that, the promises made in the era are no longer needed.
        """
        return min(self.keeping.kept, self.slots.stable) >= self._reached.executed

    def lead(self) -> None:
        """Propose pending requests if this member is the primary of the active view."""
        if self.views.is_active and self.views.primary() == self._member and not self.is_ending:
            self._primary.lead(self.agreement, self._reached.executed)

    def proposed(self, request: Request) -> None:
        """Stop tracking the slot assignment of `request`, which has been executed."""
        self._primary.assigned.discard((request.client, request.timestamp))

    # Durable state

    def promise(self) -> Record:
        """Return the log record that holds this member's current protocol state."""
        views = self.views
        promise = Promise(
            views.is_active,
            self._requests.reserved,
            self.slots.stable,
            self.keeping.proof,
            self.origin,
            self.view_change_votes.of(self._member),
            self.voters,
            self.keeping.ended,
        )
        return Record(Kind.STATE, 0, views.view, msgspec.msgpack.encode(promise))

    def save(self) -> None:
        """Persist the protocol state. Call this before sending anything that depends on it."""
        self._agenda.records.append(self.promise())

    def carry(self) -> tuple[Record, ...]:
        """As `Strategy.carry`."""
        new_view = self.views.new_view
        return (self.promise(),) if new_view is None else (began(new_view), self.promise())

    def persisted(self, claims: tuple[Claim, ...]) -> None:
        """Count this member's own commits, now durable, unless they belong to another era."""
        self.agreement.persisted([claim for claim in claims if era_of(claim.view) == self.number])

    # Time

    def deadline_ns(self) -> int:
        """Return the time at which `tick` next has work to do."""
        due_ns = self._patience.due_ns
        return self._heartbeat_ns if due_ns is None else min(due_ns, self._heartbeat_ns)

    def tick(self, now_ns: int) -> None:
        """As `Strategy.tick`."""
        if self._patience.due_ns is not None and now_ns >= self._patience.due_ns:
            self._patience.fail()
            self._wish(self.views.view + 1)
        if now_ns >= self._heartbeat_ns:
            self._heartbeat_ns = now_ns + self._settings.heartbeat_ns
            self._tell(now_ns)

    def _tell(self, now_ns: int) -> None:
        """Broadcast this member's status and request any missing data."""
        self.authenticator.say(self._status())
        for request in filter(self._requests.may_tell, self._requests.overdue(now_ns)):
            self.authenticator.say(request)
        if (missing := self.agreement.missing()) is not None:
            self.authenticator.say(missing, next(self._have_batches))
        if self.checkpoints.reachable() <= self._reached.executed:
            self._behind_ns = now_ns
        elif now_ns >= self._behind_ns + self._settings.election_ns:
            self._behind_ns = now_ns
            self._catch_up()
        if self.views.is_active or now_ns >= self._again_ns:
            self._again_ns = now_ns + self._settings.election_ns // 2
            if not self.views.is_active:
                self._tell_change()

    def _catch_up(self) -> None:
        newest = self.checkpoints.newest()
        if newest > self.slots.stable:
            self.keeping.discard(newest, self.checkpoints.proof(newest))
            self.save()
        self.want_state()

    def want_state(self) -> None:
        """Request a snapshot, from a different member each time because some may be faulty."""
        self.authenticator.say(WantState(self._reached.executed), next(self._have_states))

    def _status(self) -> Status:
        views = self.views
        desired_view = self.view_change_votes.of(self._member)
        return Status(views.view, views.is_active, self.slots.stable, self._reached.executed, desired_view)

    def _on_status(self, sender: NodeId, message: Status, now_ns: int) -> None:  # noqa: ARG002
        """Handle a status message, and resend what the sender lacks if it is not making progress."""
        before = self._heard.get(sender)
        self._heard[sender] = message
        if era_of(message.view) > self.number:
            return  # the sender will report how this era ended
        self.keeping.tell(sender, message)
        if era_of(message.view) < self.number:
            return
        if sender in self.voters:
            self.view_change_votes.hear(sender, message.wanted)
        views = self.views
        is_late = (message.view, message.is_active) < (views.view, views.is_active)
        if is_late and views.new_view is not None:
            self.authenticator.promise(views.new_view, sender)
        if before is not None and before.executed == message.executed < self.slots.last:
            self.agreement.resend(sender, message.executed)

    def watch(self, now_ns: int) -> None:
        """Update the view-change timer.

        It runs while a request is pending and, during a view change, once a quorum wants the new view.
        """
        views, executed = self.views, self._reached.executed
        self._present.note(views.view if views.is_active else None, now_ns)
        self._oldest.note(next(iter(self._requests.pending), None), now_ns)
        is_behind = self.checkpoints.newest() > executed
        if (
            self.view_change_votes.of(self._member) > views.view
            or is_behind
            or self.is_ending
            or not self.is_voter
        ):
            self._patience.begin()  # a view change is already requested, or the primary is not to blame
        elif not views.is_active:
            self._patience.watch(("view", views.view) if views.is_agreed() else None, now_ns)
        elif views.primary() == self._member:
            self._patience.watch(None, now_ns)
        elif self._requests.pending:
            self._patience.watch(next(iter(self._requests.pending)), now_ns)
        else:
            self._patience.watch(("slot", executed) if self.slots.last > executed else None, now_ns)

    _HANDLERS: Final[dict[type, Callable[[Any, NodeId, Any, int], None]]] = {
        Request: _on_request,
        Checkpoint: _on_checkpoint,
        ViewChange: _on_view_change,
        NewView: _on_new_view,
        Status: _on_status,
        Proof: _on_proof,
        WantState: _on_want_state,
    }
