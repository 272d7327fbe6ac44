"""The master reads the right meter completely, also on a bus with faults, and only ever reads."""

import asyncio
from contextlib import AsyncExitStack

import pytest

from driver_conformance import listen
from drivers.mbus.bus import TELEGRAMS_MAX, open_bus
from drivers.mbus.models import MbusLink
from drivers.mbus.tools.scan import scan_bus
from drivers.mbus.wire import frames
from drivers.mbus.wire.telegram import TelegramError
from gateway.core import quality as q
from gateway.core.errors import LinkError
from tests.aio.memory import LoopClock
from tests.conformance.virtual import disable_nagle
from tests.drivers.mbus.mbus_rig import NUMBER, FaultyBus, is_data_request, meter_with
from tests.support.declared_limits import reaches
from tests.support.virtual_time import Outside, run

MONTHS = {f"volume-storage-{number}": number for number in range(1, 61)}  # three telegrams


def on_bus(simulated, work, **keys):
    async def main():
        disable_nagle(asyncio.get_running_loop())
        async with AsyncExitStack() as stack:
            host = f"127.0.0.1:{await listen(stack, simulated.serve)}"
            return await work(MbusLink.model_validate({"driver": "mbus", "host": host, **keys}))

    result = run(main(), limit_ns=7200 * 10**9, outside=Outside.LOOPBACK)
    for frame in simulated.received:
        is_selection = frame[4:7] == b"\x73\xfd\x52"
        assert is_selection or is_data_request(frame) or frame[:2] == b"\x10\x40"
    return result


def read(simulated, number=NUMBER, address=None, **keys):
    async def work(link):
        async with open_bus(link, LoopClock()) as bus:
            return await bus.read_meter(number, address)

    return on_bus(simulated, work, **keys)


def values(readout, names=MONTHS):
    return {name: readout.value(name).value for name in names}


@pytest.mark.parametrize("address", [None, 7])
@pytest.mark.parametrize("baud", [300, 2400, 38400])
def test_all_telegrams_of_one_meter_are_read(address, baud):
    meters = [meter_with({"volume-storage-1": 99}, "12345679", 8), meter_with(MONTHS, address=7)]
    readout = read(FaultyBus(meters, 11 / baud), address=address, serial=f"{baud}-8E1")
    assert (values(readout), readout.gap) == (MONTHS, "")
    assert [meter.readouts for meter in meters] == [0, 1]


@pytest.mark.diagonal
@pytest.mark.parametrize("fault", ["lost", "damaged", "cut", "other meter"])
@pytest.mark.parametrize("position", range(4))
def test_any_one_failed_exchange_is_repeated(fault, position):
    bus, other = FaultyBus([meter_with(MONTHS, address=7)]), meter_with({"volume-storage-1": 99}, "99999999")

    def alter(_request, response):
        faulty = {
            "lost": b"",
            "damaged": response[:-3] + b"\xaa" + response[-2:],
            "cut": response[:20],
            "other meter": other.respond(frames.REQ_UD2, 0, b""),
        }
        return faulty[fault] if len(bus.received) == position + 1 else response

    bus.alter = alter
    assert values(read(bus, address=7)) == MONTHS


@pytest.mark.parametrize("stray", [b"", b"\0"])
def test_echo_and_stray_bytes_are_skipped(stray):
    bus = FaultyBus([meter_with(MONTHS)])
    bus.alter = lambda request, response: request + (response and stray + response)
    assert values(read(bus)) == MONTHS
    with pytest.raises(LinkError, match="no response from meter 00000001"):
        read(bus, "00000001")


def test_another_meter_at_the_address_gives_no_values():
    with pytest.raises(TelegramError, match="found meter 87654321, expected 12345678"):
        read(FaultyBus([meter_with(MONTHS, "87654321", 7)]), address=7)


def test_meters_with_one_number_need_their_whole_secondary_address():
    bus = FaultyBus([meter_with({"energy": 1}), meter_with({"volume": 2}, medium=7)])
    with pytest.raises(LinkError, match="several meters"):
        read(bus)
    assert read(bus, f"{NUMBER}FFFFFF07").value("volume").value == 2


def test_missing_telegram_loses_only_its_records():
    bus = FaultyBus([meter_with(MONTHS)])
    bus.alter = lambda request, response: b"" if request[1] == frames.REQ_UD2 else response
    readout = read(bus)
    assert readout.value("volume-storage-1").quality == q.GOOD
    assert readout.value("volume-storage-60").quality == q.BAD | q.COMM_LOST


def test_meter_that_always_announces_more_is_read_twice():
    meter = meter_with({"volume": 1})
    meter.records["more"] = b"\x1f"
    readout = read(FaultyBus([meter]))
    assert (readout.value("volume").value, readout.gap, meter.readouts) == (1, "", 2)


@reaches("drivers.mbus.bus.TELEGRAMS_MAX")
def test_endless_readout_ends():
    meter = meter_with({f"volume-storage-{number}": 1 for number in range(1, 25 * TELEGRAMS_MAX)})
    assert read(FaultyBus([meter])).gap == f"the meter has more than {TELEGRAMS_MAX} telegrams"


def test_babbling_bus_ends_a_readout_and_a_scan():
    bus = FaultyBus(character_s=0.004)
    bus.alter = lambda *_: b"\x68" * 40
    with pytest.raises(LinkError, match="garbled"):
        read(bus)
    with pytest.raises(LinkError, match="most responses are garbled"):
        on_bus(bus, lambda link: scan_bus(link, LoopClock(), "secondary"))


def test_scan_finds_each_meter_once():
    addresses = {"11111111": 0, "21111111": 0, "12345678": 250, "0500023E": 0, "0500023D": 0, "22222220": 5}
    meters = [meter_with({"volume": int(n[0])}, n, address) for n, address in addresses.items()]
    meters += [
        meter_with({}, "33333333", 5),
        meter_with({}, "00000000", 1),
        meter_with({"mass": 1}, "00000000", 2),
    ]
    found = on_bus(FaultyBus(meters), lambda link: scan_bus(link, LoopClock(), "both"))
    assert sorted((meter.header.number, meter.address or 0) for meter in found) == [
        ("00000000", 1), ("00000000", 2), ("0500023D", 0), ("0500023E", 0), ("11111111", 0),
        ("12345678", 250), ("21111111", 0), ("22222220", 0), ("33333333", 0),
    ]  # fmt: skip
