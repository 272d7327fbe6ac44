"""Tests of the unit files, partly with systemd's own tools."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from gateway.api.management.service import CONSOLE_USER, STORAGE_USER
from gateway.config.plugin_files.names import DEFAULT_DIRECTORY
from gateway.fleet.locations import Locations
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

SYSTEMD = Path(__file__).parents[2] / "systemd"
UNIT = SYSTEMD / "edge-gateway.service"
EXPOSURE_MAX = 2.5


def analyze(*arguments: str) -> subprocess.CompletedProcess[str]:
    program = require("systemd-analyze")
    return subprocess.run(
        [program, *arguments], capture_output=True, text=True, timeout=scaled_timeout(60), check=False
    )


def exposure(unit: Path) -> float:
    result = analyze("security", "--offline=true", "--no-pager", str(unit))
    level = re.search(r"Overall exposure level for \S+: ([0-9.]+)", result.stdout)
    assert level is not None, result.stdout + result.stderr
    return float(level[1])


def local_unit(tmp_path: Path, text: str) -> Path:
    """Write a copy of the unit, under the same name, that starts a program which exists on this machine."""
    unit = tmp_path / UNIT.name
    unit.write_text(re.sub(r"/opt/edge-gateway/(bin|libexec)/\w+", f"{sys.executable} -m gateway", text))
    return unit


@pytest.mark.interop
def test_exposure_level_is_within_the_limit(tmp_path: Path) -> None:
    assert exposure(UNIT) <= EXPOSURE_MAX
    weak = local_unit(tmp_path, UNIT.read_text().replace("\nUser=edge-gateway", "\nUser=root"))
    assert exposure(weak) > EXPOSURE_MAX, "weakening the unit file did not raise the exposure level"


@pytest.mark.interop
def test_unit_passes_systemd_verify(tmp_path: Path) -> None:
    good = analyze("verify", "--man=no", str(local_unit(tmp_path, UNIT.read_text())))
    assert (good.returncode, good.stdout, good.stderr) == (0, "", "")
    bad = analyze(
        "verify", "--man=no", str(local_unit(tmp_path, UNIT.read_text().replace("PrivateTmp", "PrivateTemp")))
    )
    assert "PrivateTemp" in bad.stderr


@pytest.mark.interop
def test_can_interface_unit_passes_systemd_verify(tmp_path: Path) -> None:
    unit = tmp_path / "edge-gateway-can@can0.service"
    unit.write_text((SYSTEMD / "edge-gateway-can@.service").read_text())
    good = analyze("verify", "--man=no", str(unit))
    assert (good.returncode, good.stdout, good.stderr) == (0, "", "")
    unit.write_text(unit.read_text().replace("ExecStart=ip ", "ExecStart=no-such-program "))
    assert "no-such-program" in analyze("verify", "--man=no", str(unit)).stderr


COMPANION_UNITS = {"edge-gateway-console.service": CONSOLE_USER, "edge-gateway-storage.service": STORAGE_USER}


@pytest.mark.interop
@pytest.mark.parametrize("unit", COMPANION_UNITS)
def test_exposure_level_of_companion_services_is_within_the_limit(unit: str) -> None:
    assert exposure(SYSTEMD / unit) <= EXPOSURE_MAX


@pytest.mark.parametrize("unit", COMPANION_UNITS)
def test_companion_services_have_their_own_user_and_cannot_read_gateway_files(unit: str) -> None:
    text = (SYSTEMD / unit).read_text()
    assert f"\nUser={COMPANION_UNITS[unit]}\n" in text
    assert f"\nUser={COMPANION_UNITS[unit]}\n" not in UNIT.read_text()
    hidden = re.search(r"^InaccessiblePaths=(.*)$", text, re.MULTILINE)
    assert hidden is not None
    assert set(hidden[1].split()) == {"-/etc/edge-gateway", "-/var/lib/edge-gateway"}


def test_gateway_can_write_its_configuration_but_not_access_root_credentials() -> None:
    lines = UNIT.read_text().splitlines()
    assert "ReadWritePaths=/etc/edge-gateway" in lines
    assert "InaccessiblePaths=/etc/edge-gateway/credentials" in lines


def test_can_interface_is_set_up_before_the_gateway_and_on_hotplug() -> None:
    text = (SYSTEMD / "edge-gateway-can@.service").read_text()
    assert "Before=edge-gateway.service\n" in text
    assert text.count("sys-subsystem-net-devices-%i.device") == 3  # BindsTo, After and WantedBy


def test_hardening_leaves_the_access_that_the_gateway_needs() -> None:
    text = UNIT.read_text()
    families = re.search(r"^RestrictAddressFamilies=(.*)$", text, re.MULTILINE)
    assert families is not None
    assert {"AF_CAN", "AF_INET", "AF_INET6", "AF_UNIX"} <= set(families[1].split())
    allowed = set(re.findall(r"^DeviceAllow=char-(\S+) rw$", text, re.MULTILINE))
    assert {"ttyUSB", "ttyACM", "ttyAMA", "ttyS"} <= allowed
    modules = "modprobe@usbserial.service modprobe@cdc_acm.service"
    assert f"Wants={modules}\nAfter={modules}\n" in text, (
        "a class that is not loaded is not allowed later either"
    )
    assert "AmbientCapabilities=CAP_NET_BIND_SERVICE" in text
    assert "ProcSubset=pid" not in text, "the journal reads the boot id"
    assert "PrivateUsers=yes" not in text, "ports below 1024 are the machine's"
    assert "RestartPreventExitStatus=78" in text


@pytest.mark.interop
@pytest.mark.parametrize("name", ["agent", "fleet-server", "installer", "rauc"])
def test_the_units_of_the_fleet_are_hardened(name: str) -> None:
    assert exposure(SYSTEMD / f"edge-gateway-{name}.service") <= EXPOSURE_MAX


@pytest.mark.parametrize("name", ["edge-gateway", "edge-gateway-agent", "edge-gateway-storage"])
def test_units_that_need_the_state_of_the_clock_can_read_it_but_not_set_it(name: str) -> None:
    text = (SYSTEMD / f"{name}.service").read_text()
    assert "\nProtectClock=" not in text
    # A later line overrides an earlier one, and @privileged contains both calls.
    assert re.findall(r"(?m)^SystemCallFilter=(.*)", text)[-1] == "adjtimex clock_adjtime"
    assert re.findall(r"(?m)^CapabilityBoundingSet=(.*)", text) == ["CAP_NET_BIND_SERVICE"]


def test_fleet_path_units_watch_the_right_files() -> None:
    locations = Locations()
    starts = {
        "agent": locations.settings,
        "fleet-server": locations.server_settings,
        "installer": locations.request,
    }
    for name, file in starts.items():
        assert f"\nPathExists={file}\n" in (SYSTEMD / f"edge-gateway-{name}.path").read_text()


def test_only_the_installer_enrolment_and_reset_may_write_releases() -> None:
    writes = re.compile(r"^ReadWritePaths=.*/opt/edge-gateway", re.MULTILINE)
    writers = sorted(unit.name for unit in SYSTEMD.glob("*.service") if writes.search(unit.read_text()))
    assert writers == [f"edge-gateway-{name}.service" for name in ("enrol", "installer", "reset")]
    assert "\nPrivateNetwork=yes\n" in (SYSTEMD / writers[1]).read_text()


def test_no_unit_needs_a_writable_disk_for_its_devices() -> None:
    """systemd 252 prepares a private /dev in /tmp."""
    assert [unit.name for unit in SYSTEMD.glob("*.service") if "PrivateDevices=" in unit.read_text()] == []


@pytest.mark.parametrize(
    "name", ["", "-console", "-agent", "-installer", "-fleet-server", "-storage", "-enrol", "-reset"]
)
def test_no_service_can_write_to_the_plug_in_directory(name) -> None:
    lines = (SYSTEMD / f"edge-gateway{name}.service").read_text().splitlines()
    writable = [path for line in lines if line.startswith("ReadWritePaths=") for path in line[15:].split()]
    assert "ProtectSystem=strict" in lines
    assert not [path for path in writable if DEFAULT_DIRECTORY.is_relative_to(path.lstrip("-"))]
