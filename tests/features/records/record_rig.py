"""The records service on a real hub in virtual time, with a model of a PLC and of the journal."""

from __future__ import annotations

import asyncio
import functools
import inspect
import json
from contextlib import asynccontextmanager

from gateway.aio.tasks.supervisor import Supervisor
from gateway.config.load import check
from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.command import CommandResult, Outcome
from gateway.core.point import Priority
from gateway.disk.filesystem import RealFileSystem
from gateway.features.records.plan import plan_records
from gateway.features.records.reader import Reader
from gateway.features.records.recorder import RecorderPorts
from gateway.features.records.service import Records
from gateway.features.records.trigger_file import TriggerFile
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.reporting.report import ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.compiled import compile_site
from tests.config.kinds import kinds
from tests.config.loading import written
from tests.support.dead_port import dead_port
from tests.support.virtual_time import now_ns, run

ACK = {"acknowledge": "press/ack"}
ECHO = {"trigger": "press/count", "on": "change", "acknowledge": "press/echo"}
RESPONSE_S = 0.05
COMMIT_S = 0.02
PERIODS_S = {"fast": 0.2, "slow": 3600.0}
unused_port = functools.cache(dead_port)


def site(port=None, broker=None, **record):
    """Return a configuration with one record, whose tags are scanned only once an hour."""
    port, broker = port or unused_port(), broker or unused_port()
    tags = {
        "done": {"at": "co:0", "scan": "fast"},
        "ack": {"at": "co:1", "scan": "slow", "write": {}},
        "count": {"at": "hr:0", "type": "uint16", "scan": "fast"},
        "echo": {"at": "hr:1", "type": "uint16", "scan": "slow", "write": {}},
        "serial": {"at": "hr:2", "type": "uint16", "scan": "slow", "priority": "alarm"},
        "force": {"at": "hr:3", "type": "uint16", "scan": "slow", "unit": "kN", "deadband": 50},
        "failed": {"at": "co:2", "scan": "slow", "write": {}},
        "double": {"expr": "force * 2"},
    }
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "links": {"plc": {"driver": "modbus", "host": f"127.0.0.1:{port}", "timeout": "20s"}},
        "scan": {"fast": "50ms", "slow": "1h"},
        "devices": {"press": {"link": "plc", "unit": 1, "tags": tags}},
        "records": [
            {"name": "cycle", "trigger": "press/done", "match": ["press/serial", "press/force"], **record}
        ],
        "uplinks": {"broker": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{broker}"}},
        "publish": [{"match": "cycle/*", "uplink": "broker", "topic": "plant/{device}"}],
    }


def checked(folder, config):
    return check(written(folder, json.dumps(config, indent=1)), kinds())


def compiled_site(folder, config, **known):
    report = checked(folder, config)
    assert report.site is not None, report.errors
    return compile_site(report.site, **known)


class Clock:
    def monotonic_ns(self):
        return now_ns()

    def wall_ns(self):
        return 1_800_000_000 * 10**9 + now_ns()

    def is_synchronised(self):
        return True


class Receipt(asyncio.Event):
    def is_committed(self):
        return self.is_set()

    def on_commit(self, callback):
        self.callback = callback
        if self.is_set():
            callback()


class Positions(dict):
    def __init__(self, hub):
        self._hub = hub

    put_later = dict.update

    def put_all(self, batches, positions):
        self.update(positions)
        return self._hub.put(*batches) if batches else None


class Journal:
    """Commits each record after `COMMIT_S`, unless the disk is full."""

    def __init__(self):
        self.is_full, self.failure = False, ""
        self.batches = []  # on disk

    def append(self, batches, *, lane):
        receipt = Receipt()

        def commit():
            if self.is_full:
                asyncio.get_running_loop().call_later(COMMIT_S, commit)
            elif not self.failure:
                self.batches += [batch for batch, _ in batches]
                receipt.set()
                receipt.callback()

        asyncio.get_running_loop().call_later(COMMIT_S, commit)
        return receipt

    def is_blocked(self):
        return self.is_full

    def commit_soon(self):
        pass


