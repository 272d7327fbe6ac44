"""Tests for the examples in the CANopen README."""

from __future__ import annotations

import re
from pathlib import Path

from drivers.can.canopen.address import parse
from drivers.can.canopen.simulated_node import simulated_drive
from drivers.can.wire.canopen.data_types import DATA_TYPES
from tests.drivers.can.canopen_network import Network, good_values

PAGE = (Path(__file__).parents[4] / "drivers/can/canopen/README.md").read_text()


def test_the_first_example_reads_a_drive(tmp_path: Path) -> None:
    example = re.findall(r"```yaml\nversion: 1\ngateway: [^\n]*\n(.*?)```", PAGE, re.DOTALL)[0]
    example = example.replace("links:\n  machine:", "links:\n  bus:").replace("link: machine", "link: bus")
    network = Network(tmp_path, example, simulated_drive(5))
    network.run(2)
    values = network.shown["drive"].now
    assert good_values(values, "status", "velocity", "state") == [0x0250, 0, "pre-operational"]
    assert network.write("drive", "target", 100) is None


def test_documented_addresses_and_types_are_valid() -> None:
    table = PAGE.partition("| `at` |")[2].partition("\n\n")[0]
    forms = [form for line in table.splitlines()[2:] for form in re.findall("`([^`]+)`", line.split("|")[1])]
    assert len(forms) == 9
    assert all(parse(form) is not None for form in forms)
    named = PAGE.partition("Data types are ")[2].partition(".")[0]
    assert set(re.findall("`([^`]+)`", named)) <= set(DATA_TYPES)
