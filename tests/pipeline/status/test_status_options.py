"""The headline and the options of `gateway status`."""

from __future__ import annotations

from pathlib import Path

from click.testing import CliRunner

from gateway.cli.status import StatusReport, render, status


def test_the_headline_names_a_site_only_if_there_is_one() -> None:
    def headline(site: str) -> str:
        return str(next(render(StatusReport(state="ok", gateway="gw", site=site, version="1"))))

    assert headline("").startswith("gw is ok  (version 1, up ")
    assert headline("hall").startswith("gw is ok  (site hall, version 1, up ")


def test_state_selects_the_control_socket(tmp_path: Path) -> None:
    result = CliRunner().invoke(status, ["--state", str(tmp_path), "--json"])
    assert result.exit_code == 3
    assert str(tmp_path / "control") in result.output
    assert CliRunner().invoke(status, ["--state", str(tmp_path), "--url", "unix:x"]).exit_code == 2
