"""`gateway run`."""

from __future__ import annotations

import faulthandler
import logging
import os
import sys
from functools import partial
from pathlib import Path

import click

from gateway.disk.state_directory import (
    configuration_change,
    state_directory,
)
from gateway.terminal.parameters import config_argument


@click.command(short_help="Run the gateway.")
@config_argument
@click.option(
    "--state",
    type=click.Path(path_type=Path, file_okay=False),
    help="Directory of the journal and the audit. Default: $STATE_DIRECTORY, else ./state.",
)
@click.option(
    "--log-level",
    type=click.Choice(["debug", "info", "warning", "error"]),
    default="info",
    show_default=True,
    help="Lowest level of log lines.",
)
def run(config: Path, state: Path | None, log_level: str) -> None:
    """Run the gateway with the configuration in DIR, until Ctrl-C or SIGTERM."""
    from gateway.aio.heap import LongLived, expect_much

    expect_much()  # also of the modules that follow

    from gateway.aio.clock import SystemClock
    from gateway.aio.logs import set_up_logs
    from gateway.aio.loop import run as run_loop
    from gateway.config.load import load
    from gateway.pipeline.plan.kinds import kinds
    from gateway.pipeline.plan.plugins import missing_drivers
    from gateway.runtime.runtime import EXIT_RESTART, Gateway

    set_up_logs(level=log_level.upper())
    faulthandler.enable(2)  # the watchdog ends us with SIGABRT: the log then shows where each thread was
    home = state or state_directory()
    _run_requested_steps(config, home)
    startup = None
    if configuration_change(home).exists():
        from gateway.change.startup import prepare_start
        from gateway.runtime.systemd import START_S, set_watchdog

        set_watchdog(START_S)  # it stays armed across a restart in place, and a slow start is no failed one
        startup = prepare_start(home)
    for kind in missing_drivers():
        logging.getLogger("gateway").warning("a driver has no folder any more", extra={"driver": kind})

    gateway: Gateway | None = None

    async def main() -> int:
        nonlocal gateway
        gateway = Gateway(config, state=home, clock=SystemClock(), loaded=LongLived().settle, startup=startup)
        return await gateway.run(load(config, kinds(state=home)))  # kept by nobody else: a reload replaces it

    def fall_back(reason: str) -> None:
        """Start again with the previous configuration, if the trial start of a transaction has failed."""
        if startup is not None and startup.trial is not None and (gateway is None or not gateway.is_started):
            from gateway.change.startup import record_start_failure

            record_start_failure(home, startup.trial, reason)
            _start_again()

    try:
        code = run_loop(main())
    except Exception as error:
        fall_back(str(error) or type(error).__name__)
        raise
    if code == EXIT_RESTART:
        _start_again()
    if code:
        fall_back(f"exit status {code}: see the log")
    raise SystemExit(code)


def _run_requested_steps(config: Path, state: Path) -> None:
    """Call each `Feature.before_start` whose file exists. An error ends the start: the state may be unfit."""
    from gateway.config.features import features
    from gateway.config.packages import loaded

    for feature in features().usable:
        for file, reference in feature.declared.before_start.items():
            if (state / file).exists():
                loaded(f"feature {feature.name}", partial(feature.load, reference))(config, state)


def _start_again() -> None:
    """Replace this process, so that it needs no service manager and keeps its process ID."""
    logging.shutdown()  # writes the lines that are still queued
    sys.stderr.flush()
    os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])  # noqa: S606 - as it was started