class Plc:
    """A device with its driver. A scan takes its values at the request, and delivers them later."""

    def __init__(self, hub, layouts, journal):
        self.memory = {"done": False, "ack": False, "count": 0, "echo": 0, "serial": 0, "force": 0}
        self.memory["failed"] = False
        self.quality = {}  # by tag
        self.is_online, self.is_polled, self.rejects = True, True, False
        self.loses_writes = False
        self.overwrites = 0  # the next writes that the program undoes before a scan shows them
        self.response_s = dict.fromkeys(PERIODS_S, RESPONSE_S)
        self.writes = []  # (tag, value, records on disk at that time)
        self.layouts = {layout.scan: layout for layout in layouts}
        self._hub, self._journal = hub, journal
        self._scanning = {}

    def driver_of(self, device):
        return self if self.is_polled else object()

    def read_now(self, device):
        for name in self.layouts:
            self.scan(name)
        return ""

    def scan(self, name):
        if self.is_polled and name not in self._scanning and not self._journal.is_full:
            values, quality = self._sample(name)
            self._scanning[name] = asyncio.get_running_loop().call_later(
                self.response_s[name], self._deliver, name, values, quality
            )

    def report(self, name, **keys):
        """Send the tags of a scan class as events."""
        values, quality = self._sample(name)
        self._put(name, values, quality, kind=BatchKind.EVENT, **{"cause": BatchCause.EVENT, **keys})

    def _sample(self, name):
        tags = self.layouts[name].index
        lost = q.GOOD if self.is_online else q.BAD | q.COMM_LOST
        quality = tuple(lost or self.quality.get(tag, q.GOOD) for tag in tags)
        pairs = zip(tags, quality, strict=True)
        return tuple(None if q.is_bad(bits) else self.memory[tag] for tag, bits in pairs), quality

    def _deliver(self, name, values, quality):
        del self._scanning[name]
        self._put(name, values, quality)

    def _put(self, name, values, quality, **keys):
        clock = Clock()
        times = {"received_ns": clock.wall_ns(), "monotonic_ns": clock.monotonic_ns()}
        self._hub.put(Batch(layout=self.layouts[name], values=values, quality=quality, **times, **keys))

    async def write(self, device, tag, value, issuer):
        await asyncio.sleep(RESPONSE_S)
        if self.rejects or not self.is_online:
            return CommandResult(id="", outcome=Outcome.REJECTED, reason="inhibited")
        if self.loses_writes:
            return CommandResult(id="", outcome=Outcome.UNKNOWN, reason="no response")
        if self.overwrites:
            self.overwrites -= 1
        else:
            self.memory[tag] = value
        self.writes.append((tag, value, len(self._journal.batches)))
        return CommandResult(id="", outcome=Outcome.SENT)


class Rig:
    def __init__(self, compiled, supervisor, folder):
        self._folder = folder
        self.is_active = True
        self.compiled, self.journal, self._supervisor = compiled, Journal(), supervisor
        self.hub = Hub(
            clock=Clock(), journal=self.journal, epoch=1, image=Image(()), set_alarm=lambda _: None
        )
        self.connect(compiled)
        self.plc = Plc(self.hub, compiled.links["plc"].layouts, self.journal)
        self._positions = Positions(self.hub)
        self.service = self._new_service()

    def connect(self, compiled):
        columns = {layout: tuple(range(len(layout))) for layout in compiled.supplied}
        self.stream = Stream("rule", ReportPolicy(min_ns=10**12), Priority.NORMAL, columns)
        self.hub._connect([(self.stream, ())], Image(compiled.layouts))
        self.hub.supplied = compiled.supplied
        self.hub._calculate(compiled.virtual)

    def _new_service(self):
        ports = RecorderPorts(
            hub=self.hub,
            reader=Reader(hub=self.hub, devices=self.plc, clock=Clock()),
            clock=Clock(),
            write=self.plc.write,
            positions=self._positions,
            may_write=lambda: self.is_active,
            journal_failure=lambda: self.journal.failure,
            triggers=TriggerFile(RealFileSystem(), self._folder / "triggers", lambda: self.journal.failure),
        )
        service = Records(ports, self._supervisor, ports.triggers.read())
        service.connect(plan_records(self.compiled))
        return service

    async def poll(self):
        self.plc.scan("slow")
        while True:
            for _ in range(5):
                self.plc.scan("fast")
                await asyncio.sleep(PERIODS_S["fast"])
            self.service.each_second()

    async def restart(self):
        """Replace the service without a graceful stop."""
        await self._supervisor.stop("record cycle")
        for layout in self.compiled.layouts:
            self.hub.image.snapshot(layout).watchers = ()
        self.service = self._new_service()
        await self.service.start(plan_records(self.compiled))

    async def set(self, seconds=1.0, **values):
        """Change the PLC's memory, and let time pass."""
        self.plc.memory.update(values)
        await asyncio.sleep(seconds)

    @property
    def records(self):
        return [batch.values for batch in self.journal.batches]

    @property
    def unmarked(self):
        batches = self.journal.batches
        return [
            batch.values
            for batch in batches
            if not all(q.POSSIBLE_REPEAT & bits for bits in batch.quality_column())
        ]

    @property
    def status(self):
        return self.service.status()[0]


@asynccontextmanager
async def running(folder, *, memory=None, **record):
    async with Supervisor() as supervisor:
        rig = Rig(compiled_site(folder, site(**record)), supervisor, folder)
        rig.plc.memory.update(memory or {})
        supervisor.spawn("poll", rig.poll)
        await rig.service.start(plan_records(rig.compiled))
        await asyncio.sleep(1)
        yield rig
        assert not supervisor.crashes


def with_rig(**settings):
    """Run a test in virtual time, with a running rig as its first argument."""

    def decorate(test):
        @functools.wraps(test)
        def wrapper(tmp_path, **arguments):
            async def main():
                async with running(tmp_path, **settings) as rig:
                    rig.folder = tmp_path
                    await test(rig, **arguments)

            run(main())

        first, *rest = inspect.signature(test).parameters.values()
        wrapper.__signature__ = inspect.Signature([first.replace(name="tmp_path"), *rest])
        return wrapper

    return decorate
