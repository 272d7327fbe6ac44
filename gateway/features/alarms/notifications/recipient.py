"""The runtime state of one recipient: its ledgers, status and health. No I/O.

A recipient normally has one ledger. If a mail server accepts some addresses and rejects others, the rejected
ones get a copy of it, so that each address is sent exactly what it has missed. The copies are merged again
when they have caught up.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import msgspec

from gateway.core.alarms import AlarmState
from gateway.core.formatting import rfc3339
from gateway.core.health.components import (
    PROCESS_NAME,
    STALL_NS,
    Component,
    ComponentKind,
    ComponentState,
    component_id,
)
from gateway.features.alarms.notifications.config import Recipient
from gateway.features.alarms.notifications.ledger import Find, Ledger, Now, SavedLedger
from gateway.features.alarms.notifications.mail import Rejection
from gateway.features.alarms.payloads import RecipientStatus

FAILING_AFTER: Final = 2  # consecutive failures that raise an alarm
MQTT_STALL_NS: Final = 2 * STALL_NS  # longer, so that the uplink detects an unresponsive broker first


class RecipientState:
    """Tracks the notifications that one recipient has been sent and those that are still undelivered."""

    def __init__(self, name: str, config: Recipient, saved: SavedLedger | None, now: Now) -> None:
        """Restore the state from `saved`, which may be from another configuration. Call `reconcile` next."""
        self.name: Final = name
        self.config: Final = config
        self.source: Final = f"notify {name}"  # source of the alarm about this recipient
        self.ledgers = list(self._restore(saved or SavedLedger(), now))
        self.sent = 0
        self._uplink_error = ""  # the last `fault` that was caused by the uplink
        self.last_sent_ns: int | None = None

    def _restore(self, saved: SavedLedger, now: Now) -> Iterator[Ledger]:
        new = tuple(dict.fromkeys(self.config.mail)) or ("",)  # a webhook or topic is one unnamed address
        inherited = SavedLedger()
        for saved_ledger in (saved, *saved.others):
            retained = tuple(
                [
                    address
                    for address in new
                    if saved_ledger.addresses is None or address in saved_ledger.addresses
                ]
            )
            new = tuple([address for address in new if address not in retained])
            if retained:
                yield Ledger(self.config, retained, saved_ledger, now)
            elif len(saved_ledger.waiting) > len(inherited.waiting):
                inherited = saved_ledger.undelivered()  # a corrected address gets what the wrong one missed
        if new:
            yield Ledger(self.config, new, inherited, now)

    def to_saved(self, now: Now) -> SavedLedger:
        """Return a snapshot of all ledgers."""
        first, *others = [ledger.to_saved(now) for ledger in self.ledgers]
        return msgspec.structs.replace(first, others=tuple(others))

    def set_local_time(self, *, weekday: int, minute: int) -> None:
        """Apply `hours` and `days`. Monday is 0, and `minute` counts from midnight."""
        is_on_duty = self.config.is_on_duty_at(weekday, minute)
        for ledger in self.ledgers:
            ledger.is_on_duty = is_on_duty

    def observe(self, state: AlarmState, now: Now) -> None:
        """Reconcile one alarm's state with each ledger."""
        for ledger in self.ledgers:
            if self._concerns(ledger, state):
                ledger.observe(state, now)

    def reconcile(self, current: Sequence[AlarmState], find: Find, now: Now) -> None:
        """Reconcile all alarms with each ledger."""
        for ledger in self.ledgers:
            ledger.reconcile([state for state in current if self._concerns(ledger, state)], find, now)

    def _concerns(self, ledger: Ledger, state: AlarmState) -> bool:
        """Return whether a ledger should see an alarm.

        The alarm about this recipient goes only to its working addresses.
        """
        if state.source != self.source or not state.is_active:
            return True
        return len(self.ledgers) > 1 and not ledger.outbox.failures

    def finish(self, ledger: Ledger, rejected: Mapping[str, Rejection], now: Now) -> None:
        """Record that the message in flight reached all of the ledger's addresses except `rejected`."""
        ledger.has_changed = True
        reasons = "; ".join(dict.fromkeys([rejection.reason for rejection in rejected.values()]))
        is_permanent = all(rejection.is_permanent for rejection in rejected.values())
        accepted = tuple([address for address in ledger.addresses if address not in rejected])
        if not accepted:
            ledger.outbox.record_failure(reasons, now.monotonic_ns, is_permanent=is_permanent)
            if any(rejection.is_about_uplink for rejection in rejected.values()):
                self._uplink_error = reasons
                ledger.outbox.limit_backoff()  # the uplink has a backoff of its own
            return
        if rejected:
            lagging = Ledger(self.config, tuple(rejected), ledger.to_saved(now), now)
            lagging.is_on_duty = ledger.is_on_duty
            lagging.outbox.record_failure(reasons, now.monotonic_ns, is_permanent=is_permanent)
            self.ledgers.append(lagging)
            ledger.addresses = accepted
        ledger.outbox.record_delivery(now.monotonic_ns)
        self.count_delivery(now)
        for other in [
            candidate
            for candidate in self.ledgers
            if candidate is not ledger and candidate.can_merge_with(ledger)
        ]:
            ledger.addresses += other.addresses
            self.ledgers.remove(other)

    def count_delivery(self, now: Now) -> None:
        """Count a message that reached at least one address."""
        self.sent += 1
        self.last_sent_ns = now.wall_ns

    @property
    def fault(self) -> str:
        """The errors of the last delivery attempts; empty if they succeeded."""
        return "; ".join(
            dict.fromkeys([ledger.outbox.fault for ledger in self.ledgers if ledger.outbox.fault])
        )

    @property
    def failure_text(self) -> str:
        """The text of the alarm and the health warning; empty unless delivery fails repeatedly."""
        is_failing = any(ledger.outbox.failures >= FAILING_AFTER for ledger in self.ledgers)
        return f"cannot send alarm notifications to {self.name}: {self.fault}" if is_failing else ""

    @property
    def waiting(self) -> int:
        """The number of undelivered entries of the address that is furthest behind."""
        return max(len(ledger.outbox) for ledger in self.ledgers)

    def status(self, warning: str) -> RecipientStatus:
        """Return the recipient's status for the API and the console."""
        return RecipientStatus(
            name=self.name,
            by=self.config.channels[0],
            waiting=self.waiting,
            sent_total=self.sent,
            last_sent=None if self.last_sent_ns is None else rfc3339(self.last_sent_ns),
            fault=self.fault,
            warning=warning,
        )

    def component(self, now_ns: int) -> Component:
        """Return the facts for the health model. Entries that are not due yet do not count as pending."""
        outboxes, mqtt = [ledger.outbox for ledger in self.ledgers], self.config.mqtt
        state = ComponentState.OK
        message = self.failure_text
        # counts as a stall only if the uplink is ok
        is_blocked = bool(message) and self.fault == self._uplink_error
        if message and not is_blocked:
            state = (
                ComponentState.DOWN
                if all(outbox.failures for outbox in outboxes)
                else ComponentState.DEGRADED
            )
        pending = [
            len(outbox)
            for outbox in outboxes
            if outbox.failures or outbox.is_sending or outbox.is_due(now_ns)
        ]
        uplinks = () if mqtt is None else (component_id(ComponentKind.UPLINK, mqtt.uplink),)
        return Component(
            kind=ComponentKind.RECIPIENT,
            name=self.name,
            state=state,
            reason=self.fault,
            message=message,
            pending=max(pending, default=0),
            unit="alarms",
            progress=self.sent,
            stall_ns=STALL_NS if mqtt is None else MQTT_STALL_NS,
            is_blocked=is_blocked,
            # the process starts each send
            depends_on=(*uplinks, component_id(ComponentKind.SERVICE, PROCESS_NAME)),
        )
