"""Checks whether the gateway would start after a restore, in a subprocess that runs as the gateway's user.

The subprocess builds a view of the file system from symbolic links, in which the staged files have their
final names.
"""

from __future__ import annotations

import errno
import os
import re
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.host.children import python_command
from gateway.config.credentials import FOLDER as CREDENTIALS
from gateway.config.credentials import PREFIX
from gateway.config.editing.yaml_files import SUFFIXES as YAML_SUFFIXES
from gateway.config.faults import Collector
from gateway.config.files import main_file, read_files
from gateway.config.parsing.tree import Scalar, walk
from gateway.config.plugins.features import features
from gateway.config.site import Site
from gateway.disk.gateway_user import GatewayUser
from gateway.disk.root_reads import STEP, is_root_controlled
from gateway.features.backup.archive import BackupError
from gateway.features.backup.root_writes import descriptor_path, pinned_path, read_file
from gateway.pipeline.plan.changes.returning_writes import WriteFacts, write_facts

CHECK_TIMEOUT_S: Final = 240.0  # within the time that systemd allows for a start
_LOOPBACK: Final = frozenset({"127.0.0.1", "::1", "localhost"})
_IN_MEMORY: Final = Path("/dev/shm")  # noqa: S108 - only the parent of a directory that tempfile creates


class _CheckRequest(msgspec.Struct, frozen=True, kw_only=True):
    config: str
    state: str
    replaced: dict[str, str | None]
    starts_now: bool


class StartCheck(msgspec.Struct, frozen=True, kw_only=True):
    """Result of the start check. `has_console` and `has_fleet` are None if the configuration has errors."""

    errors: tuple[str, ...] = ()  # as `gateway check` prints them
    warnings: tuple[str, ...] = ()  # about parts that would stay stopped
    has_console: bool | None = None  # whether the console is served with TLS on a non-loopback address
    has_fleet: bool | None = None  # whether the gateway is a member of a fleet
    has_storage: bool = False
    lacking: tuple[str, ...] = ()  # missing files, see `Files.lacking`
    writes: WriteFacts | None = None

    @property
    def lacks_only_files(self) -> bool:
        """Whether every error is about a missing file that the user can supply afterwards,
        such as a secret.
        """
        return all(os.strerror(errno.ENOENT) in error for error in self.errors)


def check_start(
    config: Path, state: Path, replaced: Mapping[Path, Path | None], user: GatewayUser, *, starts_now: bool
) -> StartCheck:
    """Check the gateway as if each path in `replaced` were its staged copy, or were removed if that is None.

    If `starts_now` is true, an address that another program is using is also an error. Raises `BackupError`
    or `OSError`.
    """
    request = _CheckRequest(
        config=str(config),
        state=str(state),
        replaced={str(path): None if new is None else str(new) for path, new in replaced.items()},
        starts_now=starts_now,
    )
    with tempfile.TemporaryDirectory(
        dir=_IN_MEMORY if os.access(_IN_MEMORY, os.W_OK) else None
    ) as credentials_dir:
        environment = dict(os.environ)
        if user.needs_switch:
            _copy_credentials((replaced.get(config) or config) / CREDENTIALS, Path(credentials_dir), user)
            environment["CREDENTIALS_DIRECTORY"] = credentials_dir
        try:
            done = subprocess.run(  # noqa: S603 - runs this module
                python_command("-B", "-m", __spec__.name),
                input=msgspec.json.encode(request),
                capture_output=True,
                check=False,
                timeout=CHECK_TIMEOUT_S,
                env=environment,
                user=user.uid if user.needs_switch else None,
                group=user.gid if user.needs_switch else None,
                extra_groups=user.groups if user.needs_switch else None,
            )
        except subprocess.TimeoutExpired:
            return StartCheck(errors=(f"the check timed out after {CHECK_TIMEOUT_S:g} s",))
        if done.returncode:
            lines = done.stderr.decode(errors="replace").strip().splitlines() or [
                f"exit code {done.returncode}"
            ]
            raise BackupError(
                f"the restored configuration cannot be checked: {lines[-1]}: nothing was changed"
            )
        output = done.stdout.replace(
            f"{credentials_dir}/{PREFIX}".encode(), f"{config / CREDENTIALS}/".encode()
        )
    return msgspec.json.decode(output, type=StartCheck)


def _copy_credentials(folder: Path, credentials_dir: Path, user: GatewayUser) -> None:
    """Copy root's credentials for the gateway's user, as systemd does.

    Symbolic links are followed only if root owns the folder.
    """
    if folder.is_symlink() or not folder.is_dir():
        return
    with pinned_path(folder) as alias:
        descriptor = os.open(alias, STEP | os.O_DIRECTORY)
    try:
        follows_links = is_root_controlled(descriptor)
        for path in descriptor_path(descriptor).iterdir():
            if path.is_file() and (follows_links or not path.is_symlink()):
                copy = credentials_dir / f"{PREFIX}{path.name}"
                copy.write_bytes(path.read_bytes() if follows_links else read_file(folder / path.name))
                copy.chmod(0o400)
                os.chown(copy, user.uid, user.gid)
    finally:
        os.close(descriptor)
    credentials_dir.chmod(0o711)


