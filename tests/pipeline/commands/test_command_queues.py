"""In every protocol, numbers and strings are queued, and plain bools that have a `queue` key."""

from __future__ import annotations

from pathlib import Path

from gateway.config.load import load
from gateway.pipeline.commands.checks import Queue
from gateway.pipeline.commands.writables import Writables
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds

SITE = """
version: 1
gateway: {name: g}
links:
  plc: {driver: modbus, host: 127.0.0.1}
  rtu: {driver: dnp3, host: 127.0.0.1}
  bay: {driver: iec104, host: 127.0.0.1}
  scada: {driver: dnp3, role: outstation, listen: "127.0.0.1:0", local: 10, masters: {main: 1}}
devices:
  m:
    link: plc
    unit: 1
    bit_write: mask
    tags:
      every: {at: "hr:0", type: uint16, write: {}}
      latest: {at: "hr:1", type: uint16, write: {queue: latest}}
      text: {at: "hr:10", type: string, length: 4, write: {}}
      part: {at: "hr:2", bits: 4-7, type: uint16, write: {}}
      coil: {at: "co:0", write: {queue: latest}}
      coils: {at: "co:8", type: bits, length: 8, write: {}}
      bit: {at: "hr:3", bit: 2, write: {}}
      relay: {at: "hr:4", type: uint16, write: {}}
      read: {at: "hr:5", type: uint16}
  d:
    link: rtu
    remote: 10
    tags:
      every: {at: "ao:0", write: {}}
      latest: {at: "ao:1", write: {queue: latest}}
      selected: {at: "ao:2", write: {mode: sbo, queue: latest}}
      output: {at: "bo:0", write: {on: {op: pulse_on}, queue: every}}
      sbo: {at: "bo:1", write: {mode: sbo, queue: every}}
  i:
    link: bay
    common_address: 1
    tags:
      every: {at: 1, type: float, write: {}}
      latest: {at: 2, type: scaled, write: {queue: latest}}
      selected: {at: 3, type: normalized, write: {mode: select}}
      single: {at: 4, type: single, write: {}}
      double: {at: 5, type: double, write: {queue: latest}}
      step: {at: 6, type: step, write: {}}
expose: [{link: scada, points: {m/relay: {at: "bo:0", write: true}}}]
"""


def test_only_plain_bools_are_queued_among_switching_commands(tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text(SITE)
    compiled = compile_site(load(tmp_path, kinds()))
    names_by_queue: dict[Queue, set[str]] = {}
    for writable in Writables(compiled.site, compiled.layouts).values():
        if writable.point.writable:
            names_by_queue.setdefault(writable.queue, set()).add(writable.point.name)
    assert names_by_queue[Queue.EVERY] == {"m/every", "m/text", "m/part", "d/every", "i/every"}
    assert names_by_queue[Queue.LATEST] == {"m/coil", "m/latest", "d/latest", "i/latest"}
    assert names_by_queue[Queue.NEVER] == {
        "d/sbo", "m/coils", "m/bit", "m/relay", "d/selected", "d/output",
        "i/selected", "i/single", "i/double", "i/step",
    }  # fmt: skip
