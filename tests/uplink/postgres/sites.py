"""A small site with a PostgreSQL uplink, and a sink for it that runs in the test's process."""

from __future__ import annotations

import asyncio
import json
import secrets
from types import SimpleNamespace

from gateway.aio.clock import SystemClock
from gateway.config.load import check, load
from gateway.core.batch import Batch
from gateway.core.contracts.connection_test import ConnectionTest, Steps
from gateway.core.errors import GatewayError
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.plan.kinds import kinds
from gateway.uplink.batching.sink import Record
from gateway.uplink.postgres.compiled import TESTER, CompiledPostgres
from gateway.uplink.sql.compiled import load_credentials
from gateway.uplink.sql.sink import SqlSink

NOW_NS = 1_800_000_000_123_456_789  # 2027-01-15 08:00:00.123456789 UTC
TAGS = {"speed": {"at": "hr:0", "type": "float32"}, "Count": {"at": "hr:2", "type": "uint32"}}


def write_site(folder, uplink, rule=None, *, gateway="gw", **sections):
    """Write a configuration with the device `press` and the uplink `db`, and return its folder."""
    config = {
        "version": 1,
        "gateway": {"name": gateway, "site": "hall"},
        "links": {"plc": {"driver": "modbus", "host": "127.0.0.1:1"}},
        "devices": {"press": {"link": "plc", "unit": 1, "tags": TAGS}},
        "uplinks": {"db": {"kind": "postgres", **uplink}},
        "publish": [{"uplink": "db", **(rule or {})}],
        **sections,
    }
    (folder / "gateway.yaml").write_text(json.dumps(config, indent=1))
    return folder


def findings(folder, uplink, rule=None, **sections):
    """Return the errors of a configuration as one text."""
    return "\n".join(check(write_site(folder, uplink, rule, **sections), kinds()).errors)


def layout_of(**types):
    """Return a layout of `press` with tags of these types."""
    points = [Point(device="press", tag=tag, type=ValueType(kind)) for tag, kind in types.items()]
    return Layout(device="press", scan="", points=points)


def batch_of(layout, *values, seq=1, **fields):
    return Batch(layout=layout, values=values, **{"received_ns": NOW_NS, "epoch": 7, "seq": seq, **fields})


class SinkDriver:
    """Calls a `SqlSink` as the engine does, from blocking code. Each instance is one run."""

    compiled = CompiledPostgres

    def __init__(self, runner, folder, uplink, rule=None, *, gateway="gw"):
        site = load(write_site(folder, uplink, rule, gateway=gateway), kinds())
        spec = site.uplinks["db"]
        self.run, self.rule = runner.run, site.publish[0]
        self.epoch = 7
        self.sink = SqlSink(
            self.compiled.make_dialect(
                spec.model, site="hall", gateway=gateway, connect_timeout_s=spec.model.timeout_ns / 1e9
            ),
            load_credentials(site, spec),
            name="db",
            running_epoch=lambda: self.epoch,
            run_id=secrets.randbits(63) | 1,
            run_in_thread=asyncio.to_thread,
        )
        self.site = site
        self.configure(layout_of(speed="float", Count="int"))

    def configure(self, layout):
        """Set the device's current tags, as a reload does."""
        self.sink.configure(SimpleNamespace(site=self.site, layouts=[layout], streams=()))

    def open(self):
        """Connect, after closing any earlier connection."""
        self.run(self.sink.close())
        self.run(self.sink.open())
        return self

    def encode(self, *batches):
        return [
            row for batch in batches for row in self.sink.encode(Record(batch, self.rule, False, "s", None))
        ]

    def encode_alarm(self, batch, alarm):
        route = SimpleNamespace(messages=lambda *_, **__: [(b"alarms", json.dumps(alarm).encode())])
        return self.sink.encode(Record(batch, None, False, "alarms", lambda *_: [route]))

    def send(self, rows):
        assert not self.run(self.sink.send(rows))

    def write(self, *batches):
        self.send(self.encode(*batches))


def run_connection_test(folder, uplink, rule=None, tester=TESTER):
    """Run the console's test, and return its steps as texts."""
    site, steps = load(write_site(folder, uplink, rule), kinds()), Steps()
    test = ConnectionTest(
        name="db", model=site.uplinks["db"].model, site=site, state=folder, clock=SystemClock(), steps=steps
    )
    try:
        asyncio.run(tester.run(test))
    except GatewayError as error:
        steps.failed(str(error))
    return [f"{step.name} {step.ok}: {step.detail}" for step in steps.results]
