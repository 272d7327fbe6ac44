"""COV subscriptions: renewal, restarts, and polling where they do not work."""

from asyncio import sleep

import pytest

from drivers.bacnet.subscribed_values import WAITING_MAX
from drivers.bacnet.wire.apdu import Pdu
from drivers.bacnet.wire.names import Property, Service
from drivers.bacnet.wire.values import Enumerated
from tests.drivers.bacnet.bacnet_site import FaultyDevice, in_virtual_time
from tests.support.declared_limits import reaches


async def subscribed(site, *, hidden=(), **options):
    device = FaultyDevice(1001, **options)
    device.hidden = set(hidden)
    sensor, fan = device.add("analog-input:1", 1.0), device.add("binary-input:1", Enumerated(0))
    await site.serve(device, {"t": {"at": "AI:1", "cov": True}, "fan": {"at": "BI:1", "cov": True}})
    return device, sensor, fan


async def is_notified(site, sensor):
    sensor.set(sensor.value + 1)
    await sleep(0.001)
    return site["t"] == sensor.value


@in_virtual_time
async def test_changes_arrive_at_once_and_subscriptions_are_renewed(site):
    device, sensor, _ = await subscribed(site)
    await sleep(400)
    assert await is_notified(site, sensor)
    assert device.requests[Service.SUBSCRIBE_COV] == 2 * 3
    assert device.requests[Service.READ_PROPERTY_MULTIPLE] <= 15
    assert (site.report.warning, site.report.counters["COV subscriptions"]) == ("", 2)
    sensor.set_status(flags="0100", reliability=1)
    await sleep(0.001)
    assert site["t"] == (None, "bad/device-failure")


@in_virtual_time
async def test_a_restart_is_detected_by_its_time(site):
    device, sensor, _ = await subscribed(site)
    device.restart()
    sensor.set(7.0)
    await sleep(5)
    assert site["t"] == 7.0
    assert await is_notified(site, sensor)


@in_virtual_time
async def test_a_restart_is_detected_by_i_am_but_not_at_every_i_am(site):
    device, sensor, _ = await subscribed(site, hidden=[Property.TIME_OF_DEVICE_RESTART])
    await sleep(60)
    device.restart(announces=True)
    await sleep(0.1)
    assert await is_notified(site, sensor)
    for _ in range(10):
        device.announce(None)
        await sleep(1)
    assert device.requests[Service.SUBSCRIBE_COV] == 4


@in_virtual_time
async def test_a_restart_without_any_sign_is_detected_by_a_missed_change(site):
    device, sensor, fan = await subscribed(site, hidden=[Property.TIME_OF_DEVICE_RESTART])
    device.restart()
    fan.set(Enumerated(1))
    await sleep(30)
    assert site["fan"] is True
    assert await is_notified(site, sensor)


@in_virtual_time
async def test_a_missed_analog_change_is_detected_at_the_next_check(site):
    device, sensor, _ = await subscribed(site, hidden=[Property.TIME_OF_DEVICE_RESTART])
    for _ in range(10):
        assert await is_notified(site, sensor)
    device.restart()
    device._invoke_id = 0
    sensor.set(100.0)
    await sleep(5)
    assert site["t"] == 100.0
    assert await is_notified(site, sensor)


@in_virtual_time
async def test_drift_renews_the_subscriptions_only_when_it_adds_up_to_the_increment(site):
    device, sensor, _ = await subscribed(site)
    sensor.properties[Property.COV_INCREMENT] = 1.0
    sensor.on_change = lambda _: None
    for value, requests in [(1.5, 2), (1.75, 2), (2.25, 4)]:
        sensor.set(value)
        await sleep(30)
        assert (site["t"], device.requests[Service.SUBSCRIBE_COV]) == (value, requests)


@in_virtual_time
async def test_missed_changes_renew_the_subscriptions_at_most_every_30_seconds(site):
    device, sensor, _ = await subscribed(site, hidden=[Property.TIME_OF_DEVICE_RESTART])
    sensor.on_change = lambda _: None
    for _ in range(55):
        sensor.set(sensor.value + 1)
        await sleep(1)
    assert device.requests[Service.SUBSCRIBE_COV] == 2 * 3


@in_virtual_time
async def test_a_renewal_does_not_publish_an_unchanged_value(site):
    device, _, fan = await subscribed(site)
    fan.set(Enumerated(1))
    await sleep(400)
    assert device.requests[Service.SUBSCRIBE_COV] == 2 * 3
    assert site.sink.for_tag("fan") == [(False, "good"), (True, "good")]


@in_virtual_time
async def test_a_device_without_cov_is_polled(site):
    device, sensor, _ = await subscribed(site, has_cov=False)
    sensor.set(7.0)
    await sleep(1)
    assert site["t"] == 7.0
    assert "2 of 2 objects are polled" in site.report.warning
    assert device.requests[Service.SUBSCRIBE_COV] == 1
    device.has_cov = True
    await sleep(61)
    assert await is_notified(site, sensor)
    assert site.report.warning == ""


