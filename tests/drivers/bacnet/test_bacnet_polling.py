"""Finding and polling devices, including small, faulty and replaced ones."""

import math
from asyncio import sleep

import pytest

from drivers.bacnet import explain
from drivers.bacnet.wire.apdu import Apdu, Pdu
from drivers.bacnet.wire.names import Property, Service
from drivers.bacnet.wire.services import PropertyError
from drivers.bacnet.wire.values import Double, Enumerated, Signed
from gateway.features.demo.ports import free_port
from tests.drivers.bacnet.bacnet_site import FaultyDevice, in_virtual_time, where

pytestmark = pytest.mark.slow

ONE = {"t": {"at": "AI:1"}}


def device_with(count, instance=1001, offset=0.0, **options):
    device = FaultyDevice(instance, **options)
    for number in range(1, count + 1):
        device.add(f"analog-input:{number}", number + offset)
    return device


def tags_for(count):
    return {f"t{number}": {"at": f"AI:{number}"} for number in range(1, count + 1)}


def has_all(site, count, but=None):
    return all(site[f"t{number}"] == number for number in range(1, count + 1) if number != but)


async def requests_per_scan(device):
    before = device.requests.total()
    await sleep(1)
    return device.requests.total() - before


@in_virtual_time
async def test_every_datatype_is_read_exactly(site):
    objects = {
        "analog-input:1": (21.3, 21.3),
        "binary-value:1": (Enumerated(1), True),
        "multi-state-value:1": (3, 3),
        "integer-value:1": (Signed(-5), -5),
        "large-analog-value:1": (Double(0.1 + 0.2), 0.1 + 0.2),
        "characterstring-value:1": ("Küche", "Küche"),
    }
    device = FaultyDevice(1001)
    for at, (value, _) in objects.items():
        device.add(at, value, name="Supply")
    tags = {at.split(":")[0]: {"at": at} for at in objects} | {"name": {"at": "AI:1/object-name"}}
    await site.serve(device, tags)
    for at, (_, expected) in objects.items():
        assert (actual := site[at.split(":")[0]]) == expected
        assert type(actual) is type(expected)
    assert site["name"] == "Supply"
    assert next(iter(site.report.devices)).identity["product"] == "Simulator"
    assert explain.held(site.parts, site.driver, "ahu", "analog-input").hex() == "4441aa6666820400"


@in_virtual_time
async def test_status_flags_and_reliability_become_quality(site):
    device = FaultyDevice(1001)
    sensor = device.add("analog-input:1", 5.0)
    await site.serve(device, ONE)
    for flags, reliability, expected, reason in [
        ("1000", 0, 5.0, ""),
        ("0010", 0, (5.0, "uncertain/substituted"), "overridden"),
        ("0001", 0, (5.0, "uncertain/blocked"), "out of service"),
        (
            "0100",
            4,
            (None, "bad/device-failure"),
            "tag t (analog-input:1 present-value): the object reports a fault: open-loop",
        ),
        ("0100", 2, (None, "bad/out-of-range"), "over-range"),
        ("0000", 0, 5.0, ""),
    ]:
        sensor.set_status(flags=flags, reliability=reliability)
        await sleep(1)
        assert site["t"] == expected
        assert reason in site.reason
    sensor.set(math.nan)
    await sleep(1)
    assert site["t"] == (None, "bad/invalid")
    sensor.set(Signed(4))
    await sleep(1)
    assert site["t"] == (None, "bad/config-fault")
    assert "set type: integer" in site.reason


@in_virtual_time
async def test_requests_are_sized_to_the_device(site):
    device = device_with(100, max_apdu=480, can_segment=False)
    await site.serve(device, tags_for(100))
    assert has_all(site, 100)
    assert await requests_per_scan(device) == 5
    assert device.requests[Service.READ_PROPERTY] == 4  # only the identification: nothing was aborted


@in_virtual_time
async def test_a_device_without_read_multiple_is_read_by_property(site):
    device = device_with(3, has_read_multiple=False, max_apdu=50)
    await site.serve(device, tags_for(4))
    assert has_all(site, 3)
    assert site["t4"] == (None, "bad/no-such-address")
    assert device.requests[Service.READ_PROPERTY_MULTIPLE] == 1


@in_virtual_time
async def test_a_small_device_behind_a_router_aborts_large_requests(site):
    device = device_with(40, network=5, mac=b"\x0c")
    device.properties_max = 25
    network = site.network(device)
    site.start(
        {"ahu": {"instance": 1001, "address": where(network), "network": 5, "mac": 12, "tags": tags_for(40)}}
    )
    await sleep(2.5)
    assert has_all(site, 40)
    assert await requests_per_scan(device) == 4


