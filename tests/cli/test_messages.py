"""Help pages, usage errors and hints are complete and readable."""

from __future__ import annotations

from collections.abc import Iterator

import click
import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.config.parsing.scalars import closest_match


def help_pages(command: click.Command, path: str) -> Iterator[tuple[str, str]]:
    """Yield the path and help of a command and of all commands below it, including those of drivers."""
    # click caches the help option, so other names here would change the command for later tests
    context = click.Context(command, info_name=path, **cli.context_settings)
    yield path, command.get_help(context)
    if isinstance(command, click.Group):
        children = {name: command.get_command(context, name) for name in command.list_commands(context)}
    else:
        children = dict(getattr(command, "commands", {}))
    for name, child in children.items():
        assert child is not None
        yield from help_pages(child, f"{path} {name}")


def test_no_help_page_contains_a_control_character() -> None:
    pages = dict(help_pages(cli, "gateway"))
    assert "gateway probe iec104" in pages
    assert [path for path, text in pages.items() if any(c < " " for c in text.replace("\n", ""))] == []


@pytest.mark.parametrize(
    "line",
    [
        "frames x --for 5",
        "plan configs/demo --answer-time 5",
        "plan configs/demo --share 5",
        "plan configs/demo --card big",
        "plan configs/demo --endurance long",
    ],
)
def test_usage_error_names_the_option(line: str, request: pytest.FixtureRequest) -> None:
    words = [str(request.config.rootpath / word) if "/" in word else word for word in line.split()]
    result = CliRunner().invoke(cli, words)
    assert result.exit_code == 2
    assert f"Invalid value for '{words[-2]}'" in result.output


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("float", "float32"),
        ("REAL", "float32"),
        ("double", "float64"),
        ("int", "int16"),
        ("flaot64", "float64"),
    ],
)
def test_hint_for_a_type_has_the_usual_width(name: str, expected: str) -> None:
    assert closest_match(name, ["int16", "int32", "int64", "float32", "float64"]) == expected