@in_virtual_time
async def test_objects_beyond_the_subscription_table_are_polled(site):
    device = FaultyDevice(1001)
    device.subscriptions_max = 1
    sensor, other = device.add("analog-input:1", 1.0), device.add("analog-input:2", 2.0)
    device.add("analog-input:3", 3.0)
    tags = {"t": {"at": "AI:1", "cov": True}, "other": {"at": "AI:2", "cov": True}, "polled": {"at": "AI:3"}}
    await site.serve(device, tags)
    assert await is_notified(site, sensor)
    other.set(9.0)
    await sleep(1)
    assert (site["other"], site["polled"]) == (9.0, 3.0)
    assert "analog-input:2: the device responded with no-space-to-add-list-element" in site.report.warning


@in_virtual_time
async def test_a_device_that_accepts_subscriptions_but_never_notifies_is_polled(site):
    device = FaultyDevice(1001)
    device._send_notification = lambda *_: None
    sensor = device.add("analog-input:1", 1.0)
    await site.serve(device, {"t": {"at": "AI:1", "cov": True}})
    sensor.set(7.0)
    await sleep(1)
    assert site["t"] == 7.0
    assert "has sent no notification" in site.report.warning


@in_virtual_time
async def test_a_shorter_lifetime_is_renewed_in_time(site):
    device = FaultyDevice(1001)
    device.lifetime_s_max = 20
    sensor = device.add("analog-input:1", 1.0)
    await site.serve(device, {"t": {"at": "AI:1", "cov": True}})
    for _ in range(10):
        await sleep(7)
        assert await is_notified(site, sensor)
    assert "20 s instead of 300 s" in site.report.warning


@in_virtual_time
async def test_a_notification_is_acknowledged_only_once_it_is_on_disk(site):
    device, sensor, _ = await subscribed(site)
    send, receive, sent, received = device.send, device.receive, [], []
    device.send = lambda *message: (sent.append(message), send(*message))
    device.receive = lambda apdu, peer: (received.append(apdu.type), receive(apdu, peer))

    async def acknowledgements():
        await sleep(0.3)
        return received.count(Pdu.SIMPLE_ACK)

    site.sink.commits, site.sink.blocked = False, True
    sensor.set(2.0)
    assert await acknowledgements() == 0
    site.sink.blocked = False
    assert (await acknowledgements(), site["t"]) == (0, 2.0)
    send(*sent[0])  # the device's retry
    assert await acknowledgements() == 0
    site.sink.commit()
    assert await acknowledgements() == 1
    assert [value for value, _ in site.sink.for_tag("t")].count(2.0) == 1


@in_virtual_time
async def test_changes_wait_while_the_storage_is_blocked(site):
    _, sensor, _ = await subscribed(site)
    site.sink.history.clear()
    site.sink.blocked = True
    for value in (2.0, 3.0, 2.0):
        sensor.set(value)
        await sleep(1)
    site.sink.blocked = False
    await sleep(0.5)
    assert [value for value, _ in site.sink.for_tag("t")] == [2.0, 3.0, 2.0]


@pytest.mark.integration
@reaches("drivers.bacnet.subscribed_values.WAITING_MAX")
@in_virtual_time
async def test_discarded_notifications_are_counted_and_read_again(site):
    _, sensor, fan = await subscribed(site)
    site.sink.blocked = True
    fan.set(Enumerated(1))
    for number in range(WAITING_MAX):
        sensor.set(number + 2.0)
        if number % 50 == 0:
            await sleep(0.001)
    await sleep(1)
    assert site.driver._subscriptions["ahu"].values.discarded == 1
    assert "notifications were dropped" in site.driver.report(0).losses[0]
    site.sink.blocked = False
    await sleep(1)
    assert (site["t"], site["fan"]) == (WAITING_MAX + 1.0, True)


@in_virtual_time
async def test_a_silent_device_is_lost_within_14_seconds(site):
    device, _, _ = await subscribed(site)
    device.is_silent = True
    await sleep(14)
    assert site["t"] == site["fan"] == (None, "bad/comm-lost")


@in_virtual_time
async def test_a_repeated_or_late_notification_does_not_overwrite_a_newer_value(site):
    device, sensor, _ = await subscribed(site)
    send = device.send
    for is_lost, gap_s in [(False, 0), (False, 2), (True, 0), (True, 2)]:
        held = []
        device.send = lambda *message, held=held: held.append(message)
        sensor.set(sensor.value + 1)
        device.send = send
        if not is_lost:
            send(*held[0])
        await sleep(gap_s)
        assert await is_notified(site, sensor)
        site.sink.history.clear()
        send(*held[0])
        await sleep(3)
        assert set(site.sink.for_tag("t")) <= {(sensor.value, "good")}
    assert site.report.counters["outdated notifications"] == 4
    for _ in range(300):  # the invoke ID wraps
        assert await is_notified(site, sensor)