@in_virtual_time
async def test_a_device_drops_large_requests_without_a_response(site):
    device = device_with(40)
    device.request_bytes_max = 150
    await site.serve(device, tags_for(40))
    await sleep(15)
    assert has_all(site, 40)
    assert await requests_per_scan(device) == 4
    assert {quality for _, _, quality in site.sink.history} == {"good"}


@in_virtual_time
async def test_a_missing_object_that_fails_whole_requests_is_isolated_until_it_exists(site):
    device = device_with(20)
    device.fails_whole_request = True
    device.remove("analog-input:7")
    await site.serve(device, tags_for(20))
    assert has_all(site, 20, but=7)
    assert site["t7"] == (None, "bad/no-such-address")
    assert await requests_per_scan(device) == 1
    device.add("analog-input:7", 7.0)
    await sleep(11)
    assert has_all(site, 20)
    assert await requests_per_scan(device) == 1


@in_virtual_time
async def test_objects_without_status_flags_are_good(site):
    device = device_with(3)
    device.hidden, device.fails_whole_request = {Property.STATUS_FLAGS, Property.SYSTEM_STATUS}, True
    await site.serve(device, tags_for(3))
    device.objects[next(key for key in device.objects if key.instance == 1)].set(9.0)
    await sleep(1)
    assert (site["t1"], site["t2"]) == (9.0, 2.0)


@in_virtual_time
async def test_another_device_at_the_address_is_never_read(site):
    network = site.network(device_with(1))
    site.start({"ahu": {"instance": 1001, "address": where(network), "tags": ONE}})
    await sleep(2.5)
    assert site["t"] == 1.0
    network.devices.clear()  # between two scans, so that no request times out
    network.add(device_with(1, instance=2002, offset=50.0))
    await sleep(3)
    assert site["t"] == (None, "bad/comm-lost")
    assert (51.0, "good") not in site.sink.for_tag("t")
    assert f"found device:2002 at {where(network)}, expected device:1001" in site.reason
    assert not site.report.is_up


@in_virtual_time
async def test_a_device_that_moves_is_found_again(site):
    await site.serve(device_with(1, network=5, mac=b"\1"), ONE)
    site.net.devices.clear()
    site.net.add(device_with(1, offset=1.0, network=6, mac=b"\2"))
    await sleep(15)
    assert site["t"] == 2.0
    assert "has moved from" in site.report.warning


@in_virtual_time
async def test_a_duplicate_instance_is_reported_and_not_read(site):
    await site.serve(device_with(1), ONE)
    site.net.add(twin := device_with(1, offset=50.0, network=6, mac=b"\2"))
    twin.announce(None)
    await sleep(3)
    assert site["t"] == 1.0
    assert "network 6, MAC 2" in site.report.warning


@in_virtual_time
async def test_a_known_duplicate_does_not_replace_an_offline_device(site):
    await site.serve(device := device_with(1), ONE | {"sp": {"at": "AV:1", "write": {}}})
    site.net.add(twin := device_with(1, offset=50.0, network=6, mac=b"\2"))
    twin.announce(None)
    await sleep(1)
    device.is_silent = True
    await sleep(700)
    assert site["t"] == (None, "bad/comm-lost")
    assert "is claimed by" in site.reason
    assert (await site.write("sp", 5.0)).startswith("rejected")
    assert not twin.requests
    device.is_silent = False
    await sleep(70)
    assert site["t"] == 1.0


@in_virtual_time
async def test_neither_duplicate_is_read_until_one_is_renumbered(site):
    twin = device_with(1, offset=50.0, network=6, mac=b"\2")
    network = site.network(device := device_with(1, network=5, mac=b"\1"), twin)
    site.start({"ahu": {"instance": 1001, "tags": ONE}}, broadcast=where(network))
    await sleep(5)
    assert "network 5, MAC 1" in site.reason
    assert "network 6, MAC 2" in site.reason
    device.is_silent = True
    await sleep(70)
    assert set(site.sink.for_tag("t")) == {(None, "bad/comm-lost")}
    network.devices.remove(device)
    network.add(device_with(1, instance=7, network=5, mac=b"\1"))
    await sleep(70)
    assert site["t"] == 51.0


def abort_requests(device, count):
    receive, left = device.receive, iter(range(count))

    def busy(apdu, peer):
        if apdu.service == Service.READ_PROPERTY_MULTIPLE and next(left, None) is not None:
            device.send(peer, Apdu(Pdu.ABORT, 9, apdu.invoke_id, is_server=True))  # out-of-resources
        else:
            receive(apdu, peer)

    device.receive = busy


