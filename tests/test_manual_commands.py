"""Every command line in the manual uses commands, options and choices that exist."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import click
import pytest
import yaml

from gateway.cli.main import cli

ROOT = Path(__file__).parent.parent
PAGES = [
    *sorted(ROOT.glob("*.md")),
    *sorted((ROOT / "docs").glob("**/*.md")),
    *sorted((ROOT / "drivers").glob("*/README.md")),
    *sorted((ROOT / "configs").glob("*/README.md")),
    *sorted((ROOT / "configs").glob("*/gateway.yaml")),
]
PLUGIN_COMMANDS = {"hwmon"}  # the driver in examples/, which is not installed here
INLINE = re.compile(r"`((?:\.venv/bin/)?gateway\s[^`]+)`")
LINE = re.compile(r"^ *(?:\$ |> )?(?:sudo )?((?:\S*/)?gateway [a-z].*)$", re.MULTILINE)


def command_lines(text: str) -> Iterator[str]:
    """Yield the command lines in backticks and those on a line of their own."""
    text = re.sub(r" \\\n\s*", " ", text)  # a command that continues on the next line
    prose = re.sub(r"^```.*?^```$", "", text, flags=re.DOTALL | re.MULTILINE)
    yield from (" ".join(span.split()) for span in INLINE.findall(prose))
    blocks = re.findall(r"^```([^\n]*)\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)
    examples = [block for language, block in blocks if language in {"console", "text", ""}]
    indented = re.findall(r"^ {4}\S.*$", prose, re.MULTILINE)
    for example in (*examples, "\n".join(indented)):
        yield from LINE.findall(example)


def subcommands(command: click.Command):
    if isinstance(command, click.Group):
        command.list_commands(click.Context(command))  # some groups load their commands lazily
    return getattr(command, "commands", None)


def command_error(line: str) -> str:
    """Return what is wrong with a command line, or an empty string if it is valid."""
    words = [word.strip("[]") for word in shlex.split(re.sub(r"[…|]", " ", line), comments=True)][1:]
    command: click.Command = cli
    while words and (others := subcommands(command)):
        name = words[0].rstrip(",")
        if name in others:
            command, words = others[name], words[1:]
        elif (
            isinstance(command, click.Group)
            and name.isalpha()
            and name.islower()
            and name not in PLUGIN_COMMANDS
        ):
            return f"no command {name!r}"
        else:  # an option, a placeholder such as TAG, or an argument
            break
    options = {name for parameter in command.params for name in parameter.opts} | {"--help"}
    unknown = [word for word in words if re.match(r"--[a-z]", word) and word.partition("=")[0] not in options]
    return f"no option {unknown[0]!r}" if unknown else ""


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_commands_and_options_exist(page: Path) -> None:
    errors = {line: command_error(line) for line in command_lines(page.read_text())}
    assert {line: reason for line, reason in errors.items() if reason} == {}


def test_checker_detects_unknown_commands_and_options() -> None:
    assert sum(len(list(command_lines(page.read_text()))) for page in PAGES) > 200
    assert command_error("gateway plan DIR --sheet x") == "no option '--sheet'"
    assert command_error("gateway journal look") == "no command 'look'"
    assert command_error("gateway probe dnp3 --host h --station 1") == "no option '--station'"
    assert command_error("gateway probe dnp3 --host h --remote 1 integrity") == ""


def test_the_ansible_task_runs_a_command_that_exists() -> None:
    page = (ROOT / "docs/gateways/fleet-enrolment.md").read_text()
    (task,) = yaml.safe_load(re.findall(r"^```yaml\n(- name:.*?)^```$", page, re.DOTALL | re.MULTILINE)[0])
    assert not command_error(shlex.join(task["ansible.builtin.command"]["argv"]))
