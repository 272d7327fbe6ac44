"""A test machine: a Debian root that systemd-nspawn boots, and that is shut down with all its processes."""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import subprocess
import tempfile
import time
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Final, TypeVar

from tests.support.timeouts import Deadline

T = TypeVar("T")

# Debian version → suite and Python version
RELEASES: Final = {"12": ("bookworm", "3.11"), "13": ("trixie", "3.13")}
SUITE, PYTHON_SERIES = RELEASES[os.environ.get("DEBIAN", "12")]
PACKAGES: Final = (
    "systemd-sysv,dbus,python3,ca-certificates,mosquitto,mosquitto-clients,e2fsprogs,procps,rauc,rauc-service"
)
BOOT_S: Final = 60.0
COMMAND_S: Final = 300.0  # long enough for dpkg on a shared machine
POLL_S: Final = 0.1
PROGRAMS: Final = {
    "debootstrap": "debootstrap",
    "systemd-nspawn": "systemd-container",
    "nsenter": "util-linux",
    "cc": "gcc",
    "dpkg-deb": "dpkg",
    "mkfs.ext4": "e2fsprogs",
    "fsfreeze": "util-linux",
}


def missing() -> list[str]:
    """Return the Debian packages whose programs are not installed."""
    programs = PROGRAMS | ({"gpg": "gpg", "gpg-agent": "gpg-agent"} if os.environ.get("LONG") else {})
    return sorted({package for program, package in programs.items() if shutil.which(program) is None})


def until(true: Callable[[], T], description: str, *, within_s: float, every_s: float = POLL_S) -> T:
    """Poll `true` and return its first truthy result.

    On timeout, raise `AssertionError` with `description`.
    """
    limit = Deadline(within_s)
    while True:
        if result := true():
            return result
        if limit.has_expired():
            raise AssertionError(f"not within {within_s:g} s: {description}")
        time.sleep(every_s)


