"""`script/setup` prefers the system's Python build, and leaves the services of peers off."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

import pytest

SETUP = (Path(__file__).parents[1] / "script" / "setup").read_text()
SYSTEM_PYTHON = Path("/usr/bin/python3").resolve()


def chosen(folder: Path, **variables: str) -> str:
    """Return the interpreter that the script's functions choose when `folder` is first on PATH."""
    functions = re.search(r"^is_new_enough\(\).*?^system_build_of\(\).*?^}$", SETUP, re.MULTILINE | re.DOTALL)
    assert functions is not None
    program = f'have() {{ command -v "$1" >/dev/null; }}\n{functions[0]}\nfind_python'
    env = {"PATH": f"{folder}:{os.defpath}", **variables}
    (folder / ".python-version").write_text("3.99\n")
    done = subprocess.run(
        ["sh", "-eu", "-c", program], cwd=folder, env=env, capture_output=True, text=True, check=True
    )
    return done.stdout.strip()


@pytest.mark.integration
def test_system_python_is_preferred_to_another_build_unless_overridden(tmp_path: Path) -> None:
    if (
        not SYSTEM_PYTHON.exists()
        or subprocess.run([SYSTEM_PYTHON, "-c", "import ensurepip"], check=False).returncode
    ):
        pytest.skip(f"{SYSTEM_PYTHON} is missing, or makes no virtual environments")
    other = tmp_path / "python3"
    other.write_text(f'#!/bin/sh\nexec {SYSTEM_PYTHON} "$@"\n')
    other.chmod(0o755)
    assert chosen(tmp_path) == str(SYSTEM_PYTHON)
    assert chosen(tmp_path, PYTHON=str(other)) == str(other)


def test_the_version_of_the_project_is_preferred_to_python3(tmp_path: Path) -> None:
    for name in ("python3", "python3.99"):
        (tmp_path / name).write_text('#!/bin/sh\necho "$0"\n')
        (tmp_path / name).chmod(0o755)
    assert chosen(tmp_path) == str(tmp_path / "python3.99")


# Installs two packages with a service each, on a copy-on-write view of this machine's files.
INSTALL = r"""
mount -t tmpfs tmpfs "$1"
cd "$1"
for top in etc usr var; do
    mkdir $top $top.work
    mount -t overlay overlay -o "lowerdir=/$top,upperdir=$top,workdir=$top.work" /$top || exit 77
done
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /var/lib/apt/lists
rm -f /usr/sbin/policy-rc.d
for name in gwtest-own gwtest-peer; do
    mkdir -p $name/DEBIAN $name/usr/lib/systemd/system
    printf 'Package: %s\nVersion: 1\nArchitecture: all\nMaintainer: x\nDescription: x\n' $name \
        >$name/DEBIAN/control
    printf '[Install]\nWantedBy=multi-user.target\n' >$name/usr/lib/systemd/system/$name.service
    printf '#!/bin/sh\ndeb-systemd-helper enable %s.service\n' $name >$name/DEBIAN/postinst
    echo "/usr/sbin/policy-rc.d $name start; [ \$? = 101 ] || touch /run/$name" >>$name/DEBIAN/postinst
    chmod 755 $name/DEBIAN $name/DEBIAN/postinst
    dpkg-deb --build $name >&2
done
dpkg --install gwtest-own.deb >&2
"$2" ./gwtest-own.deb ./gwtest-peer.deb >&2
test -e /usr/lib/systemd/system/gwtest-peer.service
find /etc/systemd/system /run /usr/sbin -name 'gwtest-*' -o -name policy-rc.d
"""


@pytest.mark.integration
def test_peers_are_installed_without_starting_or_enabling_their_services(tmp_path: Path) -> None:
    isolated = ["unshare", "--mount", "--net"]
    if subprocess.run([*isolated, "apt-get", "--version"], capture_output=True, check=False).returncode:
        pytest.skip("needs root, namespaces and apt-get")
    script = Path(__file__).parents[1] / "script/install-packages"
    command = [*isolated, "sh", "-euc", INSTALL, "sh", tmp_path, script]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode == 77:
        pytest.skip("needs overlayfs")
    own_service = ["/etc/systemd/system/multi-user.target.wants/gwtest-own.service", "/run/gwtest-own"]
    assert done.stdout.split() == own_service, done.stderr
