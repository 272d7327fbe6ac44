"""The subscriber against a scripted broker, in virtual time."""

from __future__ import annotations

import asyncio
import functools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core.errors import StorageFull
from gateway.kit.mqtt.read_pacer import ReadPacer
from gateway.kit.mqtt.subscriber import UNCOMMITTED_MAX, NotPublished, PublishUnconfirmed
from gateway.kit.mqtt.subscriptions import without_covered
from gateway.kit.mqtt.wire import packets
from gateway.kit.mqtt.wire.encode import encode
from gateway.kit.mqtt.wire.properties import Properties
from gateway.kit.mqtt.wire.terms import Version
from gateway.kit.mqtt.wire.topics import covers
from tests.kit.mqtt.subscriber_rig import Driver, ScriptedBroker, link_model, until
from tests.support.declared_limits import reaches
from tests.support.virtual_time import Outside, run


def virtual(test):
    @functools.wraps(test)
    def wrapper(*args, **kwargs):
        run(test(*args, **kwargs), outside=Outside.LOOPBACK)

    return wrapper


def numbers(count):
    return [b"%d" % number for number in range(count)]


@virtual
async def test_acknowledges_in_order_and_only_after_the_commit():
    async with ScriptedBroker() as broker, Driver(broker.port, commit_s=None) as driver:
        for payload in numbers(2):
            broker.publish(payload)
            await asyncio.sleep(0.1)
        driver.receipts[1].commit()
        await asyncio.sleep(1)
        assert (len(broker.in_flight), driver.sink.hurries) == (2, 2)
        driver.receipts[0].commit()
        await until(lambda: not broker.in_flight)
        (connect,) = broker.of_type(packets.Connect)
        assert (connect.client_id, connect.clean_start) == ("gateway-gw-link-sensors", False)


@pytest.mark.integration
@pytest.mark.parametrize(("window", "reads_max"), [(5, 1000), (20, 250), (500, 150)])
@virtual
async def test_busy_link_reads_messages_together_without_falling_behind(window, reads_max):
    async with ScriptedBroker(window=window) as broker, Driver(broker.port, commit_s=0.001) as driver:
        for payload in numbers(2000):
            broker.publish(payload)
            await asyncio.sleep(0.001)
            assert len(broker.queue) < 50
            if payload == b"999":  # by now, the size of the window is known
                reads_before = len(driver.receipts)
        await asyncio.sleep(0.05)
        assert driver.payloads == numbers(2000)
        assert len(driver.receipts) - reads_before <= reads_max
        assert not any(delivery.is_queued for delivery in driver.deliveries)


@pytest.mark.integration
@pytest.mark.parametrize("window", [100, 500])
@virtual
async def test_long_pauses_of_a_very_busy_link_leave_its_messages_live(window):
    async with ScriptedBroker(window=window) as broker, Driver(broker.port, commit_s=0.001) as driver:
        payloads = numbers(8000)  # for longer than `LAG_MAX_NS`
        for first in range(0, len(payloads), 4):
            broker.publish(*payloads[first : first + 4])
            await asyncio.sleep(0.002)
            assert first - len(driver.deliveries) < 250
        await until(lambda: len(driver.deliveries) == len(payloads))
        assert driver.payloads == payloads
        assert not any(delivery.is_queued for delivery in driver.deliveries)


