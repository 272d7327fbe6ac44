"""Reloads that change the devices of a text link."""

import asyncio
import random

import pytest

from gateway.core import quality as q
from gateway.pipeline.plan.presentation import unchanged_devices
from tests.drivers.http.http_rig import in_virtual_time, load_site
from tests.drivers.text.text_rig import connected_driver

PLAIN = {"tags": {"v": {}}}


def reload(folder, driver, devices, **sections):
    site = load_site(folder, {"driver": "text", "host": "127.0.0.1:4001"}, devices, **sections)
    specs, before = site.devices_of("web"), driver._parts
    unchanged = unchanged_devices(before.devices.values(), specs)
    driver.adapt(before.with_scans(site.scans).with_devices(specs, unchanged))


@pytest.mark.parametrize("seed", range(3))
def test_each_line_is_stored_once_across_reloads_and_a_full_storage(tmp_path, seed):
    async def main():
        rng, devices = random.Random(seed), {"kept": PLAIN, "changed": PLAIN}
        stream = b"".join(b"%d\r\n" % number for number in range(40))
        async with connected_driver(tmp_path, devices, aligned=True) as (driver, _, writer, disk, _):
            while stream:
                size, stored, disk.is_full = rng.randint(1, 12), len(disk.batches), rng.random() < 0.5
                if rng.random() < 0.5:
                    reload(tmp_path, driver, devices | {"changed": {"tags": {"v": {}, f"w{size}": {}}}})
                writer.write(stream[:size])
                stream = stream[size:]
                await asyncio.sleep(0.1)
                assert all(batch.layout in driver._parts.layouts for batch in disk.batches[stored:])
            disk.is_full = False
            await asyncio.sleep(1)
            assert disk.history("kept/v") == disk.history("changed/v") == [(n, q.GOOD) for n in range(40)]

    in_virtual_time(main)


def test_the_response_to_a_replaced_request_is_not_good(tmp_path):
    async def main():
        devices = {"d": PLAIN | {"request": "gross"}}
        async with connected_driver(tmp_path, devices) as (driver, reader, writer, disk, _):
            assert await reader.read(99) == b"gross"
            reload(tmp_path, driver, {"d": PLAIN | {"request": "net"}})
            writer.write(b"12\n")
            assert await reader.read(99) == b"net"
            writer.write(b"10\n")
            assert await reader.read(99) == b"net"
            reload(tmp_path, driver, {})
            await asyncio.sleep(10)
            assert disk.history("d/v") == [(12, q.UNCERTAIN | q.CONFIG_FAULT), (10, q.GOOD)]

    in_virtual_time(main)


def test_a_slower_scan_does_not_make_values_stale(tmp_path):
    async def main():
        devices = {"d": PLAIN | {"request": "?"}}
        async with connected_driver(tmp_path, devices) as (driver, reader, writer, disk, report):
            for _ in range(2):
                await reader.read(99)
                reload(tmp_path, driver, devices, scan={"normal": "5m"})
                writer.write(b"1\n")
            await asyncio.sleep(60)
            assert (disk.history("d/v"), report().wire.requests) == ([(1, q.GOOD)] * 2, 2)

    in_virtual_time(main)


def test_a_stop_passes_on_the_lines_that_wait_for_storage(tmp_path):
    async def main():
        async with connected_driver(tmp_path, {"d": PLAIN}) as (_, _, writer, disk, _):
            disk.is_full = True
            writer.write(b"1\n2\n")
            await asyncio.sleep(1)
            disk.put = disk.batches.append
        assert [value for value, _ in disk.history("d/v")] == [1, 2]

    in_virtual_time(main)
