"""Devices with `format: gateway`: payloads, unchanged values and duplicates, without a broker."""

import asyncio
import gzip
import json
import re

import cbor2
import msgspec
import pytest

from drivers.mqtt import explain
from drivers.mqtt.device import Device
from drivers.mqtt.duplicates import REMEMBERED_MAX, Duplicates
from drivers.mqtt.routing import Router, has_values
from gateway.config.load import load
from gateway.core.batch import BatchCause, Recurrence
from gateway.core.history import HistoryPage
from gateway.core.point import Point, ValueType
from gateway.core.quality import describe
from gateway.core.samples import MEMORY_SEQ_MIN, Sample
from gateway.kit.messages.payloads import PAYLOAD_BYTES_MAX
from gateway.kit.mqtt.subscriber import Delivery
from gateway.pipeline.flow.streams.receipts import COMMITTED, joint_receipt
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.pipeline.plan.site_errors import errors_in
from tests.support.declared_limits import ROOT, reaches

TOPIC, STATUS = "plant/north/pump-07", "gateway/north/status"
T, S, MS = 1_700_000_000_123, 10**9, 10**6
TAGS = {"speed": {}, "mode": {"type": "int"}}


def write_site(folder, **keys):
    device = {"link": "in", "topic": TOPIC, "format": "gateway", "availability": STATUS, "tags": TAGS, **keys}
    links = {"in": {"driver": "mqtt", "url": "mqtt://127.0.0.1"}}
    config = {"version": 1, "gateway": {"name": "gw"}, "links": links, "devices": {"pump": device}}
    (folder / "gateway.yaml").write_text(json.dumps(config))
    return folder


def compile_link(folder, **keys):
    return compile_site(load(write_site(folder, **keys), kinds())).links["in"]


class Collector:
    def __init__(self, folder, **keys):
        self.parts, self.duplicates = compile_link(folder, **keys), Duplicates("in")
        self.device = Device(
            self.parts.devices["pump"], now_ns=0, timestamps="device", duplicates=self.duplicates
        )
        self.reader, self.unreadable, self.now_ns = self.device.gateway_input.reader, [], 0
        self.router = Router([self.device], on_unreadable=lambda _topic, why: self.unreadable.append(why))

    def receive(self, payload, topic=TOPIC, **flags):
        data = payload if isinstance(payload, bytes) else json.dumps(payload).encode()
        times = {"received_ns": T * MS + self.now_ns, "monotonic_ns": self.now_ns}
        batches = self.router.read(Delivery(topic, data, **times, **flags))
        self.duplicates.finish([COMMITTED])
        return self.rows(batches or ())

    def status(self, *, epoch=3, config="a", committed=50, delivered=50, **flags):
        positions = {"committed": [epoch, committed], "delivered": [epoch, delivered]}
        status = {
            "state": "online",
            "t": T + self.now_ns // MS,
            "epoch": epoch,
            "config": config,
            **positions,
        }
        return self.receive(status, STATUS, **flags)

    def wait(self, seconds):
        self.now_ns += seconds * S
        return self.rows(self.reader.expire(self.now_ns, received_ns=T * MS + self.now_ns))

    def rows(self, batches):
        self.batches = batches
        return [(p.tag, value, describe(quality), at) for b in batches for p, value, quality, at in b.rows()]


def scan(n=41, t=T, e=3, **values):
    return {"v": values or {"speed": 1.5, "mode": 1}, "t": t, "ts": "gateway", "e": e, "n": n}


GOOD = [("speed", 1.5, "good", T * MS), ("mode", 1, "good", T * MS)]
LOST = [("speed", None, "bad/comm-lost", None), ("mode", None, "bad/comm-lost", None)]
STALE = [("speed", None, "bad/stale", None), ("mode", None, "bad/stale", None)]
UNCERTAIN = [(tag, value, "uncertain/stale", at) for tag, value, _, at in GOOD]


@pytest.fixture
def collector(tmp_path):
    return Collector(tmp_path)


def test_default_payloads_of_the_manual(tmp_path):
    page = (ROOT / "docs/send/publishing.md").read_text()
    read = []
    for topic, payload in re.findall(rf'^({TOPIC}\S*) ({{"v".*)$', page, re.MULTILINE):
        collector = Collector(tmp_path)
        read += collector.receive(payload.encode(), topic)
        assert not collector.unreadable
    assert {row for row in read if row[0] == "speed"} == {
        ("speed", 1480.5, "good", T * MS),
        ("speed", 1480.5, "good", 1_699_999_999_500 * MS),
    }
    assert read.count(("mode", None, "bad/comm-lost", T * MS)) == 2
    assert collector.parts.filters == [TOPIC, f"{TOPIC}/+", STATUS]


