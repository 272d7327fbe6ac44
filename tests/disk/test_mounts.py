"""Whether a directory outlasts a reboot, on real mounts in a private namespace."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from gateway.disk.mounts import memory_mount

ASK = (
    "import sys, pathlib; from gateway.disk.mounts import memory_mount;"
    "mount = memory_mount(pathlib.Path(sys.argv[1])); print(mount and mount.file_system)"
)
MEMORY = 'mount -t tmpfs -o size=1m tmpfs "$PWD/the upper"'
OVERLAY = (
    'mkdir "the upper/data" "the upper/work" && mount -t overlay -o'
    ' "lowerdir=$PWD/card,upperdir=$PWD/the upper/data,workdir=$PWD/the upper/work" overlayroot root'
)
NOT_PERMITTED = 77


@pytest.mark.parametrize(
    ("mounts", "expected"),
    [
        pytest.param("true", "None", id="a disk"),
        pytest.param("mount -t tmpfs tmpfs root", "tmpfs", id="a tmpfs"),
        pytest.param(f"{MEMORY} && {OVERLAY}", "overlay", id="raspi-config's overlay"),
        pytest.param(
            f"{MEMORY} && {OVERLAY} && mkdir root/var && mount --bind root/var root/var",
            "overlay",
            id="the same in systemd's sandbox",
        ),
        pytest.param(
            f"{MEMORY} && {OVERLAY} && mkdir root/var && mount --bind card root/var",
            "None",
            id="a partition that the overlay leaves out",
        ),
        pytest.param(OVERLAY, "None", id="a container on a disk"),
        pytest.param(f"{OVERLAY} && {MEMORY}", "None", id="a container with a tmpfs at the host's path"),
    ],
)
def test_state_is_in_memory_only_if_its_changes_are(tmp_path: Path, mounts: str, expected: str) -> None:
    if memory_mount(tmp_path):
        pytest.skip("needs a temporary directory on a disk")
    for name in ("card", "the upper", "root"):
        (tmp_path / name).mkdir()
    script = f'cd "$0" && {mounts} || exit {NOT_PERMITTED}; cd "$OLDPWD" && exec "$@"'
    ask = [sys.executable, "-c", ASK, str(tmp_path / "root/var/not yet created")]
    result = subprocess.run(
        ["unshare", "--map-root-user", "--mount", "sh", "-c", script, str(tmp_path), *ask],
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode == NOT_PERMITTED or result.stderr.startswith("unshare:"):
        pytest.skip(f"cannot mount: {result.stderr}")
    assert result.stdout.strip() == expected, result.stderr
