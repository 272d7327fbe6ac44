"""Runs the HTTP driver on the loopback interface in virtual time, with a sink whose disk a test controls."""

import asyncio
import contextlib
import json

from gateway.config.load import load
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.conformance.virtual import disable_nagle
from tests.support.virtual_time import Outside, run
from tests.torture.plant_surroundings import VirtualClock

TOKEN = "0123456789abcdef+/="
WEBHOOK = {"listen": "127.0.0.1:0", "token_file": "token"}


class Disk:
    """A `Sink`, and the receipt of all its batches."""

    def __init__(self):
        self.batches, self.callbacks = [], []
        self.is_full = self.is_stalled = False

    def put(self, batch):
        assert not self.is_full
        self.batches.append(batch)
        return self

    def put_all(self, batches):
        for batch in batches:
            self.put(batch)
        return self

    def is_committed(self):
        return not self.is_stalled

    def on_commit(self, callback):
        self.callbacks.append(callback)

    def commit(self):
        self.is_stalled = False
        while self.callbacks:
            self.callbacks.pop()()

    def commit_soon(self):
        pass

    def is_blocked(self):
        return self.is_full

    def pause_ns(self):
        return 0

    def history(self, name):
        """Return each (value, quality) of `device/tag`."""
        return [row[1:3] for batch in self.batches for row in batch.rows() if row[0].name == name]

    def last(self, name):
        return self.history(name)[-1]


def configuration(link, devices):
    devices = {name: {"link": "web", **device} for name, device in devices.items()}
    links = {"web": {"driver": "http", **link}}
    return {"version": 1, "gateway": {"name": "g"}, "links": links, "devices": devices}


def load_site(folder, link, devices, **sections):
    if not (folder / "token").exists():
        (folder / "token").touch(0o600)
        (folder / "token").write_text(TOKEN + "\n")
    (folder / "gateway.yaml").write_text(json.dumps(configuration(link, devices) | sections))
    return load(folder, kinds(state=folder))


def in_virtual_time(main):
    async def prepared():
        loop = asyncio.get_running_loop()
        disable_nagle(loop)
        await main()

    run(prepared(), limit_ns=3 * 3600 * 10**9, outside=Outside.LOOPBACK)


@contextlib.asynccontextmanager
async def running(folder, link, devices, **sections):
    """Yield the driver, its sink, and a function that returns its report."""
    clock, disk = VirtualClock(), Disk()
    clock.loop = asyncio.get_running_loop()
    site = load_site(folder, link, devices, **sections)
    driver = compile_site(site).links["web"].make_driver(sink=disk, clock=clock)
    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(driver.run())
        await asyncio.sleep(0.01)
        yield driver, disk, lambda: driver.report(clock.monotonic_ns())
        task.cancel()


def reasons(report):
    return {device.name: device.reason for device in report.devices}
