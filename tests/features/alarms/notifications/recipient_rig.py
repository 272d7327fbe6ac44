"""A real alarm register with a recipient that records its messages."""

from __future__ import annotations

from typing import Any

import msgspec

from gateway.core.alarms import AlarmAction, AlarmPriority, AlarmState
from gateway.features.alarms.evaluation.alarm import AlarmSpec, ClockReading, Reading
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.features.alarms.notifications.config import Recipient
from gateway.features.alarms.notifications.ledger import Now, SavedLedger
from gateway.features.alarms.notifications.mail import Rejection
from gateway.features.alarms.notifications.outbox import NotificationEntry
from gateway.features.alarms.notifications.recipient import RecipientState
from gateway.features.alarms.operating.actions import Request, rejection_reason, state_changes

S = 1_000_000_000
WALL_NS = 1_800_000_000 * S
ANNA, BEN = "anna@plant.example", "ben@plant.example"


def alarm(source: str, **fields: Any) -> AlarmSpec:
    return AlarmSpec(source=source, condition="high", **{"priority": AlarmPriority.HIGH, **fields})


class RecipientRig:
    """Alarms and one recipient. The addresses in `down` reject everything."""

    def __init__(self, *specs: AlarmSpec, **recipient: Any) -> None:
        self.specs = list(specs or [alarm("tank")])
        self.config: dict[str, Any] = {"mail": [ANNA], **recipient}
        self.second = self.boot_second = 0
        self.minute = 12 * 60
        self.down: set[str] = set()
        self.mails: list[tuple[str, tuple[NotificationEntry, ...]]] = []
        self.attempts: list[int] = []
        self.register = AlarmRegister(lambda *_: None)
        self.start(b"{}")

    @property
    def now(self) -> Now:
        return Now(WALL_NS + self.second * S, (self.second - self.boot_second) * S)

    def start(self, saved: bytes) -> None:
        self.boot_second = self.second
        saved_states, first = list(self.register.persistent_states()), self.register.last + 1
        self.register = AlarmRegister(lambda state, _: self.recipient.observe(state, self.now), first=first)
        self.register.set(self.specs, ClockReading(*self.now), known=saved_states)
        config = Recipient.model_validate(self.config)
        self.recipient = RecipientState(
            "shift", config, msgspec.json.decode(saved, type=SavedLedger), self.now
        )
        self.recipient.reconcile(
            [registered.state for registered in self.register.list_alarms()], self.find, self.now
        )
        self.recipient.set_local_time(weekday=0, minute=self.minute)

    def restart(self, *, after_s: int = 0) -> None:
        saved = msgspec.json.encode(self.recipient.to_saved(self.now))
        self.second += after_s
        self.start(saved)

    def find(self, name: str) -> AlarmState | None:
        registered = self.register.find(name)
        return None if registered is None else registered.current_state()

    def set(self, holds: bool, source: str = "tank") -> None:
        reading = Reading(value=95 if holds else 0)
        self.register.evaluate(
            self.register.get(f"{source}:high"), reading, ClockReading(*self.now), holds=holds
        )

    def perform(self, action: AlarmAction, source: str = "tank", **fields: Any) -> None:
        registered, now = self.register.get(f"{source}:high"), ClockReading(*self.now)
        request = Request(action=action, by="anna", comment="seen", **fields)
        if not rejection_reason(request, registered.state, shelve_max_ns=3600 * S):
            self.register.accept(
                self.register.propose_state(registered, now, **state_changes(request, now.wall_ns)), now
            )

    def run(self, seconds: int, address: str = ANNA) -> list[str]:
        """Advance the clock, and return the mails that `address` receives meanwhile."""
        first = len(self.mails)
        for _ in range(seconds):
            self.second += 1
            self.register.each_second(ClockReading(*self.now))
            self.recipient.set_local_time(weekday=0, minute=self.minute)
            for ledger in list(self.recipient.ledgers):
                ledger.advance(self.find, self.now)
                if ledger.outbox.is_due(self.now.monotonic_ns):
                    notifications = ledger.outbox.pop_batch(lambda _: True)
                    self.attempts.append(self.second)
                    self.mails += [(to, notifications) for to in ledger.addresses if to not in self.down]
                    rejected = {to: Rejection(f"450 {to}") for to in ledger.addresses if to in self.down}
                    self.recipient.finish(ledger, rejected, self.now)
        mails = [notifications for to, notifications in self.mails[first:] if to == address]
        return [
            " ".join(f"{notification.what}:{notification.alarm.device}" for notification in notifications)
            for notifications in mails
        ]
