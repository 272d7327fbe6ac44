"""Starts a program of the current release, once its files are found to be the ones that were signed.

The Debian package puts this file beside the releases. It runs on the system's Python, imports only the
standard library, and is not replaced by an update.

    launcher.py run WORDS…         `gateway WORDS…` of the current release
    launcher.py last-good WORDS…   the same of the last good release, for the installer
    launcher.py count              as root, before each start of the gateway: ends a trial that fails
    launcher.py follow             as root, once the gateway has started: the other programs change over too
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import json
import os
import stat
import sys
import time
from collections.abc import Iterator

CURRENT, LAST_GOOD = "current", "last-good"  # links; a release is on trial while they differ
STARTS, RETURNED, ALLOWANCE = "starts", "returned", "allow-unsigned.json"
LIST = "release.json"  # in a release, whose name is the hash of this file
STARTS_MAX = 3
BESIDE = ("edge-gateway-console", "edge-gateway-storage", "edge-gateway-agent", "edge-gateway-fleet-server")
EXIT_UNSIGNED = 77  # EX_NOPERM of sysexits.h
_SETTLED_NS = 50_000_000  # times of files are coarse: a change within the same tick would not show


def linked(home: str, link: str) -> str | None:
    """The release to which a link points."""
    try:
        return os.path.basename(os.readlink(f"{home}/{link}"))
    except FileNotFoundError:
        return None


def replace(home: str, name: str, *, text: str = "", release: str = "") -> None:
    """Write a file, or a link to a release. After a power cut it is the old one or the new one."""
    new = f"{home}/{name}.{os.getpid()}.new"
    with contextlib.suppress(FileNotFoundError):
        os.unlink(new)
    if release:
        os.symlink(f"releases/{release}", new)
    else:
        with open(new, "w", encoding="utf-8") as file:
            os.fchmod(file.fileno(), 0o644)
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
    os.replace(new, f"{home}/{name}")
    folder = os.open(home, os.O_RDONLY)
    os.fsync(folder)
    os.close(folder)


@contextlib.contextmanager
def locked(home: str) -> Iterator[None]:
    """Installer and launcher change the links one after the other. No other user can hold the lock."""
    lock = os.open(f"{home}/lock", os.O_RDONLY | os.O_CREAT, 0o600)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
    finally:
        os.close(lock)


def read(path: str) -> str:
    """Empty where there is no such file."""
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return file.read()
    except FileNotFoundError:
        return ""


def faults(home: str, release: str) -> list[str]:
    """Each file of a release that is altered, added or missing.

    Files are read once after each boot. Later it is enough that the kernel has noted no change of any file.
    """
    folder = f"{home}/releases/{release}"
    try:
        found = _walk(folder, "")
        marks = [(path, s.st_ino, s.st_ctime_ns) for path, s in sorted(found.items())]
        mark = hashlib.sha256(f"{read('/proc/sys/kernel/random/boot_id')}{marks}".encode()).hexdigest()
        if read(f"{folder}.verified") == mark:
            return []
        is_settled = all(abs(time.time_ns() - changed_ns) > _SETTLED_NS for _, _, changed_ns in marks)
        if LIST not in found or _content(f"{folder}/{LIST}", found.pop(LIST)) != release:
            return [f"{LIST} is altered or missing"]
        signed = json.loads(read(f"{folder}/{LIST}"))["files"]
        wrong = [f"{path} is missing" for path in signed if path not in found]
        for path, about in found.items():
            if path not in signed:
                wrong.append(f"{ascii(path)[1:-1]} was added")
            elif _content(f"{folder}/{path}", about) != signed[path]:
                wrong.append(f"{path} is altered")
    except OSError as error:
        return [f"{error.filename!a} cannot be read: {error.strerror}"]
    if is_settled and not wrong:
        with contextlib.suppress(OSError):  # only root may; all others read the files again next time
            replace(f"{home}/releases", f"{release}.verified", text=mark)
    return sorted(wrong)


def _walk(folder: str, prefix: str) -> dict[str, os.stat_result]:
    found = {}
    for entry in os.scandir(folder):
        if entry.is_dir(follow_symlinks=False):
            found.update(_walk(entry.path, f"{prefix}{entry.name}/"))
        else:
            found[prefix + entry.name] = entry.stat(follow_symlinks=False)
    return found


def _content(path: str, about: os.stat_result) -> str:
    if stat.S_ISLNK(about.st_mode):
        return f"-> {os.readlink(path)}"
    if not stat.S_ISREG(about.st_mode):
        return ""
    with open(path, "rb", buffering=0) as file:
        digest = hashlib.sha256()
        while block := file.read(1 << 18):
            digest.update(block)
    return digest.hexdigest()


def summary(wrong: list[str]) -> str:
    """The first faults, in one line."""
    return "; ".join(wrong[:3]) + (f"; and {len(wrong) - 3} more" if len(wrong) > 3 else "")


def allowed_by(home: str) -> str:
    """The administrator who allows unsigned code just now; empty if nobody does."""
    allowance = json.loads(read(f"{home}/{ALLOWANCE}") or "{}")
    return str(allowance["by"]) if allowance and allowance["from"] <= time.time() < allowance["until"] else ""


def count(home: str) -> None:
    """Count a start of the release on trial, or return to the last good one."""
    release, last_good = linked(home, CURRENT), linked(home, LAST_GOOD)
    wrong = faults(home, release) if release else []  # as root, so that others need not read the files again
    if release is None or last_good in {None, release}:
        return
    starts = len(read(f"{home}/{STARTS}"))
    if wrong and not allowed_by(home):
        why = f"its files are not the signed ones: {summary(wrong)}"
    elif starts >= STARTS_MAX:
        why = f"the gateway was started {starts} times and did not keep running"
    else:
        replace(home, STARTS, text="x" * (starts + 1))
        return
    with contextlib.suppress(OSError):  # a full disk must not keep it from returning
        replace(home, RETURNED, text=why)
    replace(home, CURRENT, release=last_good or "")
    _say(4, f"release {release[:12]} is given up, the last good one runs again: {why}")


def run(home: str, release: str, words: list[str]) -> None:
    """Become `gateway WORDS…` of a release. Exits where its files are not the signed ones."""
    if wrong := faults(home, release):
        is_allowing = os.geteuid() == 0 and words[:3] == ["fleet", "release", "allow-unsigned"]
        by = "root" if is_allowing else allowed_by(home)
        if not by:
            _say(3, f"{home}/releases/{release} is not what was signed, and does not run: {summary(wrong)}")
            _say(3, "install the Debian package again; for a test: sudo gateway fleet release allow-unsigned")
            sys.exit(EXIT_UNSIGNED)
        _say(4, f"code that nobody signed runs, as {by} allowed for a test: {summary(wrong)}")
    # The processes that the gateway starts are isolated too, as the gateway is by -I.
    for name in os.environ:
        if name.startswith("PYTHON"):
            os.unsetenv(name)
    os.putenv("PYTHONSAFEPATH", "1")
    if (last_good := linked(home, LAST_GOOD)) not in {None, release}:
        formats = json.loads(read(f"{home}/releases/{last_good}/{LIST}"))["formats"]
        os.putenv("EDGE_GATEWAY_FORMATS", ",".join(f"{name}={last}" for name, (_, last) in formats.items()))
    python = f"{home}/releases/{release}/bin/python"
    edited = ["--check-hash-based-pycs", "always"] if wrong else []  # else an edited module would not run
    os.execv(python, [python, "-I", *edited, "-m", "gateway", *words])  # noqa: S606 - verified above


def follow(home: str) -> None:
    """Restart the programs beside the gateway that run another release, or were refused as not signed."""
    import subprocess

    python = f"{home}/releases/{linked(home, CURRENT)}/bin/python\0"
    show = ["systemctl", "show", "-pMainPID", "-pExecMainStatus"]
    for unit in BESIDE:
        said = subprocess.run([*show, unit], capture_output=True, text=True, check=True).stdout  # noqa: S603 - fixed words
        state = dict(line.split("=") for line in said.split())
        command = read(f"/proc/{state['MainPID']}/cmdline")
        if command.startswith(home) and "launcher.py" not in command and not command.startswith(python):
            subprocess.run(["systemctl", "try-restart", "--no-block", unit], check=True)  # noqa: S603, S607 - as above
        elif state == {"MainPID": "0", "ExecMainStatus": str(EXIT_UNSIGNED)}:
            subprocess.run(["systemctl", "start", "--no-block", unit], check=True)  # noqa: S603, S607 - as above


def _say(priority: int, text: str) -> None:
    level = f"<{priority}>" if "JOURNAL_STREAM" in os.environ and not os.isatty(2) else ""  # sd-daemon(3)
    sys.stderr.write(f"{level}gateway: {text}\n")
    sys.stderr.flush()


if __name__ == "__main__":
    _home = os.path.dirname(os.path.abspath(__file__))
    if sys.argv[1] == "count":
        with locked(_home):
            count(_home)
    elif sys.argv[1] == "follow":
        follow(_home)
    else:
        _link = LAST_GOOD if sys.argv[1] == LAST_GOOD else CURRENT
        run(_home, linked(_home, _link) or linked(_home, CURRENT) or "", sys.argv[2:])