class _View:
    """A view of the file system as it will be after the restore, built from symbolic links."""

    def __init__(self, request: _CheckRequest, root: Path) -> None:
        self._root: Final = root
        self._config: Final = Path(request.config)
        self._base_dirs: Final = (self._config, Path(request.state))
        self._replaced: Final = {
            Path(path): None if new is None else Path(new) for path, new in request.replaced.items()
        }
        self._ancestors: Final = {
            folder for base_dir in self._base_dirs for folder in (base_dir, *base_dir.parents)
        }
        self._mirror(Path("/"), Path("/"))

    def map_path(self, path: Path) -> Path:
        """Return the location of an absolute path in the view."""
        return Path(self._root, *path.parts[1:])

    def _mirror(self, path: Path, source: Path) -> None:
        try:
            names = {entry.name for entry in source.iterdir()}
        except (FileNotFoundError, PermissionError):  # the check reports any files that it needs from there
            names = set()
        names |= {
            other.name
            for other in (*self._replaced, *self._ancestors)
            if other.parent == path and path != other
        }
        for name in names:
            entry = path / name
            real = self._replaced.get(entry, source / name)
            if real is None:
                continue
            is_config = entry.is_relative_to(self._config)
            is_open = is_config and os.access(real, os.R_OK) and not real.is_symlink()
            # `**` in an include does not follow symbolic links
            if entry in self._ancestors or (is_open and real.is_dir()):
                self.map_path(entry).mkdir()
                self._mirror(entry, real)
            elif is_open and entry.suffix in YAML_SUFFIXES and real.is_file():
                self.map_path(entry).write_bytes(self._redirect_paths(real.read_bytes()))
            else:
                self.map_path(entry).symlink_to(real)

    def _redirect_paths(self, text: bytes) -> bytes:
        """Rewrite absolute paths in the configuration or state directory so that they point into the view."""
        base_dirs = b"|".join(re.escape(os.fsencode(base_dir)) for base_dir in self._base_dirs)
        return re.sub(rb"(?<![\w./-])(?=(?:%s)/)" % base_dirs, lambda _: os.fsencode(self._root), text)


def _run_check(request: _CheckRequest, root: Path) -> StartCheck:
    from gateway.config.load import ConfigErrors, load
    from gateway.pipeline.plan.compiled import compile_site
    from gateway.pipeline.plan.kinds import kinds

    view = _View(request, root)
    try:
        site = load(
            view.map_path(Path(request.config)),
            kinds(state=view.map_path(Path(request.state))),
            may_stop=lambda connection: connection.kind == "lookup",
        )
        stopped = compile_site(site).stopped
    except ConfigErrors as config_errors:
        return StartCheck(errors=tuple(error.replace(str(root), "") for error in config_errors.errors))
    listen_error = _listen_error(site.http.host, site.http.port, starts_now=request.starts_now)
    return StartCheck(
        errors=(listen_error,) if listen_error else (),
        warnings=tuple(
            f"the documents that need {connection} will wait: {item.reason}".replace(str(root), "")
            for connection, item in stopped.items()
        ),
        has_console=site.console.tls == "auto" and site.console.listen.host not in _LOOPBACK,
        has_fleet=_is_fleet_member(view.map_path(Path(request.config))),
        has_storage="storage" in site.sections,
        lacking=tuple(line.replace(str(root), "") for line in _missing_files(site)),
        writes=write_facts(site),
    )


def _missing_files(site: Site) -> Iterator[str]:
    for feature in features().usable:
        if reference := feature.declared.files.lacking:
            try:
                yield from feature.load(reference)(site)
            except Exception as error:  # noqa: BLE001 - reported; it must not prevent the restore
                yield (
                    f"unknown files of feature {feature.name}, whose check "
                    f"failed: {type(error).__name__}: {error}"
                )


def _is_fleet_member(config: Path) -> bool:
    """Return whether a configuration needs a fleet identity.

    Backups of earlier releases do not record this.
    """
    root = read_files(main_file(config), Collector(), [])
    nodes = list(walk(root, ("fleet", "server")))  # a `server` that is a scalar is null
    return sum(not isinstance(node, Scalar) for node in nodes) == 1


def _listen_error(host: str, port: int, *, starts_now: bool) -> str:
    """Return why the HTTP service cannot listen, which would abort the start, or "" if it can."""
    try:
        family, kind, _protocol, _name, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
        with socket.socket(family, kind) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(address)
    except OSError as error:
        # the service may be allowed to bind privileged ports
        if starts_now or error.errno not in {errno.EADDRINUSE, errno.EACCES}:
            return f"http: cannot listen on {host}:{port}: {error.strerror}"
    return ""


def _main() -> None:
    request = msgspec.json.decode(sys.stdin.buffer.read(), type=_CheckRequest)
    with tempfile.TemporaryDirectory() as root:
        sys.stdout.buffer.write(msgspec.json.encode(_run_check(request, Path(root).resolve())))


if __name__ == "__main__":
    _main()
