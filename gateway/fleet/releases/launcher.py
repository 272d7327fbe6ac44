"""Starts a program of the current release after verifying that its files are the signed ones.

The Debian package installs this file next to the releases. It runs on the system's Python, imports only the
standard library, and is not replaced by updates.

    launcher.py run ARGS…         run `gateway ARGS…` from the current release
    launcher.py last-good ARGS…   the same from the last good release, for the installer
    launcher.py count             as root, before each gateway start: roll back a failing release
    launcher.py follow            as root, after the gateway starts: switch the other programs too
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

CURRENT, LAST_GOOD = "current", "last-good"  # symlinks; a release is on probation while they differ
STARTS, RETURNED, ALLOWANCE = "starts", "returned", "allow-unsigned.json"
LISTING_FILE = "release.json"  # in each release; the hash of this file is the release's name
STARTS_MAX = 3
COMPANION_UNITS = (
    "edge-gateway-console",
    "edge-gateway-storage",
    "edge-gateway-agent",
    "edge-gateway-fleet-server",
)
EXIT_UNSIGNED = 77  # EX_NOPERM from sysexits.h
_SETTLED_NS = 50_000_000  # file times are coarse: a change within the same tick would go unnoticed


def linked_release(programs_dir: str, link: str) -> str | None:
    """Return the release that a symlink points to, or None if the link does not exist."""
    try:
        return os.path.basename(os.readlink(f"{programs_dir}/{link}"))
    except FileNotFoundError:
        return None


def replace(programs_dir: str, name: str, *, text: str = "", release: str = "") -> None:
    """Atomically and durably write a text file, or a symlink to a release."""
    new = f"{programs_dir}/{name}.{os.getpid()}.new"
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
    os.replace(new, f"{programs_dir}/{name}")
    folder = os.open(programs_dir, os.O_RDONLY)
    os.fsync(folder)
    os.close(folder)


@contextlib.contextmanager
def locked(programs_dir: str) -> Iterator[None]:
    """Hold the lock that serialises symlink changes by the installer and the launcher.

    Other users cannot take it.
    """
    lock = os.open(f"{programs_dir}/lock", os.O_RDONLY | os.O_CREAT, 0o600)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
    finally:
        os.close(lock)


def read(path: str) -> str:
    """Return the text of a file, or an empty string if it does not exist."""
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return file.read()
    except FileNotFoundError:
        return ""


def verify_files(programs_dir: str, release: str) -> list[str]:
    """Return a message for each file of a release that was altered, added or removed.

    Files are hashed once after each boot. After that, it is enough that no file's inode or ctime has changed.
    """
    folder = f"{programs_dir}/releases/{release}"
    try:
        statuses = _walk(folder, "")
        marks = [(path, s.st_ino, s.st_ctime_ns) for path, s in sorted(statuses.items())]
        mark = hashlib.sha256(f"{read('/proc/sys/kernel/random/boot_id')}{marks}".encode()).hexdigest()
        if read(f"{folder}.verified") == mark:
            return []
        is_settled = all(abs(time.time_ns() - changed_ns) > _SETTLED_NS for _, _, changed_ns in marks)
        if (
            LISTING_FILE not in statuses
            or _fingerprint(f"{folder}/{LISTING_FILE}", statuses.pop(LISTING_FILE)) != release
        ):
            return [f"{LISTING_FILE} was altered or is missing"]
        signed = json.loads(read(f"{folder}/{LISTING_FILE}"))["files"]
        problems = [f"{path} is missing" for path in signed if path not in statuses]
        for path, status in statuses.items():
            if path not in signed:
                problems.append(f"{ascii(path)[1:-1]} was added")
            elif _fingerprint(f"{folder}/{path}", status) != signed[path]:
                problems.append(f"{path} was altered")
    except OSError as error:
        return [f"cannot read {error.filename!a}: {error.strerror}"]
    if is_settled and not problems:
        # only root can write this; other users hash the files again next time
        with contextlib.suppress(OSError):
            replace(f"{programs_dir}/releases", f"{release}.verified", text=mark)
    return sorted(problems)


def _walk(folder: str, prefix: str) -> dict[str, os.stat_result]:
    statuses = {}
    for entry in os.scandir(folder):
        if entry.is_dir(follow_symlinks=False):
            statuses.update(_walk(entry.path, f"{prefix}{entry.name}/"))
        else:
            statuses[prefix + entry.name] = entry.stat(follow_symlinks=False)
    return statuses


def _fingerprint(path: str, status: os.stat_result) -> str:
    if stat.S_ISLNK(status.st_mode):
        return f"-> {os.readlink(path)}"
    if not stat.S_ISREG(status.st_mode):
        return ""
    with open(path, "rb", buffering=0) as file:
        digest = hashlib.sha256()
        while block := file.read(1 << 18):
            digest.update(block)
    return digest.hexdigest()


def summary(problems: list[str]) -> str:
    """Join the first three problems into one line."""
    return "; ".join(problems[:3]) + (f"; and {len(problems) - 3} more" if len(problems) > 3 else "")


def unsigned_allowed_by(programs_dir: str) -> str:
    """Return the administrator who currently allows unsigned code, or an empty string."""
    allowance = json.loads(read(f"{programs_dir}/{ALLOWANCE}") or "{}")
    return str(allowance["by"]) if allowance and allowance["from"] <= time.time() < allowance["until"] else ""


def count_start(programs_dir: str) -> None:
    """Count a start of the release on probation, or roll back if it is altered or has started too often."""
    release, last_good = linked_release(programs_dir, CURRENT), linked_release(programs_dir, LAST_GOOD)
    # done as root, so that other users need not hash the files again
    problems = verify_files(programs_dir, release) if release else []
    if release is None or last_good in {None, release}:
        return
    starts = len(read(f"{programs_dir}/{STARTS}"))
    if problems and not unsigned_allowed_by(programs_dir):
        reason = f"its files differ from the signed ones: {summary(problems)}"
    elif starts >= STARTS_MAX:
        reason = f"the gateway was started {starts} times and did not keep running"
    else:
        replace(programs_dir, STARTS, text="x" * (starts + 1))
        return
    with contextlib.suppress(OSError):  # a full disk must not prevent the rollback
        replace(programs_dir, RETURNED, text=reason)
    replace(programs_dir, CURRENT, release=last_good or "")
    _write_log(4, f"release {release[:12]} was rolled back to the last good release: {reason}")


def run(programs_dir: str, release: str, arguments: list[str]) -> None:
    """Replace this process with the `gateway` command of a release.

    Exit if its files differ from the signed ones.
    """
    if problems := verify_files(programs_dir, release):
        is_allowing = os.geteuid() == 0 and arguments[:3] == ["fleet", "release", "allow-unsigned"]
        by = "root" if is_allowing else unsigned_allowed_by(programs_dir)
        if not by:
            _write_log(
                3,
                f"cannot run {programs_dir}/releases/{release}: it does not match the signed "
                f"files: {summary(problems)}",
            )
            _write_log(
                3,
                "reinstall the Debian package, or for testing run: sudo gateway fleet release allow-unsigned",
            )
            sys.exit(EXIT_UNSIGNED)
        _write_log(4, f"running unsigned code, which {by} allowed for testing: {summary(problems)}")
    # Isolate the gateway's child processes too, as -I does for the gateway itself.
    for name in os.environ:
        if name.startswith("PYTHON"):
            os.unsetenv(name)
    os.putenv("PYTHONSAFEPATH", "1")
    if (last_good := linked_release(programs_dir, LAST_GOOD)) not in {None, release}:
        formats = json.loads(read(f"{programs_dir}/releases/{last_good}/{LISTING_FILE}"))["formats"]
        os.putenv("EDGE_GATEWAY_FORMATS", ",".join(f"{name}={last}" for name, (_, last) in formats.items()))
    python = f"{programs_dir}/releases/{release}/bin/python"
    # otherwise stale bytecode would hide an edited module
    edited = ["--check-hash-based-pycs", "always"] if problems else []
    os.execv(python, [python, "-I", *edited, "-m", "gateway", *arguments])  # noqa: S606 - verified above


def restart_companions(programs_dir: str) -> None:
    """Restart the gateway's companion services that run a different release or were rejected as unsigned."""
    import subprocess

    python = f"{programs_dir}/releases/{linked_release(programs_dir, CURRENT)}/bin/python\0"
    show = ["systemctl", "show", "-pMainPID", "-pExecMainStatus"]
    for unit in COMPANION_UNITS:
        # fixed words
        output = subprocess.run([*show, unit], capture_output=True, text=True, check=True).stdout  # noqa: S603
        state = dict(line.split("=") for line in output.split())
        command = read(f"/proc/{state['MainPID']}/cmdline")
        if (
            command.startswith(programs_dir)
            and "launcher.py" not in command
            and not command.startswith(python)
        ):
            # as above
            subprocess.run(["systemctl", "try-restart", "--no-block", unit], check=True)  # noqa: S603, S607
        elif state == {"MainPID": "0", "ExecMainStatus": str(EXIT_UNSIGNED)}:
            # as above
            subprocess.run(["systemctl", "start", "--no-block", unit], check=True)  # noqa: S603, S607


def _write_log(priority: int, text: str) -> None:
    level = f"<{priority}>" if "JOURNAL_STREAM" in os.environ and not os.isatty(2) else ""  # sd-daemon(3)
    sys.stderr.write(f"{level}gateway: {text}\n")
    sys.stderr.flush()


if __name__ == "__main__":
    _home = os.path.dirname(os.path.abspath(__file__))
    if sys.argv[1] == "count":
        with locked(_home):
            count_start(_home)
    elif sys.argv[1] == "follow":
        restart_companions(_home)
    else:
        _link = LAST_GOOD if sys.argv[1] == LAST_GOOD else CURRENT
        run(_home, linked_release(_home, _link) or linked_release(_home, CURRENT) or "", sys.argv[2:])