@pytest.mark.parametrize(
    "payload",
    [
        msgspec.msgpack.encode(scan()),
        cbor2.dumps(scan()),
        gzip.compress(json.dumps(scan()).encode(), mtime=0),
        scan(t=T * MS),
        scan(t="2023-11-14T22:13:20.123Z"),
        {**scan(), "device": "pump-07", "m": {"speed": 2}},
    ],
    ids=["msgpack", "cbor", "gzip", "ns", "rfc3339", "more fields"],
)
def test_other_encodings(collector, payload):
    assert collector.receive(payload) == GOOD


def test_nested_names_and_structures(tmp_path):
    collector = Collector(tmp_path, tags={"n": {"at": "motor.speed"}, "set": {"type": "structure"}})
    nested = {**scan(motor={"speed": 2}), "q": {"motor.speed": "uncertain/blocked+invented-later"}}
    assert collector.receive(nested) == [("n", 2.0, "uncertain/blocked", T * MS)]
    structure = {**scan(n=42, a=1), "q": "good"}
    assert collector.receive(structure, f"{TOPIC}/set") == [("set", {"a": 1}, "good", T * MS)]


def test_time_of_an_unsynchronised_sender(collector):
    assert collector.receive({**scan(t=5000, mode=1), "ts": "gateway-unsynchronised"})[0][3] == 5 * S
    assert describe(collector.batches[0].time_quality) == "uncertain/clock-not-synchronised"


@pytest.mark.parametrize(
    "change", [{"v": {"speed": "x", "mode": 1}}, {"q": {"speed": "fine"}}, {"t": {"mode": T}}]
)
def test_a_wrong_field_affects_only_its_tag(collector, change):
    speed, mode = collector.receive({**scan(), **change})
    assert (speed[1:3], mode) == ((None, "bad/invalid"), GOOD[1])
    assert collector.device.reason.startswith("speed: found")


@pytest.mark.parametrize(
    ("payload", "reason"),
    [
        ({"speed": 1}, "expected the default `fields`"),
        ({**scan(), "v": 1, "q": "good"}, "leave the tag's name out"),
        ({**scan(), "v": 1}, "expected a quality"),
        (b"\x1f\x8bnot gzip", "expected gzip"),
        (gzip.compress(b" " * (2 * PAYLOAD_BYTES_MAX), 1), "does not end within"),
    ],
    ids=range(5),
)
def test_unreadable_messages(collector, payload, reason):
    assert collector.receive(payload) == []
    assert reason in collector.unreadable[0]
    assert reason in collector.device.reason
    assert collector.receive(scan()) == GOOD


def test_historical_values_become_current_only_if_nothing_is_newer(collector):
    collector.receive(scan(n=50, t=T + 9, speed=9.0))
    assert collector.receive({**scan(), "historical": True}) == GOOD
    assert (collector.batches[0].cause, collector.batches[0].is_late) == (BatchCause.HISTORY, True)
    assert collector.wait(1) == []
    assert collector.wait(1) == [GOOD[1]]
    assert collector.reader.current("speed") == (9.0, 0)


def test_status_keeps_unchanged_values_fresh(collector):
    collector.receive(scan())
    for _ in range(3):
        assert collector.wait(3000) == collector.status() == []
    assert collector.wait(3600) == STALE


@pytest.mark.parametrize(
    ("keys", "status"),
    [
        ({"stale_after": "1h"}, {}),
        ({}, {"epoch": 4}),
        ({}, {"config": "b"}),
        ({}, {"is_retained": True}),
        ({}, {"delivered": 49}),
    ],
)
def test_status_that_confirms_nothing(tmp_path, keys, status):
    collector = Collector(tmp_path, **keys)
    collector.status()
    collector.receive(scan())
    collector.wait(3000)
    collector.status(**status)
    assert collector.wait(600) == STALE


def test_unchanged_values_return_after_the_backlog(collector):
    collector.receive(scan())
    assert collector.receive({"state": "offline"}, STATUS) == LOST
    assert collector.status(committed=60, delivered=41) == []
    collector.receive(scan(n=60, t=T + 1, speed=2.0))
    assert collector.status(committed=70, delivered=69) == [GOOD[1]]


def test_values_are_uncertain_after_the_broker_was_lost(collector):
    collector.receive(scan())
    collector.reader.doubt()
    assert collector.rows(collector.device.lose(0, 0)) == LOST
    assert collector.status() == UNCERTAIN


def test_an_ambiguous_value_is_not_restored(collector):
    collector.receive(scan())
    collector.receive(scan(n=42, t=T - 60_000, speed=7.0))  # an older event, or a clock that was set back
    collector.receive({"state": "offline"}, STATUS)
    assert collector.status() == [GOOD[1]]


