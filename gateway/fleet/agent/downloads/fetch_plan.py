"""Decide which roll-outs are downloaded now, and which wait for a better hour.

No I/O; time is an argument.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from datetime import datetime, tzinfo
from typing import Final

from gateway.core.formatting import size
from gateway.fleet.agent.decisions import Situation, is_open_update
from gateway.fleet.agent.jobs import Fetch
from gateway.fleet.agent.memory import RolloutNotes
from gateway.fleet.agent.staging import SMALL_BYTES, NetworkLink, fetch_time_ms
from gateway.fleet.manifest import Kind
from gateway.fleet.report import Update
from gateway.fleet.rollout import Rollout
from gateway.fleet.schedule import next_opening
from gateway.fleet.trust.verified import Offer

_SMALLEST_FIRST: Final[tuple[Kind, ...]] = ("configuration", "maps", "firmware", "driver", "release")


class FetchPlan:
    """The download schedule. Each roll-out is re-evaluated once a minute, and whenever its inputs change."""

    def __init__(self, zone: tzinfo) -> None:
        self._zone: Final = zone
        self._turns_ms: Mapping[int, int] = {}
        # cached reasons, each with the inputs from which it was computed
        self._reasons: dict[int, tuple[object, str]] = {}

    def expect_turns(self, turn_in_s: Mapping[int, int], now_ms: int) -> None:
        """Record the expected turns from the latest `Orders.turn_in_s`."""
        self._turns_ms = {number: now_ms + 1000 * seconds for number, seconds in turn_in_s.items()}

    def postponed(
        self,
        offers: Iterable[Offer],
        notes: Mapping[int, RolloutNotes],
        checked: Collection[int],
        line: NetworkLink,
        now_ms: int,
    ) -> dict[int, str]:
        """Return the roll-outs whose download is postponed, with the reason.

        `checked` are those of known size.
        """
        before, self._reasons = self._reasons, {}
        for offer in offers:
            number, stock = offer.rollout.number, notes[offer.rollout.number].stock
            if notes[number].demanded_by or (stock is not None and stock.is_complete):
                continue
            missing_bytes = 0 if stock is None else stock.total_bytes - stock.fetched_bytes
            # assume the smallest size that can be postponed; a larger one starts no later
            if number not in checked:
                missing_bytes = max(missing_bytes, SMALL_BYTES + 1)
            basis = (now_ms // 60_000, number in checked, self._turns_ms.get(number))
            if number in before and before[number][0] == basis:
                self._reasons[number] = before[number]
            else:
                self._reasons[number] = (basis, self._reason(offer.rollout, missing_bytes, line, now_ms))
        return {number: reason for number, (_, reason) in self._reasons.items() if reason}

    def fetches(
        self,
        situation: Situation,
        updates: Iterable[Update],
        checked: Collection[int],
        line: NetworkLink,
    ) -> dict[int, Fetch]:
        """Return the jobs that should now download a roll-out or determine its size, most urgent first."""
        needed = {update.rollout for update in updates if is_open_update(update)}
        jobs: dict[int, Fetch] = {}
        for offer in sorted(
            situation.offers, key=lambda candidate: _SMALLEST_FIRST.index(candidate.rollout.kind)
        ):
            number, notes = offer.rollout.number, situation.notes[offer.rollout.number]
            is_waiting = number in situation.postponed
            is_done = is_waiting or (notes.stock is not None and notes.stock.is_complete)
            if number not in needed or offer.manifest is None or (number in checked and is_done):
                continue
            bytes_max = SMALL_BYTES if is_waiting else None
            if not (is_waiting or number in checked or notes.demanded_by or line.budget_left_bytes is None):
                bytes_max = max(SMALL_BYTES + 1, line.budget_left_bytes)
            jobs[number] = Fetch(manifest=offer.manifest, missing_bytes_max=bytes_max)
        return jobs

    def _reason(self, rollout: Rollout, missing_bytes: int, line: NetworkLink, now_ms: int) -> str:
        if line.budget_left_bytes is not None and missing_bytes > max(SMALL_BYTES, line.budget_left_bytes):
            return f"its download exceeds the uplink's remaining data budget ({size(missing_bytes)})"
        turn_ms = max(now_ms, self._turns_ms.get(rollout.number, 0))
        needed_ms = next_opening(rollout.policy, turn_ms, self._zone) or now_ms
        fetch_ms = fetch_time_ms(line, missing_bytes, now_ms=now_ms, needed_ms=needed_ms, zone=self._zone)
        if fetch_ms <= now_ms:
            return ""
        local = datetime.fromtimestamp(fetch_ms // 1000, self._zone)
        return f"it will be downloaded on {local:%a %H:%M}, when the line is cheap or idle"
