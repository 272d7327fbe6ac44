"""Run `gateway fleet` commands in this process."""

from __future__ import annotations

from click.testing import CliRunner

from gateway.cli.main import cli


def run(state, *args):
    return CliRunner().invoke(cli, ["fleet", *args, "--state", str(state)], catch_exceptions=False)
