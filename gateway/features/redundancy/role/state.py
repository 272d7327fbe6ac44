"""The rules that give one gateway its duty. There is no I/O, and all times are monotonic."""

from __future__ import annotations

import enum
from typing import Final

import msgspec

from gateway.core.pair.duty import Duty
from gateway.features.redundancy.config import PairSpec

USABLE_SHARE: Final = 0.9  # of a lease; the rest allows for clock drift and for writes in transit
ISOLATION_SHARE: Final = 0.8  # of a lease, for which requests must fail before the majority counts as lost
CONTACT_SHARE: Final = 0.5  # of a lease, for which a message of the partner counts as recent


class Phase(enum.Enum):
    """The steps from acquiring the role to releasing it."""

    WITHOUT_ROLE = enum.auto()
    PREPARING = enum.auto()
    SERVING = enum.auto()
    DRAINING = enum.auto()
    CLOSING = enum.auto()


class RunningServer(msgspec.Struct, frozen=True):
    """A server that follows the role, and is accepting connections."""

    link: str
    clients: frozenset[str]  # the addresses of the connected hosts


class Heartbeat(msgspec.Struct, frozen=True, kw_only=True):
    """The state that a gateway reports to its partner. No permission to write depends on it."""

    duty: Duty
    claim: tuple[int, int]  # see `RoleState.claim`
    is_ready: bool  # it can take the role
    is_yielding: bool  # it has given the role up, and leaves it to the partner
    servers: tuple[RunningServer, ...] = ()


