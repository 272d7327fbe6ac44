"""Schedules an MQTT uplink's sending: alarms, retransmissions, values and previously rejected messages."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final

from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.outboxes.rejected import RejectedMessage
from gateway.pipeline.flow.uplink import Counters
from gateway.uplink.mqtt.broker import BrokerConnection
from gateway.uplink.mqtt.document_messages import DocumentMessage
from gateway.uplink.mqtt.flow import FlowControl
from gateway.uplink.mqtt.hangups import Hangups
from gateway.uplink.mqtt.message_sender import GATHER_NS, MessageSender
from gateway.uplink.mqtt.record_sender import RecordSender
from gateway.uplink.mqtt.retain_pacer import Token
from gateway.uplink.send_scheduler import SendScheduler

GATHERED_MIN: Final = 32  # messages in flight from which acknowledgements are read in batches
_ACKNOWLEDGEMENT_BYTES_MIN: Final = 4
_ALARMS_AT_ONCE: Final = 1000  # in one iteration of the event loop


class ValueSender:
    """Fills the broker's receive window, within the rate limit and the congestion window."""

    def __init__(
        self,
        connection: BrokerConnection,
        *,
        counters: Counters,
        records: RecordSender,
        messages: MessageSender,
        flow: FlowControl,
        hangups: Hangups,
        scheduler: SendScheduler,
        later: Callable[[int], None],
        caught_up: Callable[[], bool],
    ) -> None:
        """`later(at_ns)` schedules the next attempt to send. For `caught_up`, see `UplinkPorts`."""
        self.is_drained = False  # the outboxes were empty, and none has woken the uplink since
        self._endpoint: Final = connection.endpoint
        self._session: Final = connection.session
        self._counters: Final = counters
        self._feed: Final = records.feed
        self._records: Final = records
        self._messages: Final = messages
        self._flow: Final = flow
        self._hangups: Final = hangups
        self._store: Final = records.store
        self._scheduler: Final = scheduler
        self._later: Final = later
        self._caught_up: Final = caught_up
        self._stored: Final[Collection[RejectedMessage]] = (
            () if records.store is None else records.store.ready
        )
        self._is_stored_first = False  # previously rejected messages and new values alternate in going first
        self._is_catching_up = False
        self._sent_ns = 0  # when values were last sent

    @property
    def is_catching_up(self) -> bool:
        """Whether part of the backlog is still to be sent."""
        return self._is_catching_up

    def on_connected(self) -> None:
        """Start sending the backlog on a new connection."""
        self._is_catching_up, self.is_drained = True, False

    def send_due(self, now_ns: int) -> None:
        """Send the status, replies and other single messages, then alarms, retransmissions and values."""
        if (pacer := self._records.pacer) is not None:
            pacer.finish_records()
        # If messages from the last connection fill the window, only resending them frees slots for replies.
        may_send = self._messages.send_due(now_ns) or (self._session.waiting and not self._session.quota)
        if not may_send or self._messages.must_wait:
            return
        if not self.is_drained or self._session.waiting or self._stored:
            self._send_waiting(now_ns)
        due_ns = None if pacer is None else pacer.send_due(self._retain)
        if due_ns is not None and self.is_drained and not self._session.waiting:  # no earlier time is set
            self._later(due_ns)

    def _retain(self, topic: bytes, payload: bytes, token: Token) -> bool:
        """Repeat a value as a retained message, unless its rule is gone. Return False if it must wait."""
        if not self._records.is_retained(topic):
            token[0].waiting -= 1
            return True
        return not self._session.waiting and self._messages.publish_paced(
            topic, payload, qos=1, retain=True, token=token
        )

    def _send_waiting(self, now_ns: int) -> None:
        """Send alarms, retransmissions and values, as far as the limits allow."""
        messages, budget_bytes = self._flow.budget(now_ns)
        if messages > 0 and budget_bytes > 0 and self.is_urgent(self._session.next_waiting):
            messages, budget_bytes = self._resend_waiting(messages, budget_bytes, now_ns, is_all=False)
        if messages > 0 and budget_bytes > 0:
            messages, budget_bytes = self._send_alarms(messages, budget_bytes, now_ns)
        budget_bytes = min(
            budget_bytes, self._flow.congestion_window.write_buffer_bytes - self._endpoint.unsent_bytes
        )
        if messages > 0 and budget_bytes > 0 and self._session.waiting:
            messages, budget_bytes = self._resend_waiting(messages, budget_bytes, now_ns)
        if messages > 0 and budget_bytes > 0 and not self._session.waiting:
            if self._stored:
                self._send_values_and_stored(messages, budget_bytes, now_ns)
            else:
                self._send_values(messages, budget_bytes, now_ns)
        if wait_ns := self._flow.rate_limiter.wait_ns():
            self._later(now_ns + wait_ns)

    def _resend_waiting(
        self, messages: int, budget_bytes: int, now_ns: int, *, is_all: bool = True
    ) -> tuple[int, int]:
        """Resend messages from an earlier connection or that the broker dropped; only alarms unless `is_all`.

        Return how many messages and bytes may still be sent.
        """
        if self._hangups.is_one_at_a_time:
            messages = 0 if self._session.unacknowledged() else 1
        while self._session.waiting and messages > 0 and budget_bytes > 0:
            if not is_all and not self.is_urgent(self._session.next_waiting):
                break
            size_bytes = self._session.send_waiting(1)
            if not size_bytes:
                break
            messages -= 1
            budget_bytes -= size_bytes
            self._counters.published += 1
            self._flow.sent(1, size_bytes, now_ns)
        return messages, budget_bytes

    def _send_values_and_stored(self, messages: int, budget_bytes: int, now_ns: int) -> None:
        """Share the bandwidth between new values and previously rejected messages."""
        assert self._store is not None
        self._is_stored_first = not self._is_stored_first
        if not self._is_stored_first:
            self._send_values(messages, budget_bytes, now_ns)
        for _ in range(min(messages, max(1, self._flow.quota // 2))):
            if self._messages.must_wait or self._flow.quota <= 0 or min(self._flow.budget(now_ns)) <= 0:
                return
            message = self._store.take()
            if message is None:
                break
            if not self._messages.publish(message.topic, message.payload, qos=1, retain=False, token=message):
                self._store.rejected(message, None)
                return
            self._counters.published += 1
        messages, budget_bytes = self._flow.budget(now_ns)
        if self._is_stored_first and messages > 0 and budget_bytes > 0:
            self._send_values(messages, budget_bytes, now_ns)

    def _send_values(self, messages: int, budget_bytes: int, now_ns: int) -> None:
        """Send the rest of the current record and further records, as far as the windows allow."""
        quota = self._flow.quota
        if quota < self._session.in_flight and now_ns < self._sent_ns + GATHER_NS:
            self._later(self._sent_ns + GATHER_NS)
            self._endpoint.acknowledge_now()
            return  # wait for more acknowledgements, to avoid one TCP segment per message
        if self._hangups.is_one_at_a_time:
            quota = 0 if self._session.in_flight else 1
        messages = min(messages, quota)
        left, left_bytes = self._send_records(messages, budget_bytes, now_ns, self._has_record)
        if left < messages:
            if messages - left >= GATHERED_MIN and self._session.in_flight >= GATHERED_MIN:
                awaited = self._session.in_flight // 2  # the other half keeps the broker busy
                self._endpoint.expect(awaited * _ACKNOWLEDGEMENT_BYTES_MIN, GATHER_NS / 1e9)
            if left > 0 and left_bytes <= 0 and self._flow.congestion_window.available_bytes() > 0:
                self._scheduler.schedule()  # continue with the next part of the congestion window
            else:
                self._flow.congestion_window.bandwidth.set_blocked(is_so=not left)

    def _send_alarms(self, messages: int, budget_bytes: int, now_ns: int) -> tuple[int, int]:
        """Send alarms ahead of partly sent records and retransmissions. Return the remaining budget."""
        if self._hangups.is_one_at_a_time or (self._records.is_idle and not self._session.waiting):
            return messages, budget_bytes
        capacity = min(messages, self._session.quota, _ALARMS_AT_ONCE)
        left, left_bytes = self._send_records(capacity, budget_bytes, now_ns, self._has_alarm)
        if capacity - left == _ALARMS_AT_ONCE:
            self._scheduler.schedule()
            return 0, left_bytes
        return messages - capacity + left, left_bytes

    def _send_records(
        self, messages: int, budget_bytes: int, now_ns: int, has_next: Callable[[int, int], bool]
    ) -> tuple[int, int]:
        """Send records while `has_next` is true. Return how many messages and bytes may still be sent."""
        records, left, left_bytes, is_confirmed = self._records, messages, budget_bytes, True
        while left > 0 and left_bytes > 0 and has_next(left, left_bytes):
            if records.is_idle:  # the record no longer matches any rule
                continue
            if records.refused_topics and records.divert():
                continue
            count, size_bytes, is_part_confirmed = records.send(left, left_bytes)
            if not count:
                break
            left -= count
            left_bytes -= size_bytes
            is_confirmed &= is_part_confirmed
        if left < messages:
            self._sent_ns = now_ns
            self._counters.published += messages - left
            self._flow.sent(messages - left, budget_bytes - left_bytes, now_ns, is_confirmed=is_confirmed)
        return left, left_bytes

    def _has_record(self, messages: int, budget_bytes: int) -> bool:
        if self._records.refused_topics and self._store is not None and self._store.is_full:
            return False
        return not self._records.is_idle or self._dequeue_records(
            self._records.estimate_values(messages, budget_bytes)
        )

    def _has_alarm(self, _messages: int, _budget_bytes: int) -> bool:
        while not self._records.is_urgent:
            entry = self._feed.take_urgent()
            if entry is None:
                return False
            self._records.enqueue((entry,))
        return True

    def is_urgent(self, token: object) -> bool:
        """Return whether a token belongs to an alarm."""
        return isinstance(token, tuple) and self._feed.is_urgent(token[0])

    def _dequeue_records(self, values: int) -> bool:
        """Dequeue and encode records with about `values` values. Return False if there are none."""
        entries = self._feed.take_some(values)
        if not entries:
            if self._is_catching_up:
                self._is_catching_up = self._feed.is_behind or not self._caught_up()
            else:
                self.is_drained = True
            return False
        self._is_catching_up |= entries[-1].is_historical
        self._records.enqueue(entries)
        return True

    def requeue(self, tokens: list[object]) -> None:
        """Return messages that the session did not send to their sources."""
        entries: dict[int, DeliveryEntry] = {}
        for token in tokens:
            if isinstance(token, tuple):
                entries[id(token[0])] = token[0]
            elif isinstance(token, DocumentMessage):
                token.fail("the broker did not keep the session")
            elif isinstance(token, RejectedMessage) and self._store is not None:
                self._store.rejected(token, None)
        for entry in entries.values():
            self._counters.sent_again += 1
            self._records.discard(entry)
            entry.waiting = -1  # late acknowledgements of its other messages change nothing
            entry.outbox.requeue(entry)