@pytest.mark.parametrize(("epoch", "number"), [(3, 5), (2, 1 << 45)], ids=["same run", "earlier run"])
def test_a_late_backlog_of_a_sender_in_memory_does_not_prevent_a_restore(collector, epoch, number):
    collector.status(committed=0, delivered=0)
    collector.receive(scan(n=MEMORY_SEQ_MIN + 9))
    collector.receive(scan(n=MEMORY_SEQ_MIN + number, e=epoch, t=T - 5000, speed=7.0))
    collector.receive({"state": "offline"}, STATUS)
    assert collector.status(committed=0, delivered=MEMORY_SEQ_MIN + 9) == GOOD


@pytest.mark.parametrize("epoch", [2, 3])
def test_a_sender_in_memory_stays_current_after_a_reboot_with_lower_numbers_and_times(collector, epoch):
    collector.receive(scan(n=MEMORY_SEQ_MIN + (1 << 45)))
    collector.status(epoch=epoch, committed=0, delivered=0)
    for number in (1, 2):
        collector.receive(scan(n=MEMORY_SEQ_MIN + number, e=epoch, t=T - 5000 + number, speed=number))
        assert collector.reader.current("speed")[0] == number


def test_retained_message_is_uncertain_and_does_not_hide_its_original(collector):
    assert collector.receive(scan(), is_retained=True) == UNCERTAIN
    assert collector.status() == []
    assert collector.receive(scan(), is_queued=True) == GOOD
    assert collector.receive(scan(), is_retained=True) == []


def test_old_queued_message_does_not_stay_fresh(collector):
    collector.receive(scan(t=T - 7_200_000), is_queued=True)
    assert collector.wait(2) == STALE


def test_only_the_same_message_is_a_duplicate(collector):
    collector.receive(scan())
    assert collector.receive(scan()) == collector.receive({**scan(), "historical": True}) == []
    for other in (scan(e=4), scan(n=42), {**scan(), "p": 1}, scan(t=T + 1), scan(speed=2.5)):
        assert collector.receive(other)
    assert collector.receive({**scan(), "q": {"speed": "uncertain/stale"}})
    assert collector.duplicates.count == 2


def test_missing_values_are_passed_on_and_counted_once(collector):
    message = {**scan(), "m": {"mode": 3, "unread": 9}}
    collector.receive(message, is_retained=True)
    assert collector.batches[0].missing == 0
    collector.receive(message)
    assert collector.batches[0].missing == (0, 3)
    assert collector.receive(message) == []
    collector.receive({**scan(n=42), "v": 2.5, "q": "good", "m": 4, "historical": True}, f"{TOPIC}/speed")
    assert collector.batches[0].missing == 4
    assert collector.wait(2)  # the value becomes current
    assert collector.batches[0].missing == 0
    assert collector.reader.values_missing == 7


@pytest.mark.parametrize("count", [-1, "3", 1.5, True, 2**63])
def test_a_wrong_count_of_missing_values_is_shown_and_keeps_the_values(collector, count):
    assert collector.receive({**scan(), "m": {"speed": count, "mode": 2}}) == GOOD
    assert collector.batches[0].missing == (0, 2)
    assert re.fullmatch(r"speed: found .* in `m`, expected the number of .*", collector.device.reason)


def test_explain_shows_the_senders_quality(collector):
    collector.receive({**scan(mode=None), "q": {"mode": "bad/comm-lost"}})
    assert collector.device.last_payload("speed") is None
    read = explain.read_steps(collector.parts, "pump", "mode", collector.device.last_payload("mode"))
    assert (read.value, describe(read.quality)) == (None, "bad/comm-lost")


def test_messages_that_discover_a_device(tmp_path):
    pattern = compile_link(tmp_path, topic="p/+").patterns["pump"]
    single = json.dumps({**scan(), "v": 1, "q": "good"}).encode()
    assert has_values(pattern, "p/+", Delivery("p/a", json.dumps(scan()).encode()))
    assert has_values(pattern, "p/+/+", Delivery("p/a/mode", single))
    assert not has_values(pattern, "p/+/+", Delivery("p/a/other", single))
    assert not has_values(pattern, "p/+", Delivery("p/a", json.dumps(scan(other=1)).encode()))


@pytest.mark.parametrize(
    "keys",
    [{"time": "t"}, {"topic": "p/#"}, {"tags": {"a": {"deadband": 1}}}, {"tags": {"a": {"format": "cbor"}}}],
)
def test_keys_that_do_not_apply(tmp_path, keys):
    (error,) = errors_in(write_site(tmp_path, **keys))
    assert "with format: gateway" in error


class Uncommitted:
    def __init__(self):
        self.callbacks = []

    def is_committed(self):
        return False

    def on_commit(self, callback):
        self.callbacks.append(callback)


def accept(duplicates, number, device="pump", has_alarms=False):
    return duplicates.accept(device, b"%08d" % number, T * MS, has_alarms=has_alarms)


