"""`gateway support`: creates a support bundle, a single file with diagnostic data and without secrets."""

from __future__ import annotations

import os
import platform
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from importlib.metadata import distributions
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from gateway.aio.http.blocking import REQUEST_ERRORS
from gateway.core.errors import ConfigError, GatewayError
from gateway.disk.state_directory import INSTALLED_CONFIG, default_state_dir
from gateway.terminal.default_url import DEFAULT_URL
from gateway.terminal.parameters import config_option, configuration, plugins_option
from gateway.terminal.running_site import find_site
from gateway.terminal.text import echo
from gateway.terminal.url_option import gateway_options, state_of

if TYPE_CHECKING:
    from gateway.config.secrets.inventory import Inventory
    from gateway.disk.gateway_user import GatewayUser
    from gateway.disk.root_reads import RootReads

ENDPOINTS: Final = {
    "status.json": "/v1/status",
    "health.json": "/healthz",
    "points.json": "/v1/points",
    "metrics.txt": "/metrics",
}
RESPONSE_TIMEOUT_S: Final = 10.0
COMMAND_TIMEOUT_S: Final = 30.0
LOG_LINES: Final = "20000"
_IN_MEMORY: Final = "/dev/shm"  # noqa: S108 - a private directory is made in it
_COMMANDS: Final = {
    "system/service.txt": ("systemctl", "status", "--no-pager", "--full", "edge-gateway"),
    "system/clock.txt": ("timedatectl",),
    "system/network.txt": ("ip", "-brief", "address"),
    "log.txt": ("journalctl", "--no-pager", "-o", "short-iso", "-n", LOG_LINES, "-t", "edge-gateway"),
}
_README: Final = (
    "Diagnostic data from a gateway, for support. Passwords and keys have been removed. Review it anyway "
    "before\nyou send it: it contains names, addresses and values from the plant.\n"
)


@click.command(short_help="Create a support bundle without secrets.")
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False))
@config_option
@plugins_option
@gateway_options
def support(file: Path, config: Path | None, url: str) -> None:
    """Create a support bundle in FILE (zip).

    It contains status, logs, versions and configuration, without passwords and keys.
    """
    from gateway.terminal.locate import selected_state

    state = click.get_current_context().params["state"] or selected_state()
    if state_of(url) or url == DEFAULT_URL:
        config, state = find_site(config, state)
    write_support(file, config=config, url=url, state=state)


def write_support(file: Path, *, config: Path | None, url: str, state: Path | None = None) -> None:
    """Write the support bundle to the zip archive `file`. Its README lists what could not be collected.

    Raises `GatewayError`.
    """
    import zipfile

    from gateway.config.secrets.inventory import Inventory, read_inventory
    from gateway.config.secrets.secret_redaction import mask_known_secrets, secret_values
    from gateway.disk.root_reads import DENIED, RootReads
    from gateway.pipeline.plan.kinds import kinds

    config_path = configuration(config)
    missing: list[str] = []
    names: list[str] = []
    inventory: Inventory | ConfigError
    state = state or default_state_dir(config_path)
    reads, installed_kinds = RootReads(state, config_path), kinds()
    try:
        with reads.activate():
            inventory = read_inventory(config_path, installed_kinds)
    except ConfigError as error:
        inventory = error
    with reads.activate(with_credentials=True):
        values = secret_values(inventory, state) if isinstance(inventory, Inventory) else []
    missing += [f"{path}: {DENIED}" for path in reads.denied]
    configured = partial(_configuration, config_path, inventory, reads)
    try:
        with (
            open(file, "xb", opener=partial(os.open, mode=0o600)) as opened,
            zipfile.ZipFile(opened, "w", zipfile.ZIP_DEFLATED) as archive,
        ):
            for part in (_versions, lambda: _responses(url), configured, _system):
                for name, content in part():
                    if isinstance(content, Exception):
                        missing.append(f"{name}: {content}")
                    else:
                        archive.writestr(name, mask_known_secrets(content, values))
                        names.append(name)
            lines = [*sorted(names), *(["", "not included:", *missing] if missing else [])]
            archive.writestr("README.txt", _README + "\n".join(lines) + "\n")
    except FileExistsError:
        raise GatewayError(f"{file}: already exists, expected a new file") from None
    except OSError as error:
        raise GatewayError(f"{file}: {error.strerror or error}") from error
    echo(f"wrote {file}: {len(names) + 1} files, without passwords and keys")
    for line in missing:
        echo(f"not included: {line}", err=True)


Part = Iterator[tuple[str, bytes | Exception]]


def _versions() -> Part:
    from gateway.config.plugin_files.declarations import plugin_files

    packages = sorted(
        {f"{distribution.metadata['Name']} {distribution.version}" for distribution in distributions()},
        key=str.lower,
    )
    disk = shutil.disk_usage(Path.cwd())
    facts = {
        "time": time.strftime("%Y-%m-%dT%H:%M:%S%z"),
        "python": f"{sys.version} at {sys.executable}",
        "system": platform.platform(),
        "machine": f"{platform.machine()}, {os.cpu_count()} processors",
        "disk here": f"{disk.free / 1e9:.1f} GB of {disk.total / 1e9:.1f} GB free",
        "load": " ".join(f"{load:.2f}" for load in os.getloadavg()),
    }
    packages += [f"plug-in file {file.summary()}" for file in plugin_files()]
    text = "\n".join([*(f"{key}: {value}" for key, value in facts.items()), "", *packages, ""])
    yield "versions.txt", text.encode()


