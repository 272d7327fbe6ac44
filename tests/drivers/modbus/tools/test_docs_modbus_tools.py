"""The commands in docs/connect/modbus-tools.md are valid, and its table of faults matches the simulator."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import click
import pytest

from drivers.modbus.tools.simulator.faults import MEANINGS, parse
from gateway.cli.main import cli

DOCUMENT = (Path(__file__).parents[4] / "docs/connect/modbus-tools.md").read_text()
COMMANDS = re.findall(r"^    gateway (.+)$", DOCUMENT, re.MULTILINE)


@pytest.mark.parametrize("line", COMMANDS)
def test_every_documented_command_parses(line: str) -> None:
    arguments = shlex.split(line)
    command: click.Command = cli
    while isinstance(command, click.Group):
        command = command.commands[arguments.pop(0)]
    if "--faults" in arguments:  # only prints a list and exits
        with pytest.raises(click.exceptions.Exit):
            command.make_context(line, arguments)
        return
    context = command.make_context(line, arguments)
    for rule in context.params.get("faults", ()):
        parse(rule)


def test_fault_table_matches_the_simulator() -> None:
    [table] = re.findall(r"^\| kind \| .*\n\|---\|---\|\n((?:\|.*\n)+)", DOCUMENT, re.MULTILINE)
    rows = dict(re.findall(r"^\| (\w+) \| (.+) \|$", table, re.MULTILINE))
    assert rows == {kind.value: meaning for kind, meaning in MEANINGS.items()}


def test_documented_output_matches_the_golden_file() -> None:
    golden = Path(__file__).parents[3] / "cases/probe/registers.txt"
    output = golden.read_text().replace("HOST", "127.0.0.1:5020").replace("_ ms", "0.4 ms")
    assert output.rstrip("\n") in DOCUMENT
