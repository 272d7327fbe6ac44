"""Pure functions that decide the phase that a gateway reports for each roll-out, and its next installer
request.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import tzinfo
from functools import lru_cache
from typing import Final

import msgspec
from msgspec.structs import replace

from gateway.core.backoff import backoff_delay
from gateway.fleet.agent.memory import RolloutNotes
from gateway.fleet.errors import UpdateRejectedError
from gateway.fleet.install_request import InstallerStatus, InstallRequest
from gateway.fleet.installer.rules import check_needs
from gateway.fleet.manifest import KINDS, Needs
from gateway.fleet.recipients import means_not_included
from gateway.fleet.report import IN_PROGRESS, REASON_CHARACTERS_MAX, Orders, Phase, Update
from gateway.fleet.rollout import Policy
from gateway.fleet.schedule import is_open, waiting_reason
from gateway.fleet.trust.verified import Offer
from gateway.fleet.wrong_clock import CLOCK_IS_BEHIND

RETRY_S_MIN: Final = 5
RETRY_S_MAX: Final = 86_400
SWITCH_S: Final = 300  # time that a cluster member gets to install, in addition to its watch period
START_WINDOW_S: Final = 60  # a member may start only this early in its time slot
_ENDED: Final[frozenset[Phase]] = frozenset({"refused", "failed", "returned"})
_AGENT_PHASES: Final[frozenset[Phase]] = frozenset({"fetching", "waiting", "ready"})


class ClusterSeat(msgspec.Struct, frozen=True, kw_only=True):
    """This gateway's position among the members of its cluster."""

    position: int = 0  # zero-based, in the order of the member numbers
    members: int = 1
    away: tuple[int, ...] = ()


class Situation(msgspec.Struct, frozen=True, kw_only=True):
    """All the inputs that the decisions depend on."""

    now_ms: int
    zone: tzinfo
    is_paired: bool
    offers: tuple[Offer, ...]
    notes: Mapping[int, RolloutNotes]  # one entry per offer
    installer: InstallerStatus
    release: str  # the version of the running release
    expires_ms: int = 0  # when the repository's signatures expire
    postponed: Mapping[int, str] = {}  # roll-outs whose download is postponed, with the reason
    cluster: ClusterSeat | None = None
    recalled: tuple[int, ...] = ()  # from `Orders.recalled`
    is_clock_behind: bool = False  # if so, `now_ms` is fixed at the date of the newest publication


def updates_of(situation: Situation) -> tuple[Update, ...]:
    """Return the state of each update, in installation order.

    An update that is no longer in the plan is listed while it is in progress.
    """
    results: list[tuple[Offer, Update]] = []
    for offer in sorted(
        situation.offers,
        key=lambda candidate: (KINDS.index(candidate.rollout.kind), candidate.rollout.number),
    ):
        update = _installer_state(situation, offer) or _before_installing(situation, offer, results)
        results.append((offer, replace(update, reason=update.reason[:REASON_CHARACTERS_MAX])))
    planned = {offer.rollout.number for offer in situation.offers}
    others = [entry for entry in situation.installer.updates if entry.rollout not in planned]
    return (*(entry for entry in others if entry.phase in IN_PROGRESS), *(update for _, update in results))


def is_open_update(update: Update) -> bool:
    """Return whether an update has yet to be installed, so that its pieces are needed."""
    return update.phase in _AGENT_PHASES or (update.phase == "refused" and not update.attempt)


def next_request(
    situation: Situation, updates: tuple[Update, ...], orders: Orders | None, *, is_unreached: bool
) -> InstallRequest | None:
    """Return the next request for the installer, or None.

    Pass `orders` only immediately after they arrive. `is_unreached` means that the last check-in failed.
    """
    for update in updates:
        if orders is not None and update.rollout in orders.go_back and update.phase in {"watching", "kept"}:
            return InstallRequest(action="go_back", rollout=update.rollout, attempt=max(1, update.attempt))
    if any(update.phase in IN_PROGRESS for update in updates):
        return None
    permitted = set() if orders is None else {permit.rollout for permit in orders.start}
    policies = {offer.rollout.number: offer.rollout.policy for offer in situation.offers}
    for update in updates:
        if update.phase != "ready":
            continue
        notes = situation.notes[update.rollout]
        is_free = not (policies[update.rollout].stages or notes.needs_permit or situation.cluster)
        if update.rollout in permitted or not _needs_server(situation, notes) or (is_free and is_unreached):
            return InstallRequest(
                action="install", rollout=update.rollout, attempt=max(1, notes.attempt), by=notes.demanded_by
            )
    return None


def record_orders(notes: Mapping[int, RolloutNotes], reported: tuple[Update, ...], orders: Orders) -> None:
    """Record the lasting effects of the server's orders: higher attempt numbers, and roll-outs that it holds
    back.
    """
    attempts = {permit.rollout: permit.attempt for permit in orders.start}
    for update in reported:
        rollout_notes = notes.get(update.rollout)
        if rollout_notes is None:
            continue
        if attempts.get(update.rollout, 0) > rollout_notes.attempt:
            rollout_notes.attempt, rollout_notes.requests = attempts[update.rollout], 0
        elif update.phase == "ready" and update.rollout not in attempts:
            rollout_notes.needs_permit = True


