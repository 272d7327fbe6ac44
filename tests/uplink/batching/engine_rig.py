"""The batching engine in virtual time, with real outboxes, a journal in memory and a scripted receiver."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
from types import SimpleNamespace

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.flow.outboxes.outbox import Outbox, Replay
from gateway.uplink.batching.config import BatchingModel
from gateway.uplink.batching.sink import BatchRejectedError, Row, Sink
from gateway.uplink.batching.uplink import BatchingUplink
from tests.support.virtual_time import run
from tests.uplink.mqtt.simulated import Clock
from tests.uplink.rejected_store import rejected_store

VALUE_BYTES = 100


@functools.cache
def layout_of(device):
    return Layout(device=device, scan="", points=[Point(device=device, tag="t", type=ValueType.INT)])


def row_of(values):
    return Row(b"table", tuple(values), VALUE_BYTES * len(values), len(values))


class Receiver(Sink):
    """A sink whose rows are tuples of integers. By default, a request with a `bad` value fails as a whole."""

    address = "receiver"

    def __init__(self):
        self.values = []  # stored
        self.requests = []  # (time in s, values)
        self.bad = set()
        self.is_certain = True
        self.error = None  # raised by `send` and `check`
        self.respond = None  # a coroutine function that replaces the handling of rows
        self.is_open = False

    async def open(self):
        assert not self.is_open
        self.is_open = True

    def encode(self, record):
        """Return a row for each message, whose payload is a number that is added to the values."""
        return [
            row_of([int(value) + int(offset) for value in record.batch.values])
            for _, offset in record.messages()
        ]

    async def send(self, rows):
        assert self.is_open
        values = [value for row in rows for value in row.data]
        self.requests.append((asyncio.get_running_loop().time(), values))
        await self.check()
        if self.respond is not None:
            return await self.respond(rows, values)
        if self.bad.intersection(values):
            raise BatchRejectedError("bad\nvalue", is_certain=self.is_certain)
        self.values += values
        return ()

    def split(self, row):
        return [row_of([value]) for value in row.data]

    def dump(self, row):
        return " ".join(map(str, row.data)).encode()

    def load(self, target, payload):
        return row_of([int(word) for word in payload.split()])

    async def check(self):
        await asyncio.sleep(0.001)
        if self.error is not None:
            raise self.error

    async def close(self):
        self.is_open = False


class Rule:
    """An outbox with its own journal and cursor."""

    def __init__(self, name, wake, share=1.0):
        self.name = name
        self.records, self.acknowledged = [], []
        self.outbox = Outbox(
            cursor=self,
            open_reader=lambda after: _Reader(self.records, after),
            committed=lambda: (1, len(self.records)),
            on_commit=lambda callback: callback(),
            background=self,
            holes=(),
            end=(1, 0),
            replay=Replay(),
            wake=wake,
            fail=None,
        )
        self.outbox.traffic = (name, share)

    def offer(self, *values, device="d"):
        batch = Batch(
            layout=layout_of(device), values=values, received_ns=1, epoch=1, seq=len(self.records) + 1
        )
        self.records.append(SimpleNamespace(position=(1, batch.seq), batch=batch, stream=self.name))
        self.outbox.offer(batch, self.name)

    def offer_each(self, values):
        for value in values:
            self.offer(value)

    def acknowledge(self, after, upto):
        self.acknowledged += range(after[1] + 1, upto[1] + 1)

    skip = acknowledge

    def is_acknowledged(self, position):
        return False  # so that `is_delivered` notices a repeated record

    def submit(self, work, *, done, failed):
        asyncio.get_running_loop().call_soon(lambda: done(work()))

    @property
    def is_delivered(self):
        """Whether each record was acknowledged exactly once."""
        return sorted(self.acknowledged) == list(range(1, len(self.records) + 1))


class _Reader:
    is_at_end = True

    def __init__(self, records, after):
        self._records, self.position = records, after

    def read(self, max_bytes):
        records = self._records[self.position[1] :]
        self.position = (1, len(self._records))
        return records

    def close(self):
        pass


@contextlib.asynccontextmanager
async def engine(path, *, shares=(1.0,), **settings):
    """Run an uplink. Yield uplink, sink, store, alarms, rules, rule (the first), catch_ups and reload."""
    async with rejected_store(path) as store:
        sink, catch_ups = Receiver(), []
        model = BatchingModel.model_validate({"kind": "x", **settings})
        uplink = BatchingUplink(
            "u",
            model,
            sink,
            clock=Clock(),
            rejected_store=store,
            caught_up=lambda: catch_ups.append(1) or True,
        )
        alarms = Rule("alarms", uplink.wake)
        rules = [Rule(f"rule {index}", uplink.wake, share) for index, share in enumerate(shares)]
        streams = [(rule, None) for rule in (alarms, *rules)]
        lanes = [[alarms.outbox], [rule.outbox for rule in rules]]

        def reload(*payloads):
            """Connect a configuration in which every record has these messages."""
            route = SimpleNamespace(messages=lambda _batch, **_: [(b"", payload) for payload in payloads])
            uplink.connect(
                SimpleNamespace(lanes=lanes, streams=streams, routes=lambda *_: [route], successors={})
            )

        reload(b"0")
        store.attach(uplink.wake, {})
        task = asyncio.ensure_future(uplink.run())
        await asyncio.sleep(0.1)
        try:
            yield SimpleNamespace(
                uplink=uplink, sink=sink, store=store, alarms=alarms, rules=rules, rule=rules[0],
                catch_ups=catch_ups, reload=reload,
            )  # fmt: skip
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
        assert not sink.is_open


def with_engine(**settings):
    """Run a test coroutine in virtual time, with a running engine as its argument `rig`."""

    def decorate(test):
        @functools.wraps(test)
        def wrapper(tmp_path, **arguments):
            async def main():
                async with engine(tmp_path, **settings) as rig:
                    await test(rig, **arguments)

            run(main())

        signature = inspect.signature(test)
        rig, *others = signature.parameters.values()
        wrapper.__signature__ = signature.replace(parameters=[rig.replace(name="tmp_path"), *others])
        return wrapper

    return decorate
