"""`gateway fleet import` with a real gateway, agent and installer."""

import contextlib
import os
import re
import shutil
import subprocess
import sys
import threading
import time

import pytest

from gateway.fleet.installer.installer import Installer
from gateway.fleet.installer.machine import Machine
from gateway.fleet.locations import Locations
from gateway.fleet.rollout import Policy, Window
from gateway.fleet.stick.exporting import export
from gateway.fleet.stick.reports import read_reports
from tests.fleet.agent.support import JoinedGateway
from tests.fleet.installer.sites import MAP
from tests.fleet.installer.update_rig import (
    config,  # noqa: F401 - a fixture
    start,
)
from tests.support.timeouts import scaled_timeout
from tests.system.conftest import background, make_gateway, plant  # noqa: F401 - fixtures
from tests.system.waiting import ROOT, until

pytestmark = [pytest.mark.kills, pytest.mark.interop, pytest.mark.timeout(400)]

BRIEF = Policy(watch_s=1)
MAPS = {"meters/acme-meter.yaml": MAP.format(address=100)}


@pytest.fixture
def site(make_gateway, config, repository):  # noqa: F811
    """A gateway without a server.

    Its installer starts when a request file appears, as with the systemd path unit.
    """
    gateway = make_gateway(config | {"fleet": {"stick": "automatic"}})
    site = JoinedGateway(gateway.state, repository)
    start(gateway)
    locations, has_ended = Locations.from_state_dir(gateway.state, gateway.config_dir), threading.Event()

    def path_unit():
        while not has_ended.wait(0.1):
            if locations.request.exists():
                Installer(Machine.from_locations(locations)).run()

    thread = threading.Thread(target=path_unit)
    thread.start()
    with contextlib.ExitStack() as stack:
        stack.callback(thread.join)
        stack.callback(has_ended.set)
        yield stack.enter_context(site.running())


def export_and_import(repository, stick, site, *options):
    export(repository.folder, stick, now_ms=repository.now_ms)
    return run_import(site, stick, *options)


def run_import(site, *args):
    command = [sys.executable, "-m", "gateway.cli.main", "fleet", "import", "--state", site.locations.state]
    done = subprocess.run(
        [*command, *args], capture_output=True, text=True, cwd=ROOT, timeout=scaled_timeout(120), check=False
    )
    print(done.stdout, done.stderr)
    return done.returncode, done.stdout + done.stderr


def reported_versions(stick):
    return {
        f"{entry.name} {entry.version}"
        for signed in read_reports(stick).reports
        for entry in signed.report.installed
    }


def test_import_shows_each_update_as_kept_waiting_or_rejected(repository, stick, site):
    assert "found no stick with updates" in run_import(site)[1]
    repository.roll_out("maps", "acme", "1", MAPS, policy=Policy(watch_s=3, stages=("1", "all")))
    code, output = export_and_import(repository, stick, site)
    assert code == 0
    assert re.search(
        r"acme 1 is on probation.*acme 1 was kept\nThis gateway's report was written to the stick",
        output,
        re.DOTALL,
    )
    assert "acme 1" in reported_versions(stick)
    assert not list(site.locations.agent.glob("stick-copy-*"))

    later = Window(days=((time.gmtime().tm_wday + 3) % 7,), start_minute=0, end_minute=60)
    repository.roll_out(
        "maps", "acme", "2", MAPS | {"NOTES.md": "2"}, policy=Policy(watch_s=1, windows=(later,))
    )
    code, output = export_and_import(repository, stick, site)
    assert (code, "acme 2 is waiting" in output, "acme 1" in reported_versions(stick)) == (0, True, True)
    code, output = run_import(site, stick, "--now")
    assert (code, "acme 2 was kept" in output, "acme 2" in reported_versions(stick)) == (0, True, True)

    repository.roll_out("configuration", "plant", "3", {"gateway.yaml": "devices: 7"}, policy=BRIEF)
    export(repository.folder, stick, now_ms=repository.now_ms)
    for piece in stick.rglob("pieces/*/*"):
        os.truncate(piece, 1)
    code, output = run_import(site, stick)
    assert (code, "the stick is corrupt" in output) == (1, True)
    code, output = export_and_import(repository, stick, site)
    assert code == 1
    assert re.search(r"configuration plant 3 was rejected: .*\n  gateway\.yaml:1", output)
    assert "refused" in {update.phase for update in read_reports(stick).reports[0].report.updates}


def test_stick_installs_automatically_and_another_moves_the_gateway(repository, stick, site):
    repository.roll_out("maps", "acme", "1", MAPS, policy=BRIEF)
    export(repository.folder, stick, now_ms=repository.now_ms)
    site.locations.sticks.mkdir()
    plugged = stick.rename(site.locations.sticks / "sda1")
    until(lambda: "acme 1" in reported_versions(plugged), lambda: site.log, within_s=60)
    shutil.move(plugged, stick)

    repository.move(site.locations.state.name, source="plants", destination="pumps")
    repository.roll_out("maps", "acme", "2", MAPS | {"NOTES.md": "2"}, to="pumps", policy=BRIEF)
    code, output = export_and_import(repository, stick, site)
    assert (code, "has moved to the group pumps" in output, "acme 2" in reported_versions(stick)) == (
        0,
        True,
        True,
    )
