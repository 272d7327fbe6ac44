"""`gateway service install|uninstall|status`, and the reload command that the systemd unit runs."""

from __future__ import annotations

import contextlib
import os
import signal
from pathlib import Path
from typing import TYPE_CHECKING

import click

from gateway.aio.http.blocking import REQUEST_ERRORS
from gateway.cli.reload import RELOAD_TIMEOUT_S, require_applied
from gateway.core.errors import ConfigError, GatewayError
from gateway.terminal.json_output import emit, json_option
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.cli.services.service_install import HostSystem

_DRY_RUN_HELP: str = "Show what would be done without changing anything."


@click.group()
def service() -> None:
    """Manage the gateway's systemd service.

    Runs the gateway of this virtual environment under systemd. The Debian package does this automatically.
    """


@service.command(short_help="Install and start the systemd service.")
@click.argument("config", type=click.Path(path_type=Path), metavar="DIR")
@click.option("--dry-run", "is_dry", is_flag=True, help=_DRY_RUN_HELP)
def install(config: Path, is_dry: bool) -> None:  # noqa: FBT001 - a click flag
    """Install and start the systemd service.

    It uses the configuration in DIR. Run this command again after an update.
    """
    from gateway.cli.services.service_install import execute, install_steps, problems, this_program
    from gateway.config.load import load
    from gateway.pipeline.plan.compiled import compile_site
    from gateway.pipeline.plan.kinds import kinds

    host = _host()
    config = config.absolute()
    program = this_program()
    if blockers := problems(program, config, host):
        raise GatewayError("cannot install:\n  " + "\n  ".join(blockers))
    try:
        compile_site(load(config, kinds()))
    except ConfigError as error:
        raise ConfigError(f"{error}\nnothing was installed: fix the configuration first") from error
    _require_root(is_dry=is_dry)
    execute(install_steps(program, config), host, is_dry=is_dry, say=click.echo)
    echo(
        _final_message(
            is_dry=is_dry,
            text="the service is running; see gateway service status or journalctl -u edge-gateway -f",
        )
    )


@service.command(short_help="Remove the service, keeping its data.")
@click.option(
    "--purge", "is_purge", is_flag=True, help="Also delete the journal, the audit log and the service user."
)
@click.option("--dry-run", "is_dry", is_flag=True, help=_DRY_RUN_HELP)
def uninstall(is_purge: bool, is_dry: bool) -> None:  # noqa: FBT001 - a click flag
    """Stop and remove the service.

    Its data is kept unless --purge is given.
    """
    from gateway.cli.services.service_install import PACKAGED_UNIT, STATE, UNIT_FILE, execute, uninstall_steps

    host = _host()
    if not host.at(UNIT_FILE).exists():
        advice = "apt-get remove edge-gateway" if host.at(PACKAGED_UNIT).exists() else "nothing to do"
        raise GatewayError(f"{UNIT_FILE} does not exist, so `service install` was not used here: {advice}")
    _require_root(is_dry=is_dry)
    execute(uninstall_steps(host, is_purge=is_purge), host, is_dry=is_dry, say=click.echo)
    outcome = "removed everything except the configuration" if is_purge else f"its data remains in {STATE}"
    echo(_final_message(is_dry=is_dry, text=outcome))


@service.command(short_help="Show the service's state and any problems.")
@json_option
def status() -> None:
    """Show the service's state and any problems.

    Each problem comes with a suggested fix. The exit code is 1 if there are problems.
    """
    from gateway.cli.services.service_status import service_report

    report = service_report(_host())
    problems = [{"problem": finding.found, "fix": finding.do} for finding in report.findings]
    emit(
        {"ok": not problems, "unit": report.unit, "details": report.details, "problems": problems},
        *report.lines,
        *(f"  {title:<9} {text}" for problem in problems for title, text in problem.items()),
    )
    raise SystemExit(1 if report.findings else 0)


@service.command(hidden=True)
@click.argument("pid", type=click.IntRange(min=1))
def reload(pid: int) -> None:
    """Reload the gateway with process ID PID.

    The systemd unit runs this command. The exit code is 78 if the configuration is rejected.
    """
    from gateway.disk.state_directory import state_directory

    reload_gateway(state_directory(), pid)


@service.command("upgrade-notes", hidden=True)
@click.argument("config", type=click.Path(path_type=Path), metavar="DIR")
def upgrade_notes(config: Path) -> None:
    """Show what an upgrade starts on the site in DIR.

    The Debian package runs this command before it restarts the gateway.
    """
    from gateway.aio.clock import SystemClock
    from gateway.config.load import load
    from gateway.disk.gateway_user import GatewayUser
    from gateway.disk.state_directory import default_state_dir
    from gateway.pipeline.plan.kinds import kinds
    from gateway.runtime.clock_notes import upcoming_clock_notes

    state = default_state_dir(config)
    if not state.is_dir():
        return
    site = load(config, kinds(state=state))
    with GatewayUser.from_state_dir(state).acting():
        notes = upcoming_clock_notes(site, state, SystemClock())
    if notes:
        echo("This gateway has never seen a synchronised clock. As soon as this version does:")
        for note in notes:
            echo(f"  - {note}")


def _host() -> HostSystem:
    from gateway.cli.services.service_install import HostSystem

    return HostSystem()


def _require_root(*, is_dry: bool) -> None:
    if not is_dry and os.geteuid() != 0:
        raise GatewayError(
            "this command changes the system: run it with sudo, or add --dry-run to see what it would do"
        )


def _final_message(*, is_dry: bool, text: str) -> str:
    return "nothing was changed" if is_dry else text


def reload_gateway(state: Path, pid: int) -> None:
    """Reload the gateway and wait for the result. Raises `ConfigError` with the errors, or `GatewayError`.

    A gateway without a control socket gets SIGHUP and reports no result.
    """
    from gateway.aio.control_socket import SOCKET
    from gateway.api.reload import RELOAD_PATH
    from gateway.terminal.http_client import SocketConnection

    with contextlib.closing(SocketConnection(state / SOCKET, timeout_s=RELOAD_TIMEOUT_S)) as connection:
        try:
            connection.connect()
        except OSError as error:
            return _send_sighup(pid, f"{state / SOCKET}: {error.strerror or error}")
        try:
            response = connection.fetch("POST", RELOAD_PATH)
        except REQUEST_ERRORS as error:
            raise GatewayError(f"the result of the reload is unknown: {error}") from error
    if response.status != 200:
        raise GatewayError(f"the reload failed: {response.body.decode(errors='replace')}")
    if notice := require_applied(response.body):
        echo(notice)
    return None


def _send_sighup(pid: int, reason: str) -> None:
    try:
        os.kill(pid, signal.SIGHUP)
    except OSError as error:
        raise GatewayError(f"cannot send SIGHUP to process {pid}: {error.strerror}") from error
    echo(f"sent SIGHUP; see the log for the result ({reason})")
