"""A site with three servers, into which signal lists are imported."""

import shlex

from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from tests.kit.simulate.simulator import gateway

BARE = """\
version: 1
gateway: {name: gw1}
links:
  centre: {driver: iec104, role: server, listen: "127.0.0.1:0"}
  scada: {driver: dnp3, role: outstation, listen: "127.0.0.1:0", local: 10, masters: {one: 1},
          outstations: {bay-2: 11}}
  ua: {driver: opcua, role: server, listen: "127.0.0.1:0"}
  hmi: {driver: modbus, role: server, listen: "127.0.0.1:0"}
devices:
  bay:
    host: 127.0.0.1
    unit: 7
    tags:
      u1: {at: "hr:0", type: float32, description: "=Voltage, L1"}
      u2: {at: "hr:2", type: float32}
      u3: {at: "hr:4", type: float32}
      trip: {at: "di:0"}
      breaker: {at: "co:0", write: {}}
      reset: {at: "co:1", write: {}}
      name: {at: "hr:20", type: string, length: 4}
"""
SITE = f"""{BARE}\
expose:
  - link: centre
    common_address: 1
    points:
      bay/u*: {{at: 100, type: float, stride: 1, group: 2}}
      bay/breaker: {{at: 200, type: single, write: true, select: true}}  # Q0
      bay/reset: {{at: 300, type: single, write: true, command_only: true}}
  - {{link: centre, common_address: 2, points: {{bay/u1: {{at: 100, type: M_ME_NC_1, expr: value / 2}}}}}}
  - link: scada
    points:
      bay/u1: {{at: "ai:0", event_deadband: 2}}
      bay/breaker: {{at: "bo:0", write: true, select: true}}
  - {{link: scada, outstation: bay-2, points: {{bay/trip: {{at: "bi:0", event_class: 3}}}}}}
  - link: hmi
    unit: 1
    gaps: zero
    points:
      bay/u1: {{at: 40001, type: float32, order: CDAB}}
      bay/trip: {{at: "hr:9", bit: 3}}
"""


class Station:
    def __init__(self, root, text):
        self.root, self.file = root, root / "gateway.yaml"
        self.file.write_text(text)

    def run(self, table, options="--yes", *, code=0):
        """Import a table, and return the output. A failure must not change the site."""
        before, sheet = self.file.read_bytes(), self.root / "list.csv"
        sheet.write_bytes(table.encode() if isinstance(table, str) else table)
        into = ["--into", str(self.root), "--state", str(self.root / "state")]
        done = gateway("import", "signals", str(sheet), *into, *shlex.split(options))
        assert done.returncode == code, done.stdout + done.stderr
        assert code == 0 or self.file.read_bytes() == before
        return done.stdout + done.stderr

    def export(self, form="csv"):
        done = CliRunner().invoke(cli, ["points", str(self.root), "--format", form])
        assert done.exit_code == 0, done.output
        return done.stdout_bytes

    def points(self, server):
        """Return the models of a server's points by tag, the last one for a tag that has several."""
        return {
            point.path[-1]: point.model
            for rule in load(self.root, kinds()).expose
            if rule.model.server == server
            for point in rule.points
        }