@pytest.mark.parametrize(("per_s", "longest_ms"), [(100, 0), (300, 0), (500, 20), (1000, 20), (2000, 50)])
def test_only_busy_links_pause(per_s, longest_ms):
    pacer = ReadPacer(0)
    times_ns = range(0, 10**9, 10**9 // per_s)
    pauses_ns = [pacer.pause_ns(now_ns, count=1, size_bytes=9, unacknowledged=500) for now_ns in times_ns]
    assert max(pauses_ns) == longest_ms * 10**6


@pytest.mark.slow
@reaches("gateway.kit.mqtt.subscriber.UNCOMMITTED_MAX")
@virtual
async def test_stops_reading_while_the_disk_stalls_and_stays_connected():
    async with ScriptedBroker(window=5000) as broker, Driver(broker.port, commit_s=None) as driver:
        for payload in numbers(1500):
            broker.publish(payload)
            await asyncio.sleep(0.0001)
        await asyncio.sleep(300)
        assert len(driver.deliveries) == UNCOMMITTED_MAX
        assert len(broker.of_type(packets.Pingreq)) >= 4
        driver.commit_s = 0.002
        for receipt in driver.receipts:
            receipt.commit()
        await until(lambda: not broker.in_flight)
        assert (driver.payloads, driver.losses) == (numbers(1500), [])
        assert [driver.deliveries[index].is_queued for index in (0, -1)] == [False, True]


@virtual
async def test_one_large_read_does_not_exceed_the_limit_of_uncommitted_messages():
    async with ScriptedBroker(window=5000) as broker, Driver(broker.port, commit_s=None) as driver:
        broker.publish(*numbers(1500))
        await asyncio.sleep(0.1)
        assert len(driver.deliveries) == UNCOMMITTED_MAX
        driver.commit_s = 0.002
        for receipt in driver.receipts:
            receipt.commit()
        await until(lambda: not broker.in_flight)
        assert (driver.payloads, driver.report().warning) == (numbers(1500), "")


@virtual
async def test_waits_while_the_storage_is_full():
    async with ScriptedBroker() as broker, Driver(broker.port, keep_alive="5s") as driver:
        driver.sink.blocked = True
        broker.publish(*numbers(50))
        await asyncio.sleep(30)
        assert "the storage is full" in driver.report().warning
        driver.sink.blocked = False
        await until(lambda: len(driver.deliveries) == 50)
        assert all(delivery.is_queued for delivery in driver.deliveries)
        await asyncio.sleep(1)
        broker.publish(b"live")
        await until(lambda: len(driver.deliveries) == 51)
        assert (driver.deliveries[-1].is_queued, driver.losses, driver.report().warning) == (False, [], "")


@pytest.mark.slow
@pytest.mark.parametrize("window", [1, 20])
@pytest.mark.parametrize("commit_s", [0.002, 0.03])
@virtual
async def test_queue_is_flagged_until_it_has_drained_under_continuous_traffic(window, commit_s):
    async with ScriptedBroker(window=window, has_session=True, version=Version.V311) as broker:
        broker.publish(*[b"old"] * 100)
        async with Driver(broker.port, version="3.1.1", commit_s=commit_s) as driver:
            for _ in range(400):
                broker.publish(b"new")
                await asyncio.sleep(1.5 * commit_s if window == 1 else 0.01)
            await until(lambda: len(driver.deliveries) == 500)
    assert all(delivery.is_queued for delivery in driver.deliveries[:100])
    if (window, commit_s) != (1, 0.002):  # that run ends about when the first probe is allowed
        assert not any(delivery.is_queued for delivery in driver.deliveries[-30:])


@virtual
async def test_message_of_an_earlier_subscription_is_queued_however_late_it_comes():
    async with ScriptedBroker(has_session=True) as broker, Driver(broker.port) as driver:
        await asyncio.sleep(5)
        broker.publish(b"old", identifiers=(broker.identifiers[0] ^ 1 or 2,))
        broker.publish(b"new")
        await until(lambda: len(driver.deliveries) == 2)
        assert [delivery.is_queued for delivery in driver.deliveries] == [True, False]


@pytest.mark.integration
@virtual
async def test_steady_traffic_stays_live_and_an_overload_does_not():
    async with ScriptedBroker(window=10) as broker, Driver(broker.port, commit_s=0.05) as driver:
        for pause_s, count in ((0.01, 800), (0.002, 1500)):  # the window allows 200 a second
            assert not any(delivery.is_queued for delivery in driver.deliveries)
            for _ in range(count):
                broker.publish(b"%f" % asyncio.get_running_loop().time())
                await asyncio.sleep(pause_s)
        await until(lambda: not broker.queue)
    late = [one for one in driver.deliveries if one.monotonic_ns / 1e9 - float(one.payload) > 3]
    assert late
    assert all(delivery.is_queued for delivery in late)


@virtual
async def test_trickling_message_is_reported_and_not_live():
    async with ScriptedBroker() as broker, Driver(broker.port) as driver:
        for byte in encode(packets.Publish(topic="in/a", payload=b"1234"), Version.V5):
            await asyncio.sleep(4)
            reason = driver.report().reason
            broker.writer.write(bytes([byte]))
        await until(lambda: driver.deliveries)
        assert "takes more than 30 s to arrive" in reason
        assert driver.deliveries[0].is_queued
        await asyncio.sleep(1)
        broker.publish(b"live")
        await until(lambda: len(driver.deliveries) == 2)
        assert (driver.deliveries[1].is_queued, driver.report().is_up) == (False, True)


@reaches("gateway.kit.mqtt.link.RATE_MAX")
@virtual
async def test_rate_limit_delays_messages_without_dropping_any():
    async with ScriptedBroker() as broker, Driver(broker.port, max_rate=10) as driver:
        broker.publish(*numbers(60))
        await asyncio.sleep(2)
        assert 28 <= len(driver.deliveries) <= 30
        assert "raise max_rate" in driver.report().warning
        await until(lambda: len(driver.deliveries) == 60)
        assert driver.payloads == numbers(60)


@virtual
async def test_exception_in_the_driver_skips_only_its_message(caplog):
    async with ScriptedBroker() as broker, Driver(broker.port) as driver:
        broker.publish(b"1", b"crash", b"2")
        await until(lambda: not broker.in_flight)
        assert (driver.payloads, driver.losses) == ([b"1", b"2"], [])
        assert driver.unreadable == [("in/a", "internal error: KeyError: 'bug'")]
        assert driver.report().counters["unreadable messages"] == 1
    assert caplog.text.count("Traceback") == 1


@virtual
async def test_storage_error_leaves_the_message_at_the_broker():
    async with ScriptedBroker() as broker, Driver(broker.port) as driver:
        driver.error = StorageFull("no space")
        broker.publish(b"raise")
        await until(lambda: driver.deliveries)
        assert driver.losses == ["cannot store the messages: no space"]
        assert (driver.deliveries[0].is_duplicate, driver.deliveries[0].is_queued) == (True, True)


@virtual
async def test_stop_waits_for_the_commit_and_publishes_the_will():
    will = packets.Will(topic="state", payload=b"offline", qos=1, retain=True)
    async with ScriptedBroker() as broker, Driver(broker.port, commit_s=0.3, will=lambda: will) as driver:
        broker.publish(b"1")
        await until(lambda: driver.deliveries)
    assert [type(packet) for packet in broker.received[-3:]] == [
        packets.Acknowledgement,
        packets.Publish,
        packets.Disconnect,
    ]
    assert (list(broker.queue), driver.losses) == ([], [])


@virtual
async def test_command_is_never_repeated():
    async with ScriptedBroker() as broker, Driver(broker.port) as driver:
        publish = driver.subscriber.publish
        await publish("set", b"1")
        broker.puback_reason = 0x87
        with pytest.raises(NotPublished, match="not authorized"):
            await publish("set", b"2")
        broker.puback_reason = None
        with pytest.raises(PublishUnconfirmed, match="within 10s"):
            await publish("set", b"3")
        with pytest.raises(PublishUnconfirmed, match="closed by peer"):
            await publish(
                "set", b"4", on_sent=lambda: asyncio.get_running_loop().call_later(1, broker.writer.close)
            )
        with pytest.raises(NotPublished, match="not connected"):
            await publish("set", b"5")
        await until(lambda: driver.subscriber.is_subscribed)
        with pytest.raises(NotPublished, match="a wildcard"):
            await publish("set/#", b"6")
        await asyncio.sleep(1)
        assert [packet.payload for packet in broker.of_type(packets.Publish)] == [b"1", b"2", b"3", b"4"]


@pytest.mark.parametrize(
    ("keys", "warning"),
    [
        ({"grant": 0x87}, "the broker rejected the subscription to 'in/0' and 999 more: not authorized"),
        ({"grant": 0}, "the broker granted only QoS 0 for 'in/0' and 999 more"),
        ({"connack": Properties(session_expiry_interval=3600)}, "keeps the session for 1h instead of 7d"),
    ],
)
@virtual
async def test_reports_what_the_broker_does_not_grant(keys, warning, caplog):
    async with (
        ScriptedBroker(**keys) as broker,
        Driver(broker.port, [f"in/{n}" for n in range(1000)]) as driver,
    ):
        assert driver.report().is_up
        assert warning in driver.report().warning
    assert [record.msg for record in caplog.records].count("problem with the broker") == 1


@virtual
async def test_unusable_state_directory_is_reported_and_does_not_stop_the_link(tmp_path, caplog):
    (tmp_path / "mqtt-sessions").write_text("not a directory")
    async with ScriptedBroker() as broker, Driver(broker.port, state=tmp_path) as driver:
        assert driver.report().is_up
        assert "cannot save a state file" in caplog.text


LEVELS = st.lists(st.sampled_from(["a", "$b", "+", ""]), min_size=1, max_size=3)
FILTERS = st.just("#") | st.builds(
    lambda levels, end: "/".join(levels) + end, LEVELS, st.sampled_from(["", "/#"])
)


@given(st.lists(FILTERS, max_size=5, unique=True))
def test_only_covered_filters_are_omitted(filters):
    expected = [one for one in filters if not any(other != one and covers(other, one) for other in filters)]
    assert without_covered(filters) == expected


@pytest.mark.parametrize(
    ("keys", "key"),
    [
        ({"password_file": "p"}, "password_file"),
        ({"ca": "ca.pem"}, "ca"),
        ({"session_expiry": "1500ms"}, "session_expiry"),
    ],
)
def test_conflicting_keys_are_rejected(keys, key):
    assert [problem.path for problem in link_model(1883, **keys).problems()] == [(key,)]
