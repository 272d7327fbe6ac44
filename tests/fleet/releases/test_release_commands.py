"""The output of `gateway fleet release` and `gateway service status`."""

from __future__ import annotations

import sys

import pytest
from click.testing import CliRunner

from gateway.cli.services.service_install import CommandOutput, HostSystem
from gateway.cli.services.service_status import service_report
from gateway.config.plugins.installing import install_instructions
from gateway.fleet.cli import releases as commands
from gateway.fleet.errors import FleetError, UpdateRejectedError
from gateway.fleet.releases import launcher, releases
from tests.fleet.releases.programs import Programs

RUNS = "LoadState=loaded\nActiveState=active\nUnitFileState=enabled\n"


@pytest.fixture(autouse=True)
def _here(programs: Programs, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(commands, "_locations", lambda: programs.locations)


def run_release(*args: str) -> tuple[int, str]:
    result = CliRunner().invoke(commands.release, args, catch_exceptions=False)
    return result.exit_code, result.output


def test_status_shows_probation_and_why_it_ended(programs: Programs) -> None:
    assert run_release("status") == (0, "release   none: the gateway runs as originally installed\n")
    second, first = programs.start_probation("2")[:12], (programs.releases.state().last_good or "")[:12]
    launcher.count_start(str(programs.home))
    assert run_release("status") == (
        0,
        f"release   2 ({second}), on probation: 1 of 3 starts\nbefore    1 ({first})\n",
    )
    for _ in range(3):
        launcher.count_start(str(programs.home))
    assert (
        "rollback  the last release on probation was rolled back because the gateway was started 3 times"
        in run_release("status")[1]
    )


def test_unsigned_code_is_allowed_temporarily_and_shown_in_status(programs: Programs) -> None:
    assert "version 1 is now the current release" in run_release("adopt")[1]
    programs.file("extra").touch()
    run_release("allow-unsigned", "--by", "erik")
    code, text = run_release("status")
    assert (code, "extra was added" in text, "erik allowed it" in text) == (1, True, True)
    assert programs.launch("run").returncode == 0
    run_release("forbid-unsigned")
    assert programs.launch("run").returncode == launcher.EXIT_UNSIGNED
    with pytest.raises(FleetError, match="expected 1s to 7d"):
        run_release("allow-unsigned", "--for", "8d")


def test_service_status_shows_the_release_and_a_failing_unit(programs: Programs) -> None:
    programs.releases.ensure_first_release()
    (programs.work / "var/lib/edge-gateway-updates").mkdir(parents=True)
    (programs.work / "opt").mkdir()
    (programs.work / "opt/edge-gateway").symlink_to(programs.home)
    states = {
        "edge-gateway-agent.service": "SubState=auto-restart",
        "edge-gateway-installer.service": "",
        "edge-gateway-enrol.service": "",
    }
    report = service_report(
        HostSystem(programs.work, lambda *command: CommandOutput(0, states.get(command[2], RUNS)))
    )
    assert report.lines[-2].startswith("  release   1 (")
    assert report.lines[-1] == "  fleet     running: fleet server"
    assert [finding.found for finding in report.findings] == ["the agent is failing"]


def test_service_without_the_launcher_rejects_releases(
    programs: Programs, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(releases, "INSTALLED_PROGRAMS", programs.home)
    (programs.home / "launcher.py").unlink()
    with pytest.raises(UpdateRejectedError, match="runs from a virtual environment"):
        releases.Releases(programs.locations).prepare(programs.tree("2"))


def test_install_hint_never_suggests_pip_inside_a_release(
    programs: Programs, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert install_instructions("can").startswith("pip --python ")
    programs.releases.ensure_first_release()
    monkeypatch.setattr(sys, "prefix", str(programs.file("")))
    assert install_instructions("can").startswith("install a Debian package that was built with can ")
