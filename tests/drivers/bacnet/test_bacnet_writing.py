"""Writing at a priority, and releasing it."""

from asyncio import sleep

from drivers.bacnet.wire.values import Enumerated
from tests.drivers.bacnet.bacnet_site import FaultyDevice, in_virtual_time

TAGS = {
    "plain": {"at": "AV:3", "write": {}},
    "stored": {"at": "AV:3", "write": {"when_held": "store"}},
    "manual": {"at": "AV:3", "write": {"priority": 8, "verify": "readback"}},
    "override": {"at": "AV:3", "override": 8, "write": {"verify": "readback"}},
    "fan": {"at": "BO:1", "cov": True, "write": {"verify": "readback"}},
    "mode": {"at": "MSV:1", "write": {}},
    "sensor": {"at": "AI:1", "write": {}},
}


async def commandable(site, **options):
    device = FaultyDevice(1001, **options)
    setpoint = device.add("analog-value:3", 20.0, commandable=True)
    device.add("binary-output:1", Enumerated(0), commandable=True)
    device.add("multi-state-value:1", 1, states=("off", "on"), commandable=True)
    device.add("analog-input:1", 1.0)
    await site.serve(device, TAGS)
    return device, setpoint


@in_virtual_time
async def test_a_higher_priority_holds_the_value_until_it_is_released(site):
    device, setpoint = await commandable(site)
    assert await site.write("plain", 21) == "sent"
    assert await site.write("manual", 22.1) == "verified"
    assert [write.priority for write in device.writes] == [16, 8]
    assert site["override"] is True
    assert await site.write("plain", 23.0) == (
        "rejected priority 8 holds analog-value:3 at 22.1, so a write at priority 16 would have no effect; "
        "nothing was written"
    )
    assert setpoint.priorities[15] == 21.0
    assert (
        await site.write("stored", 24.0)
        == "sent stored at priority 16, but priority 8 holds analog-value:3 at 22.1"
    )
    assert (await site.write("override", True)).startswith("rejected found True, expected false")
    assert await site.write("override", False) == "verified"
    assert (site["plain"], site["override"]) == (24.0, False)


@in_virtual_time
async def test_a_priority_array_that_does_not_fit_is_read_by_index(site):
    _, setpoint = await commandable(site, max_apdu=50, can_segment=False)
    for priority in range(9, 17):
        setpoint.command(float(priority), priority)
    assert (await site.write("plain", 23.0)).startswith("rejected priority 9 holds analog-value:3 at 9.0")


@in_virtual_time
async def test_values_are_written_with_the_datatype_of_the_object(site):
    device, _ = await commandable(site)
    assert await site.write("fan", True) == "verified"
    assert await site.write("fan", True) == "verified"  # unchanged, so there is no notification
    assert await site.write("mode", 2) == "sent"
    assert [type(write.value).__name__ for write in device.writes] == ["Enumerated", "Enumerated", "Unsigned"]
    assert "expected a whole number from 0" in await site.write("mode", -1)
    assert "fits the type real" in await site.write("plain", 1e39)
    assert (
        "rejected analog-input:1 present-value: the device responded with write-access-denied"
        in await site.write("sensor", 2.0)
    )


@in_virtual_time
async def test_a_write_without_a_response_is_unknown_and_not_repeated(site):
    device, _ = await commandable(site)
    device.write_fault = True, None
    assert (await site.write("plain", 21.0)).startswith("unknown")
    await sleep(20)
    assert len(device.writes) == 1


@in_virtual_time
async def test_nothing_is_written_after_the_deadline_or_to_another_device(site):
    device, _ = await commandable(site)
    assert (await site.write("plain", 21.0, within_s=-1)).startswith("expired")
    site.net.devices.clear()
    site.net.add(other := FaultyDevice(2002))
    other.add("analog-value:3", 20.0, commandable=True)
    assert (await site.write("plain", 21.0)).startswith("rejected nothing was written: found another device")
    assert not device.writes
    assert not other.writes


@in_virtual_time
async def test_written_tag_is_read_before_its_scan(site):
    await commandable(site)
    assert await site.write("plain", 21) == "sent"
    site.driver.read_tags("ahu", ["plain", "fan"])
    await sleep(0.1)
    assert site["plain"] == 21.0
