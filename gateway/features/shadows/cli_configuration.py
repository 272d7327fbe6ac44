"""`gateway shadow confirm configuration`: applies the staged files in a configuration transaction."""

from __future__ import annotations

import contextlib
import http.client
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.change.trial import PATIENCE_S_MAX
from gateway.change.trial_record import TrialRecord, TrialState
from gateway.config.files import main_file
from gateway.core.errors import GatewayError, StorageError
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import LOCK, configuration_change, usual_state
from gateway.disk.whole import give_to_owner
from gateway.features.backup.cli_output import configuration
from gateway.features.shadows.configuration import NOTHING_STAGED, STAGED_ERRORS, staged_files
from gateway.features.shadows.configuration_api import PATH, READ_ONLY, ChangeProgress
from gateway.pipeline.plan.trial import try_out
from gateway.terminal.access_audit import who, written_down
from gateway.terminal.control_client import NoGateway, Refused, call

POLL_S: Final = 0.3


def apply_configuration(
    state: Path | None, config: Path | None, *, timeout_s: int, anyway: bool
) -> Iterator[str]:
    """Yield progress until the change is kept. Raises `GatewayError` if it is refused or rolled back."""
    state = state or usual_state(main_file(configuration(config)).parent)
    wanted = staged_files(state)
    if not wanted:
        raise GatewayError(NOTHING_STAGED)
    with written_down(state, "apply-configuration", f"{'keep anyway: ' * anyway}{', '.join(wanted)}"[:200]):
        fields = {"timeout_s": str(timeout_s), "anyway": "true" if anyway else "false"}
        try:
            progress = msgspec.json.decode(call("POST", PATH, state, fields), type=ChangeProgress)
        except NoGateway:
            lines = _write_for_next_start(configuration(config), state, wanted, timeout_s)
            progress = None
        except Refused as error:
            if error.code not in {READ_ONLY, http.client.NOT_FOUND, http.client.METHOD_NOT_ALLOWED}:
                raise
            why = str(error) if error.code == READ_ONLY else "it runs an earlier release"
            lines = _write_without_trial(configuration(config), state, wanted, why)
            progress = None
    yield from lines if progress is None else _follow(progress, state)


def _follow(progress: ChangeProgress, state: Path) -> Iterator[str]:
    yield from (f"wrote {path}" for path in progress.files)
    if progress.restart_for:
        yield f"the gateway restarts to try the changes to {', '.join(progress.restart_for)}"
    fields, shown, answered_s = {"applied_ms": str(progress.applied_ms)}, set[str](), time.monotonic()
    while progress.is_open:
        time.sleep(POLL_S)
        try:
            progress = msgspec.json.decode(call("GET", PATH, state, fields), type=ChangeProgress)
        except NoGateway as error:
            if time.monotonic() - answered_s > PATIENCE_S_MAX:
                raise GatewayError(
                    "the gateway has stopped; its next start decides about the change"
                ) from error
            continue
        answered_s = time.monotonic()
        yield from (f"waiting: {problem}" for problem in progress.problems if problem not in shown)
        shown.update(progress.problems)
    if progress.rolled_back:
        raise GatewayError(f"rolled back to the previous configuration: {progress.rolled_back}")
    yield "the new configuration is kept"


def _validated_home(config: Path, state: Path, wanted: Mapping[str, bytes]) -> Path:
    home = main_file(config).parent
    tried = try_out(config, {home / name: data for name, data in wanted.items()}, state=state).below(home)
    if tried.errors:
        raise GatewayError("\n".join([STAGED_ERRORS, *tried.errors]))
    return home


def _write_for_next_start(
    config: Path, state: Path, wanted: Mapping[str, bytes], timeout_s: int
) -> list[str]:
    """No gateway runs, so there is no health to compare with: only the start is tried."""
    home, filesystem = _validated_home(config, state, wanted), RealFileSystem()
    record, now_ms = TrialRecord(filesystem, state), time.time_ns() // 1_000_000
    trial = TrialState(
        by=who(),
        why="wanted by the shadow",
        files=tuple(wanted),
        applied_ms=now_ms,
        confirm_s=timeout_s,
        is_confirmed=True,
    )
    try:
        lock = filesystem.lock(state / LOCK)
    except StorageError as error:
        raise GatewayError("the gateway runs but does not answer: check `gateway status`") from error
    with contextlib.closing(lock):
        earlier = record.load_restart()
        if earlier is not None and not earlier.baseline and not earlier.is_start_attempted:
            record.keep()  # this command wrote it too
        record.files.replace(home, wanted, trial.about())
        record.save_restart(trial)
        change = configuration_change(state)
        for path in (state / LOCK, change.parent, change, record.restart_path):
            give_to_owner(path)
    return [
        *[f"wrote {home / name}" for name in wanted],
        "no gateway runs; if its next start fails, it uses the previous configuration",
    ]


def _write_without_trial(config: Path, state: Path, wanted: Mapping[str, bytes], why: str) -> list[str]:
    home, record = _validated_home(config, state, wanted), TrialRecord(RealFileSystem(), state)
    record.files.replace(home, wanted)
    record.files.keep()
    give_to_owner(configuration_change(state).parent)
    return [
        *[f"wrote {home / name}" for name in wanted],
        f"the gateway cannot try this change or roll it back: {why}",
        "a reload applies it: systemctl reload edge-gateway",
    ]
