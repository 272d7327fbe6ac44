"""A command that a new user guesses names the right one."""

import re

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli


@pytest.mark.parametrize(
    ("guess", "right"),
    [
        ("help", "gateway --help"),
        ("version", "gateway --version"),
        ("start", "gateway run"),
        ("stop", "systemctl stop edge-gateway"),
        ("logs", "journalctl -u edge-gateway"),
        ("tags", "gateway read"),
        ("get", "gateway read"),
        ("ls", "gateway read"),
        ("set", "gateway write"),
        ("sniff", "gateway can sniff"),
        ("devices", "gateway status"),
        ("config", "gateway check"),
    ],
)
def test_a_guess_is_no_alias_and_names_a_command_that_exists(guess, right):
    result = CliRunner().invoke(cli, [guess])
    assert (result.exit_code, right in result.output) == (2, True)
    assert set(re.findall(r"`gateway ([a-z]+)", result.output)) <= set(cli.commands)


def test_validate_points_to_check_for_a_configuration(tmp_path):
    (path := tmp_path / "gateway.yaml").write_text("version: 1\n")
    assert f"run: gateway check {path}" in CliRunner().invoke(cli, ["validate", str(path)]).output
