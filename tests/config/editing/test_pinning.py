"""Forms and `gateway addresses` keep served addresses in place."""

from __future__ import annotations

import pytest
from click.testing import CliRunner

from gateway.cli.addresses import addresses
from gateway.config.editing.operations import Operation, apply_operations
from gateway.config.editing.workspace import Workspace
from gateway.config.load import load
from gateway.config.resolve.served_tables import served_table
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds

SITE = """version: 1
gateway: {name: g}
links:
  bus: {driver: modbus, host: "127.0.0.1:502"}
  hmi2: {driver: modbus, role: server, listen: "127.0.0.1:5020"}
  scada: {driver: iec104, role: server, listen: "127.0.0.1:2404"}
templates:
  pump: {tags: {sp: {at: "hr:0", type: int16, write: {}}}}
devices:
  p1: {link: bus, unit: 1, use: pump}
  p2: {link: bus, unit: 2, use: pump}
  p3: {link: bus, unit: 3, use: pump}
expose:
  - link: hmi2
    unit: 1
    points:
      # for the panel
      p*/*: {at: 40001, type: int32, quality: "hr:100", stride: 2}
      p3/sp: {at: "hr:50", type: int16}
bridge:
  - {from: "p*/sp", to: {point: "hmi2/ir:10", unit: 1, type: int16, stride: -1}}
  - from: "p*/sp"
    expr: value / 2
    to: {point: scada/100, common_address: 1, type: float, write: true, command_at: 500, stride: 10}
"""
WITHOUT_FIRST = SITE.replace("  p1: {link: bus, unit: 1, use: pump}\n", "")


@pytest.fixture
def file(tmp_path):
    (tmp_path / "gateway.yaml").write_text(SITE)
    return tmp_path / "gateway.yaml"


def served(file):
    table = served_table(compile_site(load(file, kinds())).site)
    return {str(span): row.tag for rows in table.servers.values() for row in rows for span in row.spans}


def edit(file, *operation):
    file.write_bytes(apply_operations(Workspace(file, {}, kinds()), [Operation(*operation)]).files[file.name])
    return file.read_text()


def run(file, *arguments):
    return CliRunner().invoke(addresses, [*map(str, arguments), "--config", file, "--state", file.parent])


def test_removing_a_device_keeps_all_other_addresses(file):
    before = served(file)
    assert "# for the panel" in edit(file, "remove", ("devices", "p1"))
    assert served(file) == {at: tag for at, tag in before.items() if tag != "p1/sp"}


def test_new_tags_get_free_addresses(file):
    before = served(file)
    assert (
        edit(file, "add", ("templates", "pump", "tags", "n"), {"at": "hr:1", "type": "int16"}).count("*") == 2
    )
    added = {f"unit 1 hr:{base + 2 * n}": f"p{n}/n" for base in (4, 104) for n in (1, 2, 3)}
    assert served(file) == before | added


@pytest.mark.parametrize(
    "operation",
    [
        ("add", ("devices", "p4"), {"link": "bus", "unit": 4, "use": "pump"}),
        ("rename", ("devices", "p1"), "p9"),
        ("set", ("expose", 0, "points", "p*/*", "at"), 40003),
        ("set", ("expose", 0, "points", "p*/*", "quality"), "hr:102"),
    ],
)
def test_patterns_stay_unless_an_address_moves_as_a_side_effect(file, operation):
    assert edit(file, *operation).count("p*/") == 3


def test_a_move_is_accepted_beforehand_for_gateways_with_other_hosts(file):
    previous = file.with_name("previous.yaml")
    previous.write_text(SITE)
    file.write_text(WITHOUT_FIRST)
    assert "hmi2: unit 1 hr:0 from p1/sp to p2/sp" in run(file, "accept", "--previous", previous).output
    for path in (file, previous):
        path.write_text(path.read_text().replace("127.0.0.1", "127.0.0.2"))
    assert run(file, "accept", "--previous", previous).output == "No move needs to be accepted.\n"


def test_pinning_needs_the_earlier_addresses(file):
    before = served(file)
    assert "--previous" in str(run(file, "pin").exception)
    assert "Nothing was written" in run(file, "pin", "--previous", file, "--dry-run").output
    assert file.read_text() == SITE
    assert "Pinned 9 tags" in run(file, "pin", "--previous", file).output
    assert "*" not in file.read_text()
    assert served(file) == before
