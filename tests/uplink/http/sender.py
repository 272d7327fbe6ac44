"""Drives the sink of a configured uplink with batches of a test, without a running gateway."""

import asyncio
import time
from types import SimpleNamespace
from unittest.mock import Mock

from gateway.aio.clock import SystemClock
from gateway.core.batch import Batch
from gateway.core.contracts import connection_test
from gateway.core.errors import GatewayError
from gateway.core.point import Layout, Point, ValueType
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.unsaved_files import UnsavedFiles
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.plan.rules import rule_spec
from gateway.pipeline.plan.uplink_plugins import compile_uplink, load_connection_tester
from gateway.pipeline.translate.plans.plan import compile_rule
from gateway.uplink.batching.pending import PendingRows
from gateway.uplink.batching.sink import BatchRejectedError, Record
from tests.uplink.batching.sites import load

NOW_NS = time.time_ns() // 10**9 * 10**9
TYPES = {bool: ValueType.BOOL, int: ValueType.INT, str: ValueType.STRING, bytes: ValueType.BYTES}


def scan(values, *, at=0, device="press", **options):
    """Return a batch of `{tag: value}`, received `at` nanoseconds after `NOW_NS`."""
    points = [
        Point(device=device, tag=tag, type=TYPES.get(type(value), ValueType.FLOAT))
        for tag, value in values.items()
    ]
    layout = Layout(device=device, scan="fast", points=points)
    return Batch(layout=layout, values=tuple(values.values()), received_ns=NOW_NS + at, **options)


def secret(folder, text, name="secret"):
    """Write a secret file, and return its name."""
    (folder / name).write_text(text + "\n")
    (folder / name).chmod(0o600)
    return name


class Sender:
    """Use it as a context manager. `refused` lists (payload, reason) for each row that was set aside."""

    def __init__(self, folder, uplink, rule=None, layouts=()):
        site = load(folder, uplink, [rule or {}])
        compiled = compile_uplink(site, site.uplinks["out"])
        assert not compiled.problems
        files = {"filesystem": RealFileSystem(), "state": folder, "key": "out"}
        files |= {"position": lambda: (1, 0), "gate": None}
        ports = SimpleNamespace(
            clock=SystemClock(), run_in_thread=asyncio.to_thread, refused=(), caught_up=None, **files
        )
        self._unsaved = UnsavedFiles()
        with self._unsaved.collecting():
            self.sink = compiled.make_uplink(ports).sink
        self.refused = []
        (self._rule,) = site.publish
        if uplink["kind"] == "influx":
            streams = [(SimpleNamespace(name="stream"), self._rule)]
            self.sink.configure(SimpleNamespace(streams=streams, layouts=layouts))
        self._runner = asyncio.Runner()
        self.run = self._runner.run

    def __enter__(self):
        return self

    def __exit__(self, *_error):
        self.run(self.sink.close())
        self._runner.close()
        self._unsaved.close()

    def open(self):
        self.run(self.sink.open())

    def rows(self, *batches):
        def routes(_stream, layout):
            return [compile_rule(rule_spec(self._rule.model), layout, gateway="gw", site="north")]

        records = [Record(batch, self._rule, False, "stream", routes) for batch in batches]
        return [row for record in records for row in self.sink.encode(record)]

    def alarm_rows(self, *payloads):
        route = SimpleNamespace(messages=lambda *_, **__: [(b"alarms", payload) for payload in payloads])
        return self.sink.encode(Record(scan({}), None, False, "alarms", lambda *_: [route]))

    def send(self, rows):
        """Call the sink once."""
        return self.run(self.sink.send(rows))

    def deliver(self, *batches):
        """Open the sink, and search for refused rows as the engine does. Return the number of sends."""
        self.open()
        outcomes = SimpleNamespace(
            stored=lambda _items: None,
            refused=lambda row, _origin, reason: self.refused.append((self.sink.dump(row), reason)),
        )
        pending, sends = PendingRows(self.sink, outcomes), 0
        pending.add(self.rows(*batches), Mock(spec=DeliveryEntry, waiting=1), len(batches))
        while rows := pending.next_request(10**9):
            sends += 1
            try:
                pending.on_response(self.send(rows))
            except BatchRejectedError as error:
                pending.on_refused(error)
        assert not pending
        return sends


def last_step(folder, uplink, rule=None):
    """Run the console's Test, and describe its last step."""
    site, steps = load(folder, uplink, [rule or {}]), connection_test.Steps()
    test = connection_test.ConnectionTest(
        name="out", model=site.uplinks["out"].model, site=site, state=folder, clock=SystemClock(), steps=steps
    )
    try:
        asyncio.run(load_connection_tester(uplink["kind"]).run(test))
    except GatewayError as error:
        steps.failed(str(error))
    return f"{steps.results[-1].name} {steps.results[-1].ok}: {steps.results[-1].detail}"
