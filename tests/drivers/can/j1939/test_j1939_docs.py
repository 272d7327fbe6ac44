"""Tests for the examples in the J1939 README."""

from __future__ import annotations

import re
from pathlib import Path

from drivers.can.j1939.keys import J1939DeviceKeys
from drivers.can.j1939.parameters import common_parameters
from drivers.can.models import parse_address
from tests.drivers.can.j1939_bench import Bench, S

PAGE = (Path(__file__).parents[4] / "drivers/can/j1939/README.md").read_text()


def column(heading: str) -> list[str]:
    """Return the code spans in the first column of the table with this heading."""
    table = PAGE.partition(f"| {heading} |")[2].partition("\n\n")[0].replace("\\|", "¦")
    cells = [line.split("|")[1] for line in table.splitlines()[2:]]
    return [text.replace("¦", "|") for cell in cells for text in re.findall("`([^`]+)`", cell)]


def test_the_first_example_reads_an_engine() -> None:
    example = re.findall(r"```yaml\nversion: 1\ngateway: [^\n]*\n(.*?)```", PAGE, re.DOTALL)[0]
    commands = re.findall(r"```yaml\n(devices:.*?)```", PAGE, re.DOTALL)[0]
    assert Bench((example.partition("devices:")[0] + commands).replace("truck", "bus")).problems == []
    bench = Bench(example.replace("truck", "bus"))
    assert bench.problems == []
    bench.wait(S)
    bench.receive("0CF00400 F0FF7D803EFFFFFF\n18FEEF00 FFFFFF6EFFFFFFFF\n18FECA00 10FF64000103FFFF")
    values = bench.devices["engine"].now
    assert [values[tag][0] for tag in ("speed", "oil", "stop")] == [2000.0, 440.0, True]


def test_documented_addresses_and_device_keys_are_valid() -> None:
    forms = column("`at`")
    assert len(forms) == 23
    assert {parse_address(form).protocol for form in forms} == {"j1939", "signals"}
    devices = column("key")
    assert len(devices) == 4
    assert "name: engine@0x00" in devices
    assert J1939DeviceKeys(name="engine@0x00").is_j1939


def test_documented_parameter_count_matches_the_table() -> None:
    count = sum(len(message.signals) for message in common_parameters().messages)
    assert f"has {count} common ones" in " ".join(PAGE.split())