@in_virtual_time
async def test_transient_aborts_reduce_requests_only_briefly(site):
    await site.serve(device := device_with(8), tags_for(8))
    abort_requests(device, 1)
    await sleep(1)
    assert (await requests_per_scan(device), site.report.warning) == (1, "")
    abort_requests(device, 2)
    await sleep(1)
    assert await requests_per_scan(device) == 2
    assert "requests are reduced to 4 tags: the device aborted" in site.report.warning
    await sleep(60)
    assert (await requests_per_scan(device), site.report.warning) == (1, "")


@in_virtual_time
async def test_a_device_that_is_found_while_it_starts_gets_full_requests(site):
    device = device_with(20)
    device._execute = lambda _: PropertyError(0, 2)
    await site.serve(device, tags_for(20))
    assert "configuration-in-progress" in site.reason
    del device._execute
    await sleep(70)
    assert has_all(site, 20)
    assert await requests_per_scan(device) == 1


@in_virtual_time
async def test_dead_devices_do_not_delay_the_others(site):
    network = site.network(device_with(1))
    dead = {f"dead{n}": {"instance": n, "tags": ONE} for n in range(20)}
    site.start(
        dead | {"ahu": {"instance": 1001, "tags": {"alive": {"at": "AI:1"}}}}, broadcast=where(network)
    )
    await sleep(30)
    assert len(site.sink.for_tag("alive")) >= 29
    assert site["dead0/t"] == (None, "bad/comm-lost")
    assert "device 0 does not respond to Who-Is" in site.reason
    assert site.report.is_up


@in_virtual_time
async def test_a_demoted_device_is_read_as_soon_as_it_announces_itself(site):
    device = device_with(1)
    await site.serve(device, ONE, demote={"retry": "1h"})
    device.is_silent = True
    await sleep(60)
    device.is_silent = False
    device.announce(None)
    await sleep(0.5)
    assert site["t"] == 1.0


@in_virtual_time
async def test_the_registration_is_repeated_after_the_bbmd_forgets_it(site):
    device = device_with(1)
    network = site.network(device)
    site.start({"ahu": {"instance": 1001, "tags": ONE}}, bbmd=where(network))
    await sleep(5)
    assert site["t"] == 1.0
    device.is_silent = True
    network.foreign_devices.clear()
    await sleep(12)
    assert site["t"] == (None, "bad/comm-lost")
    device.is_silent = False
    await sleep(45)
    assert site["t"] == 1.0


@in_virtual_time
async def test_a_short_registration_is_renewed_before_it_ends(site):
    network = site.network(device_with(1))
    site.start({"ahu": {"instance": 1001, "tags": ONE}}, bbmd=where(network), bbmd_ttl="10s")
    for _ in range(60):
        await sleep(1)
        (end_ns,) = network.foreign_devices.values()
        assert 0 < (end_ns - network._now_ns()) / 1e9 - 30 <= 10  # a BBMD adds 30 s (J.5.2.3)
    assert site["t"] == 1.0


@in_virtual_time
async def test_the_port_is_free_after_a_reload(site):
    network, listen = site.network(device_with(1)), f"127.0.0.1:{free_port()}"
    for _ in range(2):
        site.sink.history.clear()
        site.start({"ahu": {"instance": 1001, "tags": ONE}}, listen=listen, broadcast=where(network))
        await sleep(1.5)
        assert set(site.sink.for_tag("t")) == {(1.0, "good")}
        await site.stop()


@in_virtual_time
async def test_a_silent_object_is_isolated_and_the_others_are_read(site):
    device = device_with(60)
    await site.serve(device, tags_for(60))
    device.ignored = {"analog-input:7"}
    await sleep(60)
    assert site["t7"] == (None, "bad/comm-lost")
    site.sink.history.clear()
    await sleep(60)
    assert has_all(site, 60, but=7)
    assert len(site.sink.for_tag("t1")) >= 45
    device.ignored = set()
    await sleep(40)
    assert has_all(site, 60)
    assert await requests_per_scan(device) == 1


@in_virtual_time
async def test_a_device_that_is_not_operational_is_reported_as_halted(site):
    device = device_with(1)
    await site.serve(device, tags_for(1))
    assert not site.report.halted
    device.system_status = 4
    await sleep(60)
    assert list(site.report.halted.values()) == ["the device's system-status is non-operational"]
