"""`gateway run`: starts the gateway process."""

from __future__ import annotations

import atexit
import faulthandler
import logging
import os
import signal
import sys
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from gateway.disk.state_directory import (
    configuration_change,
    is_installed,
    state_directory,
)
from gateway.terminal.parameters import config_argument, plugins_option

if TYPE_CHECKING:
    from gateway.cli.consoles.console_child import ConsoleChild
    from gateway.config.site import Site


@click.command(short_help="Run the gateway.")
@config_argument
@click.option(
    "--state",
    type=click.Path(path_type=Path, file_okay=False),
    help="State directory for the journal and the audit log. Default: $STATE_DIRECTORY, otherwise ./state.",
)
@click.option(
    "--log-level",
    type=click.Choice(["debug", "info", "warning", "error"]),
    default="info",
    show_default=True,
    help="Minimum log level.",
)
@click.option(
    "--console",
    "with_console",
    is_flag=True,
    help="Also run the web console, and print the setup address if there is no administrator.",
)
@plugins_option
def run(config: Path, state: Path | None, log_level: str, *, with_console: bool) -> None:
    """Run the gateway with the configuration in DIR.

    It runs until Ctrl-C or SIGTERM.
    """
    # SIGHUP would end the process until the gateway installs its own handler, which can take seconds.
    early_signals: set[int] = set()
    signal.signal(signal.SIGHUP, lambda number, _frame: early_signals.add(number))

    from gateway.aio.host.heap import LongLived, disable_full_collections

    disable_full_collections()  # call this first, so that it also covers the imports below

    from gateway.aio.clock import SystemClock
    from gateway.aio.host.logs import set_up_logs
    from gateway.aio.host.loop import run as run_loop
    from gateway.aio.host.memory import share_heap
    from gateway.aio.host.open_files import raise_open_files_limit
    from gateway.cli.site_state import announce_state, record_state
    from gateway.core.formats import GATEWAY
    from gateway.disk.format_marks import check_part
    from gateway.pipeline.plan.plugins import missing_drivers
    from gateway.runtime.runtime import EXIT_RESTART, Gateway

    raise_open_files_limit()
    share_heap()  # before the first thread starts
    set_up_logs(level=log_level.upper())
    # the watchdog kills the process with SIGABRT: the log then shows each thread's traceback
    faulthandler.enable(2)
    state_dir = state or state_directory()
    check_part(state_dir, GATEWAY)
    _run_requested_steps(config, state_dir)
    _register(state_dir)
    console = _console_child(state_dir) if with_console else None
    startup = None
    if configuration_change(state_dir).exists():
        from gateway.api.callers.rollback import target_of_change
        from gateway.change.startup import prepare_start
        from gateway.config.files import main_file
        from gateway.runtime.systemd import START_S, set_watchdog

        # the watchdog stays armed across an in-place restart, and must allow a slow start
        set_watchdog(START_S)
        startup = prepare_start(
            state_dir,
            target_of=lambda change, failed: target_of_change(main_file(config), state_dir, change, failed),
        )
    for kind in missing_drivers():
        logging.getLogger("gateway").warning("a driver's directory is missing", extra={"driver": kind})

    gateway: Gateway | None = None

    def load_site() -> Site:
        site = _load(config, state_dir, is_trial=startup is not None and startup.trial is not None)
        announce_state(config, state_dir, is_default=state is None)
        return site

    async def main() -> int:
        nonlocal gateway
        long_lived = LongLived()

        def on_loaded() -> None:
            long_lived.freeze()
            if gateway is not None and not gateway.is_started:
                record_state(config, state_dir)
            if early_signals:
                signal.raise_signal(early_signals.pop())
            if console is not None:
                console.start()

        gateway = Gateway(config, state=state_dir, clock=SystemClock(), loaded=on_loaded, startup=startup)
        # keep no reference to the site: a reload replaces it
        return await gateway.run(load_site())

    def fall_back(reason: str) -> None:
        """Restart with the previous configuration if the gateway failed to start with one that is pending
        confirmation.
        """
        if startup is not None and startup.trial is not None and (gateway is None or not gateway.is_started):
            from gateway.change.startup import record_start_failure

            record_start_failure(state_dir, startup.trial, reason)
            _restart_process(console)

    try:
        code = run_loop(main())
    except Exception as error:
        fall_back(str(error) or type(error).__name__)
        raise
    if code == EXIT_RESTART:
        _restart_process(console)
    if code:
        fall_back(f"exit status {code}: see the log")
    raise SystemExit(code)


def _load(config: Path, state: Path, *, is_trial: bool) -> Site:
    """Load the configuration for a start, in which an unusable key stops only its link or uplink.

    The trial of a change fails instead, and falls back at once.
    """
    import msgspec

    from gateway.cli.site_state import was_used
    from gateway.config.load import load
    from gateway.config.referenced_files import any_connection, no_connection
    from gateway.pipeline.plan.kinds import kinds

    site = load(config, kinds(state=state), may_stop=no_connection if is_trial else any_connection)
    if was_used(state):
        return site
    # In a new site, a file with wrong content is a mistake like any other.
    unreadable = {file.connection for file in site.files if file.error}
    return msgspec.structs.replace(site, may_stop=unreadable.__contains__)


def _register(state: Path) -> None:
    """Let this user's commands find the gateway from other directories."""
    from gateway.disk.running_gateways import register

    if is_installed(state):
        return
    try:
        atexit.register(register(state).unlink, missing_ok=True)
    except OSError as error:
        logging.getLogger("gateway").info(
            "commands in other directories need --state to find this gateway", extra={"reason": str(error)}
        )


def _console_child(state: Path) -> ConsoleChild:
    """Return the supervisor of a console that is stopped when this process exits."""
    from gateway.cli.consoles.console_child import ConsoleChild

    console = ConsoleChild(state)
    atexit.register(console.stop)
    return console


def _run_requested_steps(config: Path, state: Path) -> None:
    """Call each `Feature.before_start` hook whose trigger file exists.

    An error aborts the start, as the state may be inconsistent.
    """
    from gateway.config.plugins.features import features
    from gateway.config.plugins.packages import load_guarded

    for feature in features().usable:
        for file, reference in feature.declared.before_start.items():
            if (state / file).exists():
                load_guarded(f"feature {feature.name}", partial(feature.load, reference))(config, state)


def _restart_process(console: ConsoleChild | None) -> None:
    """Re-execute this process, which needs no service manager and keeps the process ID."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # survives exec; the new process reads the files anyway
    if console is not None:
        console.hand_over()
    logging.shutdown()  # flush the queued log records
    sys.stderr.flush()
    os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])  # noqa: S606 - same command line