def test_a_duplicate_waits_for_its_original_and_a_failed_group_is_forgotten():
    duplicates, receipt = Duplicates("in"), Uncommitted()
    accept(duplicates, 1)
    duplicates.begin()
    assert accept(duplicates, 1) is not None
    duplicates.finish([receipt])
    assert accept(duplicates, 1) is None
    assert duplicates.finish([]) == [receipt]


@reaches("drivers.mqtt.duplicates.REMEMBERED_MAX")
def test_each_device_remembers_its_last_messages():
    duplicates = Duplicates("in")
    accept(duplicates, 0, "quiet")
    for number in range(REMEMBERED_MAX + 1):
        accept(duplicates, number)
    duplicates.finish([])
    assert [accept(duplicates, 0, "quiet"), accept(duplicates, 1)] == [None, None]
    assert accept(duplicates, 0) is not None


class History:
    def __init__(self, times):
        self.times = times

    def query(self, _query, *, done, failed):
        point = Point(device="pump", tag="speed", type=ValueType.FLOAT)
        keys = {"key": (1, 1, 0), "point": point, "time_ns": 1, "is_device_time": True, "monotonic_ns": 0}
        done(
            HistoryPage(
                rows=[
                    Sample(**keys, received_ns=at, value=1, quality=0, time_quality=0) for at in self.times
                ],
                after="",
            )
        )
        return lambda: None


async def run_briefly(duplicates):
    task = asyncio.create_task(duplicates.run())
    await asyncio.sleep(0)
    task.cancel()
    await asyncio.wait([task])


def test_after_a_crash_only_messages_that_are_certainly_stored_are_duplicates(tmp_path):
    async def restart():
        before, after = Duplicates("in"), Duplicates("in")
        before.set_state_dir(tmp_path)
        accept(before, 0)
        before.finish([COMMITTED])
        times = [accept(before, number, has_alarms=number == 2) for number in range(1, 6)]
        before.finish([Uncommitted()])
        await run_briefly(before)
        with (tmp_path / "mqtt-sessions/in.seen").open("ab") as file:
            file.write(bytes(47))  # a power cut can leave zeros and part of a record
        after.set_state_dir(tmp_path)
        after.history = History(times[:4])
        await after.load()
        return [number for number in range(6) if accept(after, number) is None]

    assert asyncio.run(restart()) == [0, 1, 3]


@pytest.mark.parametrize("can_write", [True, False])
def test_a_message_is_acknowledged_after_the_attempt_to_record_its_id(tmp_path, can_write):
    if not can_write:
        (tmp_path / "mqtt-sessions").touch()

    async def receive():
        duplicates = Duplicates("in")
        duplicates.set_state_dir(tmp_path)
        accept(duplicates, 0)
        receipt = joint_receipt(duplicates.finish([COMMITTED]))
        assert not receipt.is_committed()
        await run_briefly(duplicates)
        assert receipt.is_committed()
        accept(duplicates, 1)  # a broken file does not slow the link down
        assert joint_receipt(duplicates.finish([COMMITTED])).is_committed() is not can_write

    asyncio.run(receive())


def test_damage_to_any_byte_of_the_ids_is_reported_and_marks_older_messages(tmp_path):
    path, collector = tmp_path / "mqtt-sessions/in.seen", Collector(tmp_path)

    async def warning(data, duplicates):
        path.write_bytes(data)
        duplicates.set_state_dir(tmp_path)
        await duplicates.load()
        return duplicates.warning

    async def main():
        before = Duplicates("in")
        before.set_state_dir(tmp_path)
        for number in range(2):
            accept(before, number)
            before.finish([COMMITTED])
            await run_briefly(before)
        data = path.read_bytes()
        assert not await warning(data, Duplicates("in"))
        assert not await warning(data[:60], Duplicates("in"))  # as 0.6.0 writes it
        for at in (*range(60), *range(80, len(data))):  # only the last checksum is needed
            assert await warning(data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :], Duplicates("in")), at
        assert await warning(bytes(len(data)), collector.duplicates)

    asyncio.run(main())
    collector.receive(scan())
    assert (collector.batches[0].is_redelivered, collector.batches[0].recurrence) == (True, Recurrence.PAST)


def test_a_file_that_cannot_be_read_is_reported(tmp_path):
    (tmp_path / "mqtt-sessions/in.seen").mkdir(parents=True)
    duplicates = Duplicates("in")
    duplicates.set_state_dir(tmp_path)
    asyncio.run(duplicates.load())
    assert "in.seen: cannot be read" in duplicates.warning


def test_repeated_retained_message_is_marked_so_that_it_keeps_its_time(collector):
    collector.receive(scan())
    assert not collector.batches[0].is_retained
    collector.reader.lose(received_ns=T * MS + S, monotonic_ns=S)
    assert collector.receive(scan(), is_retained=True) == UNCERTAIN
    assert collector.batches[0].is_retained
