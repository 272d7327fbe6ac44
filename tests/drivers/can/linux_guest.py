"""Debian's kernel in qemu, with two CAN controllers on one bus. Build machines have no AF_CAN of their own.

The guest mounts `/usr` and the project read-only, runs one Python module, and powers off. It has no network.
The kernel and busybox are downloaded once, into `${XDG_CACHE_HOME:-~/.cache}/edge-gateway/can-guest`.
"""

from __future__ import annotations

import lzma
import os
import platform
import re
import shlex
import shutil
import stat
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from tests.support.peers import ROOT
from tests.support.timeouts import scaled_timeout

QEMU = "qemu-system-x86_64"
MODULES = (
    "virtio_ring", "virtio", "virtio_pci", "9pnet_virtio", "9p",
    "can-raw", "can-j1939", "kvaser_pci", "vcan", "slcan", "sch_netem",
)  # fmt: skip
RUN_S = 600


class GuestUnavailableError(Exception):
    """This machine cannot set up the guest."""


def run_in_guest(module: str, folder: Path) -> str:
    """Boot the guest, run `python -m module` in it, and return the console's output."""
    cache_dir = _set_up()
    shares = [Path("/usr"), ROOT]
    for prefix in map(Path, (sys.base_prefix, sys.prefix)):
        if not any(prefix.is_relative_to(share) for share in shares):
            shares.append(prefix)
    (folder / "initrd").write_bytes(b"".join(_initrd(cache_dir, _init_script(cache_dir, shares, module))))
    command = [
        QEMU, "-accel", "tcg", "-m", "768", "-nodefaults", "-display", "none", "-no-reboot",
        "-icount", "shift=0",  # its clock counts instructions, so a busy host causes no timeouts in it
        "-serial", f"file:{folder / 'console'}",
        "-kernel", str(cache_dir / "vmlinuz"), "-initrd", str(folder / "initrd"),
        "-append", "console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests",
        "-object", "can-bus,id=bus", "-device", "kvaser_pci,canbus=bus", "-device", "kvaser_pci,canbus=bus",
    ]  # fmt: skip
    for number, share in enumerate(shares):
        options = f"mount_tag=share{number},security_model=none,readonly=on,multidevs=remap"
        command += ["-virtfs", f"local,path={share},{options}"]
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=scaled_timeout(RUN_S),
            check=False,
        )
        errors = done.stderr
    except subprocess.TimeoutExpired:
        errors = "the guest did not power off in time"
    console = folder / "console"
    return (console.read_text(errors="replace") if console.exists() else "") + errors


def _init_script(cache_dir: Path, shares: list[Path], module: str) -> str:
    lines = ["#!/busybox sh", "/busybox mkdir -p /proc /sys /dev /tmp"]
    lines += [
        f"/busybox mount -t {kind} none /{at}"
        for kind, at in (("proc", "proc"), ("sysfs", "sys"), ("devtmpfs", "dev"))
    ]
    lines += ["/busybox mkdir /dev/pts", "/busybox mount -t devpts none /dev/pts"]
    lines += [f"/busybox insmod /{path.name}" for path in sorted(cache_dir.glob("*.ko"))]
    for number, share in enumerate(map(shlex.quote, map(str, shares))):
        options = "trans=virtio,ro,cache=loose,msize=512000"
        lines += [f"/busybox mkdir -p {share}", f"/busybox mount -t 9p -o {options} share{number} {share}"]
    lines += [f"/busybox ln -s usr/{name} /{name}" for name in ("bin", "sbin", "lib", "lib64")]
    lines += [f"cd {shlex.quote(str(ROOT))}", "export PATH=/usr/sbin:/usr/bin LANG=C.UTF-8"]
    lines += [f"{shlex.quote(sys.executable)} -B -u -m {module}", "/busybox poweroff -f"]
    return "\n".join(lines) + "\n"


