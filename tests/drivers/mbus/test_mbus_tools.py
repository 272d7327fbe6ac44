"""The probe, the scan, Find tags and the connection test, against the simulator."""

import asyncio
import os
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from driver_conformance import listen
from gateway.cli.discovery_options import discovery
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from tests.api.connections.connection_rig import assert_result, running
from tests.cli.command_rig import records, run
from tests.drivers.browse_rig import browsing, by_label, page_when, read_as_tags, running_driver, site_of
from tests.drivers.mbus.mbus_rig import NUMBER, FaultyBus, meter_with

VALUES = {"energy": 12.5, "date-storage-1": "2026-12-31", "customer": "Flat 1", "digital-input": 3}
FAST = "38400-8N1"


@asynccontextmanager
async def converter(*meters):
    async with AsyncExitStack() as stack:
        port = await listen(stack, FaultyBus(meters).serve)
        yield {"driver": "mbus", "host": f"127.0.0.1:{port}", "serial": FAST, "timeout": "30s"}


def on_serial_port(meters, *arguments):
    """Run a command whose last option gets the path of a pseudo-terminal with these meters."""
    bus, (device, port) = FaultyBus(meters), os.openpty()

    async def main():
        asyncio.get_running_loop().add_reader(
            device, lambda: os.write(device, bus.respond(os.read(device, 99)))
        )
        return await asyncio.to_thread(*arguments, "--line", FAST, "--port", os.ttyname(port))

    try:
        return asyncio.run(main())
    finally:
        os.close(device)
        os.close(port)


def test_probe_shows_the_records_of_a_meter_on_a_serial_port():
    meter, *found = on_serial_port(
        [meter_with(VALUES, address=9)], records, "probe", "mbus", "--address", "9"
    )
    assert (meter["number"], meter["manufacturer"], meter["medium"]) == (NUMBER, "SIM", "heat")
    assert {row["at"]: row["value"] for row in found} == VALUES | {"status": 0, "serial-number": NUMBER}


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("probe mbus --host 127.0.0.1:1", "expected --address or --number"),
        ("probe mbus --host 127.0.0.1:1 --number x", "the 8 digits on the meter"),
        ("scan mbus", "expected either DIR LINK"),
        ("scan mbus --host 127.0.0.1:1 --out pyproject.toml", "expected a new file"),
    ],
)
def test_wrong_arguments_are_explained(arguments, message):
    done = run(*arguments.split())
    assert done.returncode
    assert message in done.stderr


def test_scan_writes_a_valid_configuration(tmp_path):
    out = str(tmp_path / "gateway.yaml")
    meters = [meter_with({}, "01234567", medium=6)]
    done = on_serial_port(
        meters, run, "scan", "mbus", "--addresses", "secondary", "--wait", "30s", "--out", out
    )
    assert done.returncode == 0, done
    site = load(tmp_path, kinds())
    meter = site.devices["hot-water-01234567"].model
    assert (meter.number, meter.address, meter.match) == ("01234567", None, ("*",))
    assert str(site.links["meters"].model.serial) == FAST


@pytest.mark.slow
def test_console_offers_the_scan_with_and_without_a_link():
    (tool,) = (tool for tool in discovery().scans if tool.name == "mbus")
    assert [option.name for option in tool.options if option.says_where] == ["host", "port", "line"]


def test_found_tags_read_the_values_shown_and_cost_one_readout(tmp_path):
    async def main():
        meter, device = meter_with(VALUES), {"number": NUMBER}
        async with converter(meter) as link:
            async with browsing(site_of(tmp_path, link, device)) as browser:
                await page_when(browser, by_label, text="energy")
                found = by_label(await page_when(browser, by_label))
            assert meter.readouts == 1
            assert found["energy"].keys == {"at": "energy", "unit": "kWh", "meter": {"medium": "heat"}}
            shown = [candidate.value for candidate in found.values()]
            assert shown == [*VALUES.values(), 0, NUMBER]
            assert await read_as_tags(tmp_path, link, device, list(found.values())) == shown

    asyncio.run(main())


def test_find_tags_uses_the_running_link(tmp_path):
    async def main():
        async with converter(meter_with(VALUES)) as link:
            site = site_of(tmp_path, link, {"number": NUMBER}, {"total": {"at": "energy"}})
            async with running_driver(site) as (driver, _), browsing(site, driver) as browser:
                assert by_label(await page_when(browser, by_label))["energy"].configured == "total"
                assert driver.bus.counts["requests"] >= 2
                assert driver.report(0).connects == 1

    asyncio.run(main())


@pytest.mark.integration
def test_connection_test_checks_the_number(tmp_path):
    async def main():
        async with converter(meter_with(VALUES, address=1)) as link, running(tmp_path) as rig:
            assert_result(await rig.device(link, {"number": NUMBER, "match": "*"}), "passed")
            wrong = {"number": 1, "address": 1, "match": "*"}
            assert_result(await rig.device(link, wrong), "failed", f"found meter {NUMBER}")

    asyncio.run(main())