class RoleState:
    """One gateway's knowledge of the role."""

    def __init__(self, spec: PairSpec) -> None:
        self._spec: Final = spec
        self.phase = Phase.WITHOUT_ROLE
        self.attempt = 0  # increases whenever a preparation must start again
        # Orders the two gateways' latest claims: the store's revision, and 1 if the role was forced.
        self.claim = (0, 0)
        self.until_ns: int | None = None  # the local end of the lease, while this gateway holds one
        self.servers: tuple[RunningServer, ...] = ()
        self.is_forced = False
        self.is_stopping = False
        self.is_settled = True  # none of its writes can be in progress
        self.is_newcomer = False  # it has joined the pair, and lacks its partner's state
        self.is_replaced = False  # another member no longer accepts it
        self.has_majority = False
        self.is_isolated = False  # just after a start, both this and `has_majority` are false
        self._is_last_active = False
        self._has_seen_holder = False
        self._is_member_running = True
        self._failing_since_ns: int | None = None
        self._vacant_since_ns: int | None = None
        self._yield_until_ns = 0
        self._contact_until_ns = 0
        self._heartbeat: Heartbeat | None = None

    def duty(self, now_ns: int) -> Duty:
        """Return the duty for the gate."""
        if self.is_newcomer or self.is_replaced:
            return Duty.STANDBY
        if self.phase in {Phase.SERVING, Phase.DRAINING} and self.is_entitled(now_ns):
            return Duty.ACTIVE
        if self._is_last_active:
            return Duty.ISOLATED_LAST_ACTIVE
        partner = self.partner(now_ns)
        is_covered = self._spec.is_voter or (partner is not None and partner.duty is Duty.ACTIVE)
        return Duty.ISOLATED if self.is_isolated and not is_covered else Duty.STANDBY

    def is_entitled(self, now_ns: int) -> bool:
        """Return whether the lease is valid or the role is forced."""
        return self.is_forced or (self.until_ns is not None and now_ns < self.until_ns)

    def has_contact(self, now_ns: int) -> bool:
        """Return whether a message of the partner has arrived recently."""
        return now_ns < self._contact_until_ns

    def partner(self, now_ns: int) -> Heartbeat | None:
        """Return the partner's last heartbeat, or None without contact."""
        return self._heartbeat if self.has_contact(now_ns) else None

    def is_partner_ready(self, now_ns: int) -> bool:
        """Return whether the partner can take the role."""
        return (partner := self.partner(now_ns)) is not None and partner.is_ready

    def heartbeat(self, now_ns: int) -> Heartbeat:
        """Return the report for the partner."""
        return Heartbeat(
            duty=self.duty(now_ns),
            claim=self.claim,
            is_ready=self.has_majority and not (self.is_stopping or self.is_newcomer),
            is_yielding=now_ns < self._yield_until_ns,
            servers=self.servers,
        )

    # The store

    def on_majority(self) -> None:
        """Record that a majority has confirmed a request."""
        self.has_majority, self.is_isolated, self._failing_since_ns = True, False, None
        self._end_force()

    def on_store_failure(self, now_ns: int, *, is_member_running: bool = True) -> None:
        """Record a failed request. Only failures isolate a gateway, so that a pause does not."""
        self._is_member_running = is_member_running
        if not is_member_running:  # no sign of the partner could arrive, so assume that it takes over
            self._end_force()
            self.on_takeover()
        self._vacant_since_ns = None
        if self._failing_since_ns is None:
            self._failing_since_ns = now_ns
        if now_ns - self._failing_since_ns >= ISOLATION_SHARE * self._spec.lease_ns:
            self.has_majority, self.is_isolated = False, True

    def on_holder(self, member: int, revision: int, now_ns: int) -> None:
        """Record that the store shows a claim, made at `revision`."""
        self._vacant_since_ns, self._has_seen_holder = None, True
        if member == self._spec.member and self.claim == (0, 0):  # its previous process has died
            self._yield_until_ns = now_ns + self._spec.lease_ns
        if member != self._spec.member and (self.has_majority or (revision, 0) > self.claim):
            self.on_takeover()

    def should_claim(self, now_ns: int, *, advantage: int) -> bool:
        """Return whether to claim the vacant role now. The less suitable gateway waits for a while.

        `advantage` is 1 if the partner is worse off, -1 if this gateway is, and otherwise 0.
        """
        spec = self._spec
        if spec.is_voter or self.is_stopping or self.is_newcomer:
            return False
        if self._vacant_since_ns is None:
            self._vacant_since_ns = now_ns
        if now_ns - self._vacant_since_ns >= CONTACT_SHARE * spec.lease_ns:
            return True
        local, partner = self.heartbeat(now_ns), self.partner(now_ns)
        if local.is_yielding:
            return False
        is_first = spec.member == spec.gateways[0]
        if partner is None:
            return is_first or self._has_seen_holder  # at a common start, the first gateway may be slower
        if partner.is_yielding or (not partner.is_ready and self._has_seen_holder):
            return True
        return (advantage, local.claim, is_first) > (0, partner.claim, not is_first)

    def on_acquired(self, revision: int, *, requested_ns: int) -> None:
        """Record a successful claim, whose lease was requested at `requested_ns`."""
        self.claim, self._vacant_since_ns, self._yield_until_ns = (revision, 0), None, 0
        self._extend(requested_ns)
        self._prepare()

    def on_renewed(self, now_ns: int, *, requested_ns: int) -> None:
        """Extend the lease. If it had run out locally, the parts must catch up again."""
        if self.until_ns is None:
            return
        if now_ns >= self.until_ns and self.phase in {Phase.PREPARING, Phase.SERVING}:
            self._prepare()
        self._extend(requested_ns)

    def on_lease_lost(self) -> None:
        """Record that the store no longer has this gateway's lease."""
        self.phase, self.until_ns = Phase.WITHOUT_ROLE, None

    def _extend(self, requested_ns: int) -> None:
        self.until_ns = requested_ns + int(USABLE_SHARE * self._spec.lease_ns)

    # The partner

    def on_contact(self, now_ns: int) -> None:
        """Record any message of the partner."""
        self._contact_until_ns = now_ns + int(CONTACT_SHARE * self._spec.lease_ns)
        self._end_force()

    def on_heartbeat(self, heartbeat: Heartbeat) -> None:
        """Record the partner's report."""
        self._heartbeat = heartbeat
        if heartbeat.duty is Duty.ACTIVE:
            self._yield_until_ns = 0
        if heartbeat.claim >= self.claim:
            self.on_takeover()

    def on_takeover(self) -> None:
        """Record a sign that the partner has been active more recently."""
        self._is_last_active = False

    # Taking and giving up the role

    def _prepare(self) -> None:
        self.phase = Phase.PREPARING
        self.attempt += 1

    def on_prepared(self, attempt: int) -> None:
        """Open the gate, unless the role was lost during the preparation."""
        if self.phase is Phase.PREPARING and attempt == self.attempt:
            self.phase, self._is_last_active, self.is_settled = Phase.SERVING, True, False

    def start_draining(self) -> None:
        """Start a planned switch, if this gateway is serving."""
        if self.phase is Phase.SERVING:
            self.phase = Phase.DRAINING

    def on_drained(self) -> None:
        """Close the gate, unless the role was lost in the meantime."""
        if self.phase is Phase.DRAINING:
            self.phase, self._is_last_active = Phase.CLOSING, False

    def release(self, now_ns: int) -> None:
        """Give the role up, and let the partner claim it first."""
        self.on_lease_lost()
        self.is_forced = self._is_last_active = False
        self._yield_until_ns = now_ns + self._spec.lease_ns

    def force_error(self, now_ns: int) -> str:
        """Return why the role cannot be forced, or an empty string."""
        if self._spec.is_voter:
            return f"member {self._spec.member} only votes, and is never active"
        if self.has_contact(now_ns):
            return f"gateway {self._spec.partner} is running: this gateway receives its messages"
        if self.is_replaced:
            return "the pair no longer accepts this gateway as a member"
        if self.has_majority:
            return "" if self.is_newcomer else "this gateway has a majority, which assigns the role"
        if not self._is_member_running:
            return "this gateway's cluster member is not running, so it would not notice the partner's return"
        return "" if self.is_isolated else "this gateway is still trying to reach a majority"

    def force(self, revision: int) -> None:
        """Take the role without a lease. `revision` is that of the local copy of the store."""
        if not self.is_forced:
            self.is_forced, self.until_ns, self.claim = True, None, (max(revision, self.claim[0]), 1)
            self._prepare()

    def _end_force(self) -> None:
        if self.is_forced:
            self.is_forced, self.phase = False, Phase.WITHOUT_ROLE
