"""A simulated relay that records what it receives, and the driver connected to it."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager
from functools import wraps

import yaml

from driver_conformance import listen
from drivers.iec61850.assemble import CompiledRelays
from drivers.iec61850.tools.relay import SimulatedRelay, information
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core import quality as q
from gateway.core.command import Command
from gateway.core.encoding import ber
from gateway.pipeline.plan.kinds import kinds
from tests.support.timeouts import scaled_timeout

BREAKER, TRIP, CURRENT = "Q1CTRL/CSWI1.Pos.stVal", "Q1LD0/PTOC1.Op.general", "Q1LD0/MMXU1.A.phsA.cVal.mag.f"
TAGS = {
    "breaker": {"at": BREAKER[2:], "type": "double", "write": {}},
    "trip": {"at": TRIP[2:], "type": "bool"},
    "current": {"at": CURRENT[2:], "type": "float"},
}
REPORTS = {"reports": ["LD0/LLN0.rcb"], "instance": 3}


class RecordingRelay(SimulatedRelay):
    """`faults` maps the last name of a variable to an access error, or to a fault of controls."""

    def __init__(self, clock):
        super().__init__(clock)
        self.reads, self.writes, self.faults = [], [], {}

    def read(self, name, client):
        self.reads.append(name[1])
        return super().read(name, client)

    def write(self, name, value, client, later):
        attribute = name[1].rpartition("$")[2]
        self.writes.append((attribute, value))
        fault = self.faults.get(attribute)
        if isinstance(fault, int):
            return fault
        number = ber.split(value[2:])[2][1] if fault else b""
        if fault == "interlocked":
            client(information(name, None, cause=10, number=number))
            return 3
        error = super().write(name, value, client, later)
        if fault == "disconnect":
            self.disconnect()
        elif fault:
            number = b"\xfe" if fault == "old termination" else number
            end = information(name, None, cause=0 if fault == "no cause" else 16, number=number)
            later[:] = [] if fault == "no termination" else [end]
        return error

    def written(self):
        return [attribute for attribute, _ in self.writes]

    def disconnect(self):
        for writer in self.writers:
            writer.transport.abort()


def feeder(*, model=4, block="rcb03", members=None, is_buffered=True):
    relay = RecordingRelay(SystemClock())
    objects = [relay.add(BREAKER, "double"), relay.add(TRIP, "bool"), relay.add(CURRENT, "float")]
    relay.set(BREAKER, 1)
    relay.add_control("Q1CTRL/CSWI1.Pos", BREAKER, model)
    members = objects if members is None else members
    relay.block = relay.add_block(f"Q1LD0/LLN0.{block}", members, is_buffered=is_buffered)
    return relay


class Store:
    """The sink and the resume positions."""

    def __init__(self):
        self.batches, self.positions, self.blocked = [], {}, False
        self.get = self.positions.get

    def put(self, batch):
        self.put_all([batch])

    def put_all(self, batches, positions=()):
        assert not self.blocked
        self.batches += batches
        self.positions.update(positions)

    def is_blocked(self):
        return self.blocked

    def rows(self, tag, *causes):
        return [
            (value, q.describe(quality), time)
            for batch in self.batches
            for point, value, quality, time in batch.rows()
            if point.tag == tag and (not causes or batch.cause.name in causes)
        ]

    def events(self, tag):
        return [row[0] for row in self.rows(tag, "EVENT", "HISTORY")]

    def latest(self, tag):
        rows = self.rows(tag, "CYCLIC", "EVENT", "INTERROGATION", "INTEGRITY")
        return rows[-1][:2] if rows else None


def in_loop(test):
    return wraps(test)(lambda **arguments: asyncio.run(test(**arguments)))


async def until(condition):
    async with asyncio.timeout(scaled_timeout(20)):
        while not condition():  # noqa: ASYNC110 - any condition
            await asyncio.sleep(0.005)


def load_site(folder, port, *, link=(), **device):
    link = {"driver": "iec61850", "host": f"127.0.0.1:{port}", "reconnect": {"min": "100ms"}, **dict(link)}
    site = {
        "version": 1,
        "gateway": {"name": "gw1"},
        "scan": {"normal": "50ms"},
        "links": {"q1": link},
        "devices": {"feeder": {"link": "q1", "ied": "Q1", "tags": TAGS, **device}},
    }
    (folder / "gateway.yaml").write_text(yaml.safe_dump(site))
    return load(folder, kinds())


class Running:
    def __init__(self, site, store):
        self.store, self.clock, self.site = store, SystemClock(), site
        compiled = CompiledRelays(site.links["q1"], site.devices_of("q1"), site.scans)
        assert not compiled.problems
        self.driver = compiled.make_driver(sink=store, clock=self.clock)
        self.driver.use_positions(store)

    def report(self):
        return self.driver.report(self.clock.monotonic_ns())

    def problem(self):
        return next(iter(self.report().devices)).reason

    async def shows(self, tag, value, quality="good"):
        try:
            await until(lambda: self.store.latest(tag) == (value, quality))
        except TimeoutError:
            raise AssertionError((self.store.rows(tag), self.problem(), self.report())) from None

    async def command(self, tag, value):
        deadline_ns = self.clock.monotonic_ns() + 60 * 10**9
        keys = {"id": "1", "device": "feeder", "issuer": "test", "received_ns": 0}
        command = Command(**keys, tag=tag, value=value, deadline_monotonic_ns=deadline_ns)
        return await self.driver.execute(command, lambda: None)


@asynccontextmanager
async def running(folder, relay, *, store=None, waits=True, **keys):
    """Run the driver against a relay or a port. Leaving the block is like a kill: only `store` remains."""
    async with AsyncExitStack() as stack:
        port = relay if isinstance(relay, int) else await listen(stack, relay.serve)
        site = Running(load_site(folder, port, **keys), store or Store())
        task = asyncio.create_task(site.driver.run())
        try:
            await until(lambda: not waits or task.done() or site.report().is_up)
            yield site
        finally:
            task.cancel()
            await asyncio.wait([task])
            if not task.cancelled():
                task.result()
        await until(lambda: isinstance(relay, int) or not relay.writers)