def _needs_server(situation: Situation, notes: RolloutNotes) -> bool:
    return situation.is_paired and not notes.is_imported and not notes.demanded_by


def _installer_state(situation: Situation, offer: Offer) -> Update | None:
    """Return the update's state according to the installer, or None if it has none or a retry is due."""
    number, installer = offer.rollout.number, situation.installer
    notes = situation.notes[number]
    reported = next((entry for entry in installer.updates if entry.rollout == number), None)
    if reported is None:
        installed = next((item for item in installer.installed if item.rollout == number), None)
        return (
            None if installed is None else Update(rollout=number, phase="kept", since_ms=installed.since_ms)
        )
    if reported.phase in IN_PROGRESS or reported.phase == "kept":
        return reported
    if notes.demanded_by or notes.attempt > reported.attempt:
        return None
    if reported.phase in _ENDED:
        return reported
    # Each attempt may restart the gateway twice, so the delay grows. Setting the clock back ends a delay.
    first_s = max(RETRY_S_MIN, offer.rollout.policy.watch_s)
    pause_s = backoff_delay(first_s, max(notes.requests - 1, 0), limit=RETRY_S_MAX)
    return reported if 0 <= situation.now_ms - reported.since_ms < 1000 * pause_s else None


def _before_installing(situation: Situation, offer: Offer, earlier: list[tuple[Offer, Update]]) -> Update:
    number = offer.rollout.number
    stock = situation.notes[number].stock
    phase: Phase
    if offer.manifest is None:
        reason = offer.unfit
        phase = "waiting" if situation.is_paired and means_not_included(reason) else "refused"
    elif stock is not None and stock.is_complete:
        reason = _obstacle(situation, offer, earlier)
        phase = "waiting" if reason else "ready"
    elif stock is not None and stock.trouble:
        phase, reason = "refused" if stock.is_refused else "waiting", stock.trouble
    else:
        reason = "" if stock is None else situation.postponed.get(number, "")  # the size is determined first
        phase = "waiting" if reason else "fetching"
    return Update(
        rollout=number,
        phase=phase,
        reason=reason,
        fetched_bytes=0 if stock is None else stock.fetched_bytes,
        total_bytes=0 if stock is None else stock.total_bytes,
    )


def _obstacle(situation: Situation, offer: Offer, earlier: list[tuple[Offer, Update]]) -> str:
    """Return why a fully downloaded roll-out cannot start, or an empty string if it can."""
    policy, notes = offer.rollout.policy, situation.notes[offer.rollout.number]
    if 0 < situation.expires_ms <= situation.now_ms:
        return "the repository's signatures have expired"
    if notes.demanded_by:
        policy = replace(policy, windows=())
    if situation.is_clock_behind and (policy.windows or policy.not_before_ms > situation.now_ms):
        return CLOCK_IS_BEHIND
    if not is_open(policy, situation.now_ms, situation.zone):
        return _waiting_reason(policy, situation.now_ms // 60_000 * 60_000, situation.zone)
    for other, update in earlier:
        if update.phase not in {*_ENDED, "kept"} and _depends_on(situation, offer, other):
            return f"{other.rollout.title} must be installed first"
    if situation.cluster is not None and not notes.demanded_by and not _needs_server(situation, notes):
        return _cluster_obstacle(situation.cluster, policy, situation.now_ms)
    return ""


def _depends_on(situation: Situation, offer: Offer, other: Offer) -> bool:
    """Return whether `offer` must wait for `other`.

    Only real dependencies wait: a release for next Sunday must not hold up a configuration for today.
    """
    if other.rollout.number in situation.recalled and other.rollout.kind != "release":
        return False
    if other.rollout.kind == "release":
        return not _runs_on(offer, situation.release)
    is_older = other.rollout.number < offer.rollout.number
    return offer.rollout.kind == "configuration" and other.rollout.kind in {"driver", "maps"} and is_older


def _runs_on(offer: Offer, release: str) -> bool:
    """Return whether a release is new enough for an offer."""
    try:
        check_needs(Needs(release_min=offer.manifest.needs.release_min if offer.manifest else ""), release)
    except UpdateRejectedError:
        return False
    return True


def _cluster_obstacle(seat: ClusterSeat, policy: Policy, now_ms: int) -> str:
    """Return why this cluster member must wait, or an empty string.

    Without a server that assigns turns, the members use time slots.
    """
    if seat.away:
        return f"member {', '.join(map(str, seat.away))} of its cluster is unreachable"
    slot, elapsed_s = divmod(now_ms // 1000, policy.watch_s + SWITCH_S)
    if seat.members > 1 and (slot % seat.members != seat.position or elapsed_s >= START_WINDOW_S):
        return "the members of its cluster update one at a time"
    return ""


@lru_cache(maxsize=64)
def _waiting_reason(policy: Policy, minute_ms: int, zone: tzinfo) -> str:
    """Return a cached `waiting_reason`: the search takes milliseconds, and the agent decides every second."""
    return waiting_reason(policy, minute_ms, zone)