def cache_directory() -> Path:
    """Return the cache directory for files that take minutes to build and never change."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "edge-gateway"
    cache.mkdir(parents=True, exist_ok=True)
    return cache


def cached_root() -> tuple[Path, float]:
    """Return a fresh Debian root, which is built once and cached, and the seconds spent building it."""
    cache = cache_directory()
    root = cache / f"{SUITE}-appliance-{zlib.crc32(PACKAGES.encode()):08x}"
    if root.is_dir():
        return root, 0.0
    started = time.monotonic()
    partial = Path(tempfile.mkdtemp(prefix=f"{root.name}.", dir=cache))
    partial.chmod(0o755)
    command = ["debootstrap", "--variant=minbase", f"--include={PACKAGES}", SUITE, str(partial)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=1800, check=False)
    if done.returncode:
        shutil.rmtree(partial)
        raise AssertionError(f"debootstrap {SUITE}: {(done.stdout + done.stderr)[-600:]}")
    try:
        partial.rename(root)
    except OSError:  # another process finished first
        shutil.rmtree(partial)
    return root, time.monotonic() - started


def python_for_package() -> str:
    """Return `PYTHON` for `script/package`: the system's if it has the right version, else the root's own."""
    if (system := Path(f"/usr/bin/python{PYTHON_SERIES}")).exists():
        return str(system)
    root = cached_root()[0]
    loader = next(root.glob("usr/lib/*-linux-gnu/ld-linux-*"))
    wrapper = root.with_name(f"{root.name}.python")
    # With the root's C library. --argv0 makes the wrapper `sys.executable`, for child processes.
    command = ["env", f"PYTHONHOME={root}/usr", loader, "--library-path", loader.parent, "--argv0", wrapper]
    command += [root / f"usr/bin/python{PYTHON_SERIES}", "-B"]
    wrapper.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n')
    wrapper.chmod(0o755)
    return str(wrapper)


class Machine:
    """Boots a copy of a root, in a private network that has only loopback."""

    def __init__(self, root: Path, work: Path) -> None:
        self.root: Final = work / "root"
        self._work: Final = work
        subprocess.run(["cp", "-aT", "--reflink=auto", str(root), str(self.root)], check=True)
        self._nspawn: subprocess.Popen[bytes] | None = None
        self._leader = 0
        self._disk: Path | None = None
        self._is_frozen = False
        self.disk_reason = ""  # why no freezable disk is available

    def simulate_synchronised_clock(self) -> None:
        """Make the clock appear synchronised to every process that is allowed to query it."""
        library, source = "usr/lib/synchronised_clock.so", Path(__file__).with_name("synchronised_clock.c")
        subprocess.run(["cc", "-shared", "-fPIC", "-o", self.root / library, source], check=True)
        (self.root / "etc/ld.so.preload").write_text(f"/{library}\n")

    def make_disk(self, size_mb: int = 400) -> None:
        """Create a separate disk that can be frozen. If that fails, `disk_reason` says why."""
        image, mount = self._work / "disk.img", self._work / "disk"
        mount.mkdir()
        for command in (
            ["truncate", "-s", f"{size_mb}M", str(image)],
            ["mkfs.ext4", "-q", str(image)],
            ["mount", "-o", "loop", str(image), str(mount)],
        ):
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            if done.returncode:
                self.disk_reason = done.stderr.strip()
                return
        self._disk = mount

    @property
    def has_disk(self) -> bool:
        """Whether `make_disk` has succeeded."""
        return self._disk is not None

    def freeze(self) -> None:
        """Freeze the disk, so that all writes to it block."""
        subprocess.run(["fsfreeze", "--freeze", str(self._disk)], check=True, timeout=20)
        self._is_frozen = True

    def thaw(self) -> None:
        """Unfreeze the disk."""
        if self._is_frozen:
            subprocess.run(["fsfreeze", "--unfreeze", str(self._disk)], check=True, timeout=20)
            self._is_frozen = False

    def boot(self, *options: str, disk_at: str = "", is_waited_for: bool = True) -> None:
        """Boot, passing `options` to systemd-nspawn.

        Wait until systemd has started everything or, if `is_waited_for` is false, until it accepts commands.
        """
        binds = [f"--bind={self._disk}:{disk_at}"] if self._disk is not None else []
        up = {"running", "degraded"} if is_waited_for else {"running", "degraded", "starting"}
        log = (self._work / "boot.log").open("wb")
        self._nspawn = subprocess.Popen(
            ["systemd-nspawn", "-q", "-D", str(self.root), "--register=no", "--keep-unit",
             # The clock is the host's: the machine may read its state, but never set it.
             "--system-call-filter=adjtimex clock_adjtime", "--drop-capability=CAP_SYS_TIME",
             "--console=pipe", "--kill-signal=SIGRTMIN+3", *binds, *(options or ["--private-network"]), "-b"],
            stdin=subprocess.DEVNULL, stdout=log, stderr=log,
        )  # fmt: skip
        log.close()
        children = Path(f"/proc/{self._nspawn.pid}/task/{self._nspawn.pid}/children")

        def is_up() -> bool:
            assert self._nspawn is not None
            if self._nspawn.poll() is not None:
                raise AssertionError(f"it does not boot: {(self._work / 'boot.log').read_text()[-600:]}")
            pids = children.read_text().split()
            if not pids:
                return False
            self._leader = int(pids[0])
            return self.run("systemctl", "is-system-running", check=False).strip() in up

        until(is_up, "the machine is up", within_s=BOOT_S)

    def run(self, *command: str, check: bool = True, within_s: float = COMMAND_S, stdin: str = "") -> str:
        """Run a command in the machine and return its output.

        Raises `AssertionError` on failure if `check` is set.
        """
        enter = ["nsenter", "-t", str(self._leader), "-m", "-u", "-i", "-n", "-p", "-r", "-w", "--"]
        clean = ["env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LC_ALL=C.UTF-8",
                 "DEBIAN_FRONTEND=noninteractive"]  # fmt: skip
        done = subprocess.run(
            [*enter, *clean, *command],
            input=stdin,
            capture_output=True,
            text=True,
            timeout=within_s,
            check=False,
        )
        if check and done.returncode:
            raise AssertionError(f"{' '.join(command)}: exit {done.returncode}\n{done.stdout}{done.stderr}")
        return done.stdout + done.stderr

    def apt(self, *arguments: str) -> None:
        """Run apt-get non-interactively, without recommended packages because the machine has no network."""
        self.run("sh", "-c", 'exec apt-get -y --no-install-recommends "$@" </dev/null', "sh", *arguments)

    def show(self, name: str, unit: str = "edge-gateway") -> str:
        """Return one property of a unit."""
        return self.run("systemctl", "show", unit, f"-p{name}", "--value").strip()

    def log(self, *more: str, unit: str = "edge-gateway") -> str:
        """Return a unit's log as an operator sees it, including everything logged before this call."""
        self.run("journalctl", "--sync")
        return self.run("journalctl", "-u", unit, "-o", "cat", "--no-pager", *more, check=False)

    def kill(self) -> None:
        """Kill the machine's init, which ends all its processes immediately."""
        assert self._nspawn is not None
        os.kill(self._leader, signal.SIGKILL)
        self._nspawn.wait(COMMAND_S)

    @property
    def is_on(self) -> bool:
        """Whether the machine is running. False after it has requested a reboot."""
        return self._nspawn is not None and self._nspawn.poll() is None

    def shut_down(self) -> None:
        """Shut the machine down, whatever its state."""
        if self._disk is not None:
            self.thaw()
        if self._nspawn is not None and self._nspawn.poll() is None:
            self._nspawn.terminate()
            try:
                self._nspawn.wait(15)
            except subprocess.TimeoutExpired:
                self._nspawn.kill()
                self._nspawn.wait(15)
        if self._disk is not None:
            subprocess.run(["umount", str(self._disk)], check=False)
