"""For how long a session reports that its connection may have held a message."""

from __future__ import annotations

import pytest

from gateway.kit.mqtt.wire.events import Message, NoResponse
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.mqtt.wire.stall import StallDetection
from gateway.kit.mqtt.wire.terms import Version

S = 10**9
CONNACK, PINGREQ, PINGRESP = b"\x20\2\0\0", b"\xc0\0", b"\xd0\0"
COMMAND = b"\x30\4\0\1c1"


class Connection:
    """A session that was connected at second 0."""

    def __init__(self, detection=StallDetection.ACTIVE):
        settings = Settings(client_id="gw", version=Version.V311, clean_start=True, silence_max_s=30)
        self.session = ClientSession(settings)
        self.session.detect_stalls(detection, 0)
        self.pings_s, self.dead_s, self._now_ns = [], None, 0
        self.connect(0)

    def connect(self, at_s):
        self.session.connect(at_s * S)
        self.session.to_send(at_s * S)
        self.session.receive(CONNACK, at_s * S)

    def run_until(self, end_s, *, is_sending=False):
        """Serve the deadlines. With `is_sending`, the peer's TCP is working through a large message."""
        while (due_ns := self.session.deadline_ns()) is not None and due_ns <= end_s * S:
            self._now_ns = now_ns = max(due_ns, self._now_ns)
            if is_sending:
                self.session.on_send_progress(now_ns)
            if any(isinstance(event, NoResponse) for event in self.session.on_deadline(now_ns)):
                self.dead_s = now_ns / S
            self.pings_s += [now_ns / S] * b"".join(self.session.to_send(now_ns)).count(PINGREQ)

    def freeze_until(self, end_s):
        self._now_ns = round(end_s * S)

    def receive(self, at_s, data):
        """Return for how many seconds each message may have been held."""
        self.run_until(at_s)
        return self.read(at_s, data)

    def read(self, at_s, data):
        self.freeze_until(at_s)
        return [e.held_ns / S for e in self.session.receive(data, self._now_ns) if isinstance(e, Message)]


@pytest.mark.parametrize("detection", StallDetection)
def test_extra_pings_do_not_change_when_the_broker_is_dead(detection):
    connection = Connection(detection)
    connection.run_until(200)
    assert connection.dead_s == 90
    first_s, step_s = {"off": (60, 60), "passive": (60, 3), "active": (3, 3)}[detection.value]
    assert connection.pings_s == list(range(first_s, 90, step_s))


def test_a_busy_connection_needs_no_ping():
    connection = Connection()
    assert [connection.receive(at_s, COMMAND) for at_s in range(2, 50, 2)] == [[0]] * 24
    assert connection.pings_s == []


def test_a_short_silence_is_no_stall():
    connection = Connection()
    assert connection.receive(5.5, COMMAND + PINGRESP) == [0]
    connection.run_until(8)
    assert connection.pings_s == [3]


def test_a_backlog_is_suspect_until_a_ping_after_a_pause_finds_no_message():
    connection = Connection()
    assert connection.receive(28, PINGRESP + COMMAND) == [28]
    assert connection.receive(29, PINGRESP * 8 + COMMAND) == [29]
    assert connection.pings_s[8:] == [27, 28.5]
    assert connection.receive(30, PINGRESP + COMMAND + PINGRESP + COMMAND) == [30, 30]
    assert connection.receive(31, PINGRESP + COMMAND) == [0]


def test_after_lost_packets_each_response_dates_the_messages_behind_it():
    assert Connection().receive(10, COMMAND + PINGRESP + COMMAND + PINGRESP + COMMAND) == [10, 7, 4]


def test_a_second_silence_keeps_the_start_of_the_first():
    connection = Connection()
    assert connection.receive(7, COMMAND) == [7]
    assert connection.receive(14, COMMAND) == [14]


@pytest.mark.parametrize("is_timer_first", [True, False])
def test_the_time_of_a_frozen_process_counts(is_timer_first):
    connection = Connection()
    connection.freeze_until(120)
    if is_timer_first:
        connection.run_until(120)
    assert (connection.read(120, COMMAND), connection.dead_s) == ([120], None)


def test_without_extra_pings_a_silence_counts_from_shortly_before_the_keep_alive():
    assert Connection(StallDetection.PASSIVE).receive(59, COMMAND) == [0]
    assert Connection(StallDetection.PASSIVE).receive(70, COMMAND) == [13]
    assert Connection(StallDetection.OFF).receive(70, COMMAND) == [0]


def test_the_silence_before_the_detection_was_enabled_does_not_count():
    connection = Connection(StallDetection.OFF)
    connection.session.detect_stalls(StallDetection.ACTIVE, 50 * S)
    assert connection.receive(51, COMMAND) == [0]
    assert connection.receive(63, COMMAND) == [12]


def test_a_ping_behind_a_large_message_is_not_due_while_that_moves():
    connection = Connection()
    connection.run_until(30, is_sending=True)
    assert connection.receive(31, COMMAND) == [0]


def test_progress_after_a_cut_does_not_hide_the_cut():
    connection = Connection()
    connection.run_until(20)
    connection.run_until(30, is_sending=True)
    assert connection.receive(31, COMMAND) == [31]


def test_a_new_connection_has_no_backlog():
    connection = Connection()
    connection.receive(28, COMMAND)
    connection.session.lost(28 * S)
    connection.connect(50)
    assert connection.receive(51, COMMAND) == [0]
