"""`gateway shadow`: show the desired and reported values of devices, and resolve differences."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
import msgspec

from gateway.core.errors import GatewayError, StorageError
from gateway.disk.state_directory import LOCK, configuration_change
from gateway.terminal.control_options import JSON_OPTION, state_option
from gateway.terminal.hooks import CommandHooks, NoticeLine
from gateway.terminal.parameters import configuration
from gateway.terminal.text import echo, print_results, table, write_lines

if TYPE_CHECKING:
    from gateway.features.shadows.api import ShadowView
    from gateway.features.shadows.configuration_api import ChangeProgress
    from gateway.pipeline.views.source import Status

CONFIGURATION: Final = "configuration"
_STATE: Final = state_option("directory")
_MISSING: Final = "this gateway has no shadows: see `sync` in its configuration"
POLL_S: Final = 0.3


@click.group(invoke_without_command=True, short_help="Show device shadows and confirm desired values.")
@click.option(
    "--delta",
    "only_differing",
    is_flag=True,
    help="Show only tags whose reported value differs from the desired one.",
)
@JSON_OPTION
@_STATE
@click.pass_context
# Click passes flags as ordinary parameters.
def shadow(context: click.Context, only_differing: bool, as_json: bool, directory: Path | None) -> None:  # noqa: FBT001
    """Show the device shadows of a running gateway.

    Lists the desired and the reported value of each tag in `sync`.
    """
    if context.invoked_subcommand is None:
        write_lines(format_shadows(directory, as_json=as_json, only_differing=only_differing))


@shadow.command(short_help="Write desired values that need confirmation.")
@click.argument("names", metavar="DEVICE/TAG[=VALUE]...", nargs=-1, required=True)
@_STATE
@click.option(
    "--config",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="With `configuration`. Default: this directory if it has a gateway.yaml, else /etc/edge-gateway.",
)
@click.option(
    "--timeout",
    "timeout_s",
    type=click.IntRange(5, 3600),
    default=60,
    show_default=True,
    metavar="SECONDS",
    help="With `configuration`: roll back if something that worked before still fails after this time.",
)
@click.option(
    "--keep-anyway",
    "anyway",
    is_flag=True,
    help="With `configuration`: keep the change even if something fails.",
)
def confirm(
    names: tuple[str, ...], directory: Path | None, config: Path | None, *, timeout_s: int, anyway: bool
) -> None:
    """Write desired values to devices, regardless of age. VALUE picks one of several conflicting values.

    `recipes/steel=cloud` picks a version of a document that both sides have changed.

    With `configuration` instead of a tag, apply the configuration files desired by the peer. The gateway
    keeps them, or rolls back if something stops working. It restarts if `journal`, `http` or `cluster`
    change.
    """
    if CONFIGURATION in names:
        for line in apply_configuration(directory, config, timeout_s=timeout_s, anyway=anyway):
            echo(line)
        names = tuple(name for name in names if name != CONFIGURATION)
    if names:
        _run_action("confirm", names, directory)


@shadow.command(short_help="Discard desired values.")
@click.argument("names", metavar="DEVICE/TAG...", nargs=-1, required=True)
@_STATE
def discard(names: tuple[str, ...], directory: Path | None) -> None:
    """Discard the desired values of tags. Nothing is written to devices."""
    _run_action("discard", names, directory)


def _run_action(action: str, names: tuple[str, ...], directory: Path | None) -> None:

    print_results(*send_action(action, names, directory))


def format_shadows(state: Path | None, *, as_json: bool, only_differing: bool) -> Iterator[str]:
    """Yield one output line for each shared tag. Raises `GatewayError`."""
    from gateway.features.shadows.api import PATH, Shadows
    from gateway.terminal.control_client import call

    all_tags = msgspec.json.decode(call("GET", PATH, state, {}, missing=_MISSING), type=Shadows).tags
    tags = [view for view in all_tags if view.delta or not only_differing]
    if as_json:
        yield from (msgspec.json.encode(view).decode() for view in tags)
    elif not tags:
        yield "all reported values match the desired values"
    else:
        yield from table([("NAME", "DESIRED", "REPORTED", "DELTA"), *map(_row, tags)])


def _row(view: ShadowView) -> tuple[str, ...]:
    from gateway.features.shadows.api import format_value

    reported = format_value(view.reported) or view.quality
    return (
        view.name,
        " or ".join(map(format_value, view.choices)) or format_value(view.desired),
        reported,
        view.delta,
    )


def send_action(action: str, names: Sequence[str], state: Path | None) -> tuple[list[str], tuple[str, ...]]:
    """Confirm or discard each name in turn. Return the result lines and the rejection reasons."""
    from gateway.features.shadows.api import PATH, Shadows
    from gateway.terminal.control_client import ControlRequestError, call

    lines, rejections = [], list[str]()
    for text in names:
        name, equals, value = text.partition("=")
        fields = {"do": action, "name": name, **({"value": value} if equals else {})}
        try:
            done = msgspec.json.decode(call("PUT", PATH, state, fields, missing=_MISSING), type=Shadows)
        except ControlRequestError as error:
            rejections.append(str(error))
            continue
        lines += [_format_result(view) for view in done.tags]
        if not done.tags:
            lines.append(f"{name}: " + (f"{value} selected" if value else "no desired value remains"))
        rejections += done.refused
    return lines, tuple(rejections)


def _format_result(view: ShadowView) -> str:
    from gateway.features.shadows.api import format_value

    if view.desired is None:
        return f"{view.name}: no desired value remains"
    return f"{view.name} is set to {format_value(view.desired)}"


def apply_configuration(
    state: Path | None, config: Path | None, *, timeout_s: int, anyway: bool
) -> Iterator[str]:
    """Apply the staged configuration and yield progress lines until it is confirmed.

    Raises `GatewayError` if it is rejected or rolled back.
    """
    from gateway.config.files import main_file
    from gateway.features.shadows.configuration import NOTHING_STAGED, staged_files
    from gateway.features.shadows.configuration_api import PATH as CHANGE_PATH
    from gateway.features.shadows.configuration_api import READ_ONLY, ChangeProgress
    from gateway.terminal.access_audit import audited
    from gateway.terminal.control_client import ControlRequestError, NoGatewayError, call
    from gateway.terminal.locate import state_dir_of

    state = state or state_dir_of(main_file(configuration(config)).parent)
    staged = staged_files(state)
    if not staged:
        raise GatewayError(NOTHING_STAGED)
    with audited(state, "apply-configuration", f"{'keep anyway: ' * anyway}{', '.join(staged)}"[:200]):
        fields = {"timeout_s": str(timeout_s), "anyway": "true" if anyway else "false"}
        try:
            progress = msgspec.json.decode(call("POST", CHANGE_PATH, state, fields), type=ChangeProgress)
        except NoGatewayError:
            lines = _write_for_next_start(configuration(config), state, staged, timeout_s)
            progress = None
        except ControlRequestError as error:
            if error.code != READ_ONLY:
                raise
            lines = _write_without_rollback(configuration(config), state, staged, str(error))
            progress = None
    yield from lines if progress is None else _poll_progress(progress, state)


def _poll_progress(progress: ChangeProgress, state: Path) -> Iterator[str]:
    from gateway.change.evaluation import HEALTH_TIMEOUT_S_MAX
    from gateway.change.plan_text import plan_lines
    from gateway.features.shadows.configuration_api import PATH as CHANGE_PATH
    from gateway.features.shadows.configuration_api import ChangeProgress
    from gateway.terminal.control_client import NoGatewayError, call

    yield from (f"wrote {path}" for path in progress.files)
    if progress.plan:
        yield from plan_lines(progress.plan)
    if progress.restart_for:
        yield f"the gateway is restarting to apply the changes to {', '.join(progress.restart_for)}"
    fields, printed, last_response_s = {"applied_ms": str(progress.applied_ms)}, set[str](), time.monotonic()
    while progress.is_open:
        time.sleep(POLL_S)
        try:
            progress = msgspec.json.decode(call("GET", CHANGE_PATH, state, fields), type=ChangeProgress)
        except NoGatewayError as error:
            if time.monotonic() - last_response_s > HEALTH_TIMEOUT_S_MAX:
                raise GatewayError(
                    "the gateway has stopped; the change will be confirmed or rolled back at its next start"
                ) from error
            continue
        last_response_s = time.monotonic()
        yield from (f"waiting: {problem}" for problem in progress.problems if problem not in printed)
        printed.update(progress.problems)
    if progress.rolled_back:
        raise GatewayError(f"rolled back to the previous configuration: {progress.rolled_back}")
    yield "the new configuration is confirmed"


def _validated_config_dir(config: Path, state: Path, staged: Mapping[str, bytes]) -> Path:
    from gateway.config.files import main_file
    from gateway.features.shadows.configuration import STAGED_ERRORS
    from gateway.pipeline.plan.trial.config_dry_run import dry_run_config

    config_dir = main_file(config).parent
    tried = dry_run_config(
        config, {config_dir / name: data for name, data in staged.items()}, state=state
    ).relative_to(config_dir)
    if tried.errors:
        raise GatewayError("\n".join([STAGED_ERRORS, *tried.errors]))
    return config_dir


def _write_for_next_start(
    config: Path, state: Path, staged: Mapping[str, bytes], timeout_s: int
) -> list[str]:
    """Write the staged files while the gateway is stopped, and return the lines to print.

    There is no health baseline to compare with, so the change rolls back only if the next start fails.
    """
    from gateway.change.transaction_record import TransactionRecord, TransactionState
    from gateway.disk.atomic_file import give_to_owner
    from gateway.disk.filesystem import RealFileSystem
    from gateway.terminal.access_audit import audit_user

    config_dir, filesystem = _validated_config_dir(config, state, staged), RealFileSystem()
    record, now_ms = TransactionRecord(filesystem, state), time.time_ns() // 1_000_000
    pending = TransactionState(
        by=audit_user(),
        why="requested through the shadow",
        files=tuple(staged),
        applied_ms=now_ms,
        confirm_s=timeout_s,
        is_confirmed=True,
    )
    try:
        lock = filesystem.lock(state / LOCK)
    except StorageError as error:
        raise GatewayError("the gateway is running but not responding: check `gateway status`") from error
    with contextlib.closing(lock):
        earlier = record.load_restart()
        if earlier is not None and not earlier.baseline and not earlier.is_start_attempted:
            record.commit()  # the earlier change was also written by this command
        record.files.replace(config_dir, staged, pending.about())
        record.save_restart(pending)
        change = configuration_change(state)
        for path in (state / LOCK, change.parent, change, record.restart_path):
            give_to_owner(path)
    return [
        *[f"wrote {config_dir / name}" for name in staged],
        "the gateway is not running; if its next start fails, it rolls back to the previous configuration",
    ]


def _write_without_rollback(config: Path, state: Path, staged: Mapping[str, bytes], reason: str) -> list[str]:
    from gateway.change.transaction_record import TransactionRecord
    from gateway.disk.atomic_file import give_to_owner
    from gateway.disk.filesystem import RealFileSystem

    config_dir, record = (
        _validated_config_dir(config, state, staged),
        TransactionRecord(RealFileSystem(), state),
    )
    record.files.replace(config_dir, staged)
    record.files.confirm()
    give_to_owner(configuration_change(state).parent)
    return [
        *[f"wrote {config_dir / name}" for name in staged],
        f"the gateway cannot monitor this change or roll it back: {reason}",
        "reload to apply it: systemctl reload edge-gateway",
    ]


class Hooks(CommandHooks):
    """Adds a notice about shadows to `gateway watch`."""

    def watch_lines(self, status: Status) -> Iterator[NoticeLine]:
        """Yield a notice with the number of desired values that differ from the reported ones, if any."""
        reported = status.services.get("sync") if isinstance(status.services, dict) else None
        if reported is not None and (count := msgspec.to_builtins(reported)["differing"]):
            values = "desired value is" if count == 1 else "desired values are"
            yield NoticeLine("shadow", f"{count} {values} not applied: gateway shadow --delta")