def _responses(url: str) -> Part:
    """Yield the running gateway's HTTP responses.

    Each uses a new connection, so that one failure does not affect the others.
    """
    from gateway.terminal.http_client import open_connection

    for name, path in ENDPOINTS.items():
        connection, base = open_connection(url, timeout_s=RESPONSE_TIMEOUT_S)
        try:
            yield name, connection.fetch("GET", path).body
        except REQUEST_ERRORS as error:
            yield name, GatewayError(f"no gateway is responding at {base}: {error}")
        finally:
            connection.close()


def _configuration(config_path: Path, inventory: Inventory | ConfigError, reads: RootReads) -> Part:
    """Yield the configuration's YAML files and the output of `gateway check`, but not the files that they
    refer to.
    """
    from gateway.config.editing.yaml_files import SUFFIXES
    from gateway.config.files import main_file
    from gateway.config.secrets.inventory import Inventory

    files: tuple[Path, ...] = (main_file(config_path),)
    if isinstance(inventory, Inventory):
        # lookup tables may hold patient numbers
        files = tuple(
            path for path in inventory.files if path not in inventory.maps or path.suffix in SUFFIXES
        )
    else:
        yield "configuration", inventory
    config_dir = main_file(config_path).parent.absolute()
    for path in files:
        absolute = path.absolute()
        is_inside = absolute.is_relative_to(config_dir)
        name = absolute.relative_to(config_dir) if is_inside else Path("elsewhere", *absolute.parts[1:])
        yield f"configuration/{name}", _result_or_error(partial(_without_secrets, path, reads))
    yield "check.txt", _check(config_path, reads)


def _check(config_path: Path, reads: RootReads) -> bytes | Exception:
    """Run `gateway check`. Its errors quote files, so root runs it as the gateway's user."""
    from gateway.aio.host.children import python_command
    from gateway.config.files import main_file

    command = python_command("-m", "gateway.cli.main", "check", str(config_path))
    if not reads.user.needs_switch:
        return _output(*command)
    try:
        with _temporary_credentials(main_file(config_path).parent, reads) as folder:
            return _output(*command, user=reads.user, env={"CREDENTIALS_DIRECTORY": folder, **os.environ})
    except OSError as error:
        return error


@contextmanager
def _temporary_credentials(config_dir: Path, reads: RootReads) -> Iterator[str]:
    """Yield a temporary credentials directory, like the one in which systemd passes credentials to the
    gateway.
    """
    import tempfile

    from gateway.config.credentials import FOLDER, PREFIX, SERVICE_CREDENTIALS
    from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_regular

    files: dict[str, bytes] = {}
    running = [("", SERVICE_CREDENTIALS)] if config_dir.absolute() == INSTALLED_CONFIG else []
    for prefix, source in (*running, (PREFIX, config_dir / FOLDER)):
        # `gateway check` reports any that are missing
        with suppress(OSError), reads.activate(with_credentials=True):
            for path in reads.entries(source):
                with suppress(OSError):
                    files[prefix + path.name] = read_regular(path, SECRET_BYTES_MAX)
    with tempfile.TemporaryDirectory(dir=_IN_MEMORY if os.access(_IN_MEMORY, os.W_OK) else None) as folder:
        for name, data in files.items():
            with open(Path(folder, name), "xb", opener=partial(os.open, mode=0o400)) as copy:
                copy.write(data)
                os.fchown(copy.fileno(), reads.user.uid, reads.user.gid)
        Path(folder).chmod(0o711)
        yield folder


def _without_secrets(path: Path, reads: RootReads) -> bytes:
    from gateway.config.parsing.bounded_read import read_bounded
    from gateway.config.secrets.hidden_secrets import STARS
    from gateway.config.secrets.inline_secrets import find_secrets, replace_secrets
    from gateway.pipeline.plan.kinds import kinds

    with reads.activate():
        text = read_bounded(path).decode(errors="surrogateescape")
    hidden = replace_secrets(text, find_secrets(text, kinds()), lambda _: STARS)
    return hidden.encode(errors="surrogateescape")


def _system() -> Part:
    for name, command in _COMMANDS.items():
        yield name, _output(*command)


def _result_or_error(read: Callable[[], bytes]) -> bytes | Exception:
    try:
        return read()
    except OSError as error:
        return error


def _output(
    *command: str, user: GatewayUser | None = None, env: dict[str, str] | None = None
) -> bytes | Exception:
    """Run a command and return its combined output followed by its exit code, or the error."""
    import subprocess

    if shutil.which(command[0]) is None:
        return GatewayError(f"{command[0]}: command not found")
    try:
        done = subprocess.run(  # noqa: S603 - no user input
            command,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
            env=env,
            user=None if user is None else user.uid,
            group=None if user is None else user.gid,
            extra_groups=None if user is None else user.groups,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return error
    return done.stdout + f"\nexit code {done.returncode}\n".encode()
