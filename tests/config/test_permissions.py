"""Permission errors name the user and group that need access, and the path that denies it."""

import errno
import os
from pathlib import Path

import pytest

from gateway.aio.transport.serial import explain
from gateway.config.permissions import describe_os_error
from gateway.core.serial_line import SerialLine

ME = 54321  # a number without a name
OTHER = 54322


@pytest.fixture
def files(monkeypatch):
    """Maps paths to (mode, uid, gid). The tests may run as root, to which nothing is denied."""
    table = {"/": (0o40755, 0, 0)}
    real_stat = Path.stat

    def stat(path, **options):
        if str(path) in table:
            mode, uid, gid = table[str(path)]
            return os.stat_result((mode, 0, 0, 1, uid, gid, 0, 0, 0, 0))
        if str(path).startswith("/data"):
            raise FileNotFoundError
        return real_stat(path, **options)

    monkeypatch.setattr(Path, "stat", stat)
    monkeypatch.setattr(os, "geteuid", lambda: ME)
    monkeypatch.setattr(os, "getegid", lambda: ME)
    monkeypatch.setattr(os, "getgroups", list)
    monkeypatch.delenv("GATEWAY_CONTAINER", raising=False)
    return table


def denied(path, access):
    return describe_os_error(PermissionError(errno.EACCES, "Permission denied", path), access)


def test_the_directory_that_denies_a_new_file_is_named(files):
    files["/data"] = (0o40755, 0, 0)
    assert denied("/data/state/lock", "write") == (
        f"Permission denied: user {ME} in group {ME} needs write access to /data, "
        "which belongs to root:root and has mode 755"
    )


@pytest.mark.parametrize(
    ("file", "access", "obstacle"),
    [
        ((0o100600, OTHER, ME), "read", "/data/file"),
        ((0o100640, OTHER, ME), "write", "/data/file"),
        ((0o100060, ME, ME), "read", "/data/file"),
        ((0o100600, ME, ME), "write", "/data"),
    ],
)
def test_the_obstacle_follows_from_the_modes(files, file, access, obstacle):
    files.update({"/data": (0o40755, 0, 0), "/data/file": file})
    assert f"needs {access} access to {obstacle}, " in denied("/data/file", access)


def test_a_container_gets_the_commands_that_help(files, monkeypatch):
    monkeypatch.setenv("GATEWAY_CONTAINER", "1")
    files["/data"] = (0o40700, OTHER, OTHER)
    assert f"`chown -R {ME}:{ME}` on it there, or start the container with --user {OTHER}:{OTHER}" in denied(
        "/data/x", "write"
    )
    files["/data"] = (0o40755, 0, 0)
    assert "--user" not in denied("/data/x", "write")
    files["/data"] = (0o40700, ME, ME)
    assert "with SELinux, add :Z" in denied("/data/x", "write")


def test_other_errors_keep_their_message(files):
    assert describe_os_error(OSError(errno.ENOSPC, "No space left", "/data/x"), "write") == "No space left"
    assert (
        describe_os_error(PermissionError(errno.EACCES, "Permission denied"), "read") == "Permission denied"
    )


@pytest.mark.parametrize(("group", "advice"), [(986, "--group-add 986"), (ME, "needs --device /dev/ttyUSB0")])
def test_a_serial_port_in_a_container_names_the_option(files, monkeypatch, group, advice):
    monkeypatch.setenv("GATEWAY_CONTAINER", "1")
    files["/dev/ttyUSB0"] = (0o20660, 0, group)
    message = explain(PermissionError(errno.EACCES, "Permission denied"), "/dev/ttyUSB0", SerialLine(9600))
    assert message.startswith(f"user {ME} has no permission")
    assert message.endswith(advice)
