"""Building a driver from the configuration, and checking the README and the sample."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from drivers.modbus.assemble import make_driver
from drivers.modbus.polling.write_targets import WriteTargets
from drivers.modbus.wire.pdu import Table
from gateway.aio.clock import SystemClock
from gateway.config.load import check, load
from tests.config.kinds import kinds
from tests.drivers.modbus.rig import RecordingSink, compile_link_parts

ROOT = Path(__file__).parents[3]
HERE = ROOT / "drivers" / "modbus"

SITE = """
links: {plc: {driver: modbus, host: 10.0.0.1, timeout: 300ms, max_hole: 4, max_in_flight: 3, gap: 5ms}}
scan: {fast: 200ms, slow: 1m}
templates:
  t:
    tags:
      b: {at: "hr:8", type: uint16, scan: fast}
      a: {at: "hr:0", type: uint32, scan: fast}
      c: {at: "co:3", scan: fast, write: {}}
      s: {at: "hr:100", type: string, length: 5, scan: slow, write: {}}
devices:
  d1: {link: plc, unit: 1, use: t}
  d2: {link: plc, unit: 2, use: t, max_hole: 8, forbid: ["hr:4-5"], tags: {b: {at: "hr:7"}}}
"""


def test_one_layout_per_device_and_scan_class_in_address_order() -> None:
    parts = compile_link_parts(SITE)
    assert parts.problems == ()
    assert [(layout.device, layout.scan, [p.tag for p in layout.points]) for layout in parts.layouts] == [
        ("d1", "fast", ["c", "a", "b"]),
        ("d1", "slow", ["s"]),
        ("d2", "fast", ["c", "a", "b"]),
        ("d2", "slow", ["s"]),
    ]


def test_device_limits_override_link_limits() -> None:
    spans = {
        part.device.name: [(block.table, block.start, block.count) for block in part.plan.blocks]
        for part in compile_link_parts(SITE).scans
        if part.scan.name == "fast"
    }
    holding = Table.HOLDING_REGISTERS
    assert spans["d1"] == [(Table.COILS, 3, 1), (holding, 0, 2), (holding, 8, 1)]  # a hole of 6, 4 allowed
    # a hole of 5, but forbidden
    assert spans["d2"] == [(Table.COILS, 3, 1), (holding, 0, 2), (holding, 7, 1)]


def test_scan_cost_is_summed_over_the_devices_of_a_class() -> None:
    costs = {
        cost.name: (cost.every_ns, cost.devices, cost.requests) for cost in compile_link_parts(SITE).costs()
    }
    assert costs == {"fast": (200_000_000, 2, 6), "slow": (60_000_000_000, 2, 2)}


def test_a_driver_has_one_device_for_all_its_scan_classes_and_opens_nothing() -> None:
    driver = make_driver(compile_link_parts(SITE), sink=RecordingSink(), clock=SystemClock())
    assert {name: (device.unit, len(device.scans)) for name, device in driver.units.items()} == {
        "d1": (1, 2),
        "d2": (2, 2),
    }
    assert driver.session.in_flight_max == 3
    assert driver.endpoint.address == "10.0.0.1:502"
    assert driver.endpoint.traffic.connects == 0
    assert driver.offline_reason("d1") == "the link is not open yet"


def test_value_too_large_for_a_request_is_a_device_problem() -> None:
    parts = compile_link_parts(
        "links: {plc: {driver: modbus, host: a, max_registers: 2}}\nscan: {normal: 1s}\n"
        'devices: {d: {link: plc, unit: 1, tags: {x: {at: "hr:0", type: float64}}}}\n'
    )
    (problem,) = parts.problems
    assert problem.path == ("devices", "d")
    assert "4 registers that must be read together, expected at most 2" in problem.found


# --- documentation ---


def test_the_sample_runs_through_check_and_through_the_planner() -> None:
    report = check(HERE / "sample.yaml", kinds())
    assert (report.errors, report.warnings) == ((), ())
    site = load(HERE / "sample.yaml", kinds())
    from drivers.modbus.assemble import compile_link

    for name, spec in site.links.items():
        devices = [device for device in site.devices.values() if device.link == name]
        assert compile_link(spec, devices, site.scans).problems == ()


def test_readme_examples_are_valid(tmp_path: Path) -> None:
    blocks = re.findall(r"^```yaml\n(.*?)^```$", (HERE / "README.md").read_text(), re.DOTALL | re.MULTILINE)
    assert blocks
    for name in ("site.pem", "gw.pem", "gw.key"):  # files that an example refers to
        (tmp_path / name).touch(mode=0o600)
    for block in blocks:
        (tmp_path / "gateway.yaml").write_text(block)
        report = check(tmp_path, kinds())
        assert (report.errors, report.warnings) == ((), ())


@pytest.mark.parametrize(
    ("written", "meant"),
    re.findall(
        r"^\| (`.*?`(?:, `.*?`)?|`\"00008\"`, in quotes) \| (\w+(?: \w+)? \d+) \|",
        (HERE / "README.md").read_text(),
        re.MULTILINE,
    ),
)
def test_readme_address_table_is_correct(written: str, meant: str) -> None:
    from drivers.modbus.address import parse

    for text in re.findall(r"`\"?(\d+)\"?`", written):
        address = parse(text)
        assert f"{address.table.name.lower().replace('_', ' ').rstrip('s')} {address.offset}" == meant


SHIFTED = """
links: {plc: {driver: modbus, host: 10.0.0.1}}
devices:
  d:
    link: plc
    unit: 1
    shift: -40000
    tags:
      power: {at: "hr:40084", type: int16, scale: {power: "hr:40085"}}
      limit: {at: "hr:40100", type: uint16, write: {}}
"""


def test_shift_moves_every_tag_its_scale_factor_and_what_is_written() -> None:
    parts = compile_link_parts(SHIFTED)
    assert parts.problems == ()
    (part,) = parts.scans
    spans = [(block.start, block.count) for block in part.plan.blocks]
    assert spans == [(84, 2), (100, 1)]
    decode = part.get_decoder(part.plan.blocks[0]).decode
    assert decode(bytes.fromhex("0019 FFFF")) == ((2.5,), 0)
    targets = WriteTargets(parts.scans)
    target = targets.get("d", "limit")
    assert target is not None
    assert (target.start, targets.get("d", "power")) == (100, None)


def test_out_of_range_shift_is_reported_with_the_tag() -> None:
    for shift, tag in (("-40085", "power at hr:40084"), ("30000", "power at hr:40084")):
        (problem,) = compile_link_parts(SHIFTED.replace("-40000", shift)).problems
        assert problem.found == f"{tag} shifted by {shift}, which is outside 0 to 65535"