def _initrd(cache_dir: Path, init: str) -> Iterator[bytes]:
    """Yield the entries of a cpio archive in the format "newc"."""
    files = {path.name: path.read_bytes() for path in (cache_dir / "busybox", *cache_dir.glob("*.ko"))}
    for number, (name, data) in enumerate({**files, "init": init.encode(), "TRAILER!!!": b""}.items(), 1):
        fields = (number, stat.S_IFREG | 0o755, 0, 0, 1, 0, len(data), 0, 0, 0, 0, len(name) + 1, 0)
        header = f"070701{''.join(f'{field:08X}' for field in fields)}{name}\0".encode()
        yield header + bytes(-len(header) % 4) + data + bytes(-len(data) % 4)


def _set_up() -> Path:
    """Return the folder with the kernel, its modules and busybox. Installs what is missing."""
    if platform.machine() != "x86_64" or not shutil.which("apt-get"):
        raise GuestUnavailableError("the guest with SocketCAN needs Debian on x86-64")
    if not shutil.which(QEMU) or not shutil.which("tc", path="/usr/sbin:/usr/bin"):
        if os.geteuid():
            raise GuestUnavailableError("qemu is missing: apt-get install qemu-system-x86 iproute2")
        _run("apt-get", "update", "-qq")
        _apt_install("qemu-system-x86", "iproute2")
    cache_dir = (
        Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "edge-gateway" / "can-guest"
    )
    stamp = cache_dir / ".setup"
    if stamp.exists() and stamp.read_text() == " ".join(MODULES):
        return cache_dir
    shutil.rmtree(cache_dir, ignore_errors=True)
    cache_dir.mkdir(parents=True)
    with tempfile.TemporaryDirectory() as scratch:
        try:
            _download(Path(scratch))
        except GuestUnavailableError:
            if os.geteuid():
                raise
            _run("apt-get", "update", "-qq")  # the package lists may be missing or old
            _download(Path(scratch))
        _extract(Path(scratch), cache_dir)
    stamp.write_text(" ".join(MODULES))
    return cache_dir


def _download(folder: Path) -> None:
    kernels = re.findall(r"Depends: (linux-image-\S+)", _run("apt-cache", "depends", "linux-image-amd64"))
    if not kernels:
        raise GuestUnavailableError("apt does not know linux-image-amd64")
    _run("apt-get", "download", "-qq", kernels[0], "busybox-static", cwd=folder)


def _extract(folder: Path, cache_dir: Path) -> None:
    for package in folder.glob("*.deb"):
        _run("dpkg-deb", "-x", str(package), str(folder / "root"))
    shutil.copy(next(folder.glob("root/boot/vmlinuz-*")), cache_dir / "vmlinuz")
    shutil.copy(next(folder.glob("root/**/bin/busybox")), cache_dir / "busybox")
    available = {path.name.partition(".")[0].replace("-", "_"): path for path in folder.rglob("*.ko*")}
    ordered: dict[str, bytes] = {}

    def add(name: str) -> None:
        path = available.pop(name.replace("-", "_"), None)
        if path is None:  # added already, or built into the kernel
            return
        data = lzma.decompress(path.read_bytes()) if path.suffix == ".xz" else path.read_bytes()
        for dependency in re.findall(rb"\0depends=([^\0]*)", data)[0].decode().split(","):
            add(dependency)
        ordered[name] = data

    for name in MODULES:
        add(name)
    for number, (name, data) in enumerate(ordered.items()):
        (cache_dir / f"{number:02}-{name}.ko").write_bytes(data)


def _apt_install(*packages: str) -> None:
    options = ("-y", "-qq", "--no-install-recommends", "-o", "DPkg::Lock::Timeout=600")
    _run("env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "install", *options, *packages)


def _run(*command: str, cwd: Path | None = None) -> str:
    environment = {**os.environ, "LC_ALL": "C"}
    done = subprocess.run(
        command,
        cwd=cwd,
        env=environment,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode:
        raise GuestUnavailableError(f"`{shlex.join(command)}` failed: {done.stderr.strip()[-500:]}")
    return done.stdout
