"""Which devices are mounted, and how."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from gateway.fleet.settings import FleetSettings
from gateway.fleet.stick.mounting import BlockDevice, mount_stick, reason_to_ignore
from tests.support.peers import require

STICKS = Path("/media/edge-gateway")
SYSTEMD = Path(__file__).parents[3] / "systemd"


def disk(*parts):
    return BlockDevice("/dev/sda", children=parts)


def part(number, at=None, below=()):
    return BlockDevice(f"/dev/sda{number}", (at,), below)


@pytest.mark.parametrize(
    ("found", "in_fstab", "reason"),
    [
        (disk(part(1)), ["/dev/mmcblk0p1"], ""),
        (disk(part(1), part(2, at="/media/edge-gateway/sda2")), [], ""),
        (disk(part(1), part(2, "/")), [], "/dev/sda2 is in use at /"),
        (
            disk(part(1), part(2, below=(BlockDevice("/dev/mapper/root", ("/",)),))),
            [],
            "/dev/mapper/root is in use at /",
        ),
        (disk(part(1, at="/media/pi/STICK")), [], "/dev/sda1 is in use at /media/pi/STICK"),
        (disk(part(1)), ["/dev/sda1"], "/dev/sda1 is in /etc/fstab"),
        (disk(), [], "the device has disappeared"),
    ],
)
def test_only_a_stick_that_nothing_else_uses_is_mounted(found, in_fstab, reason):
    assert reason_to_ignore("/dev/sda1", (found,), in_fstab, STICKS) == reason


def test_no_stick_is_mounted_if_sticks_are_disabled(gateway):
    gateway.locations.settings.write_bytes(msgspec.json.encode(FleetSettings(stick="never")))
    assert "has `fleet: stick: never`" in mount_stick(Path("/dev/no-such-stick"), gateway.locations)


@pytest.mark.interop
def test_unit_named_by_the_udev_rule_passes_systemd_analyze(tmp_path):
    assert '"edge-gateway-stick@%k.service"' in (SYSTEMD / "edge-gateway-stick.rules").read_text()
    unit = tmp_path / "edge-gateway-stick@sda1.service"
    text = (SYSTEMD / "edge-gateway-stick@.service").read_text()
    unit.write_text(text.replace("/opt/edge-gateway/bin/gateway", sys.executable))
    result = subprocess.run(
        [require("systemd-analyze"), "verify", "--man=no", unit], capture_output=True, check=False
    )
    assert (result.returncode, result.stdout, result.stderr) == (0, b"", b"")


# Runs in a separate mount namespace, with exFAT from FUSE because not every kernel supports it.
SCRIPT = """
set -eu
mount -t overlay -o lowerdir=helpers:/usr/sbin overlay /usr/sbin
trap 'umount -q "$PLACE" by-hand || true' EXIT
$GATEWAY mount-stick --state state "$DEVICE"
mkfs.exfat "$DEVICE" >/dev/null
before=$(sha256sum <"$DEVICE")
$GATEWAY mount-stick --state state "$DEVICE"
test "$before" = "$(sha256sum <"$DEVICE")"
test ! -e "$PLACE"
mount -t exfat "$DEVICE" by-hand
mkdir 'by-hand/Für Pumpwerk'
$GATEWAY export repository 'by-hand/Für Pumpwerk'
$GATEWAY mount-stick --state state "$DEVICE"
umount by-hand
$GATEWAY mount-stick --state state "$DEVICE"
stat --format "mode %a" "$PLACE"/*/*/README.txt
"$PYTHON" -c '
from pathlib import Path
from gateway.fleet.locations import Locations
from gateway.fleet.report import Report
from gateway.fleet.stick import folder, importing, reports
locations = Locations.from_state_dir(Path("state").absolute())
[found] = folder.find_sticks(locations)
importing.import_stick(found, locations)
for serial in 1, 2:
    reports.write_report(found, Report(gateway="pump-1", group="plants", serial=serial), locations)
print("serial", reports.read_reports(found).reports[0].report.serial)'
"""


@pytest.mark.interop
def test_real_exfat_stick_mounts_only_with_updates_and_receives_reports(tmp_path, repository, gateway):
    helper = require("exfat-fuse")
    if os.geteuid() != 0 or not Path("/dev/loop-control").exists():
        pytest.skip("needs root and loop devices")
    repository.roll_out("maps", "AUX", "2.", {"a.yaml": b"a"})
    for name in ("helpers", "by-hand"):
        (tmp_path / name).mkdir()
    (tmp_path / "helpers/mount.exfat").write_text(f'#!/bin/sh\necho "$4" >>options\nexec {helper} "$@"\n')
    (tmp_path / "helpers/mount.exfat").chmod(0o755)
    image = tmp_path / "stick.img"
    image.write_bytes(bytes(8 << 20))
    device = subprocess.check_output(["losetup", "--find", "--show", image], text=True).strip()
    names = {
        "DEVICE": device,
        "PLACE": gateway.locations.sticks / Path(device).name,
        "PYTHON": sys.executable,
        "GATEWAY": f"{sys.executable} -m gateway.cli.main fleet",
    }
    script = "".join(f"{name}={shlex.quote(str(value))}\n" for name, value in names.items()) + SCRIPT
    try:
        done = subprocess.run(
            ["unshare", "--mount", "sh", "-c", script],
            cwd=tmp_path,
            capture_output=True,
            text=True,
            check=False,
        )
    finally:
        subprocess.run(["losetup", "--detach", device], check=True)
    assert done.returncode == 0, done.stdout + done.stderr
    for message in (
        "found no file system",
        "it has no updates",
        "is in use at",
        "has updates in",
        "mode 600",
        "serial 2",
    ):
        assert message in done.stdout
    # exfat-fuse drops some options, so they are recorded from its command line.
    *_, probing, last = (set(line.split(",")) for line in (tmp_path / "options").read_text().splitlines())
    assert {"ro", "nosuid", "nodev", "noexec"} <= probing
    assert {"rw", "nosuid", "nodev", "noexec"} <= last
    assert gateway.install() == {"AUX": {"a.yaml": b"a"}}
