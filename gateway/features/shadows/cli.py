"""`gateway shadow`: what is wanted of devices, what they show, and what people do where it differs."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Mapping, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
import msgspec

from gateway.core.errors import GatewayError, StorageError
from gateway.disk.state_directory import LOCK, configuration_change, usual_state
from gateway.terminal.control_options import JSON_OPTION, state_option
from gateway.terminal.hooks import CommandHooks, NoticeLine
from gateway.terminal.parameters import configuration
from gateway.terminal.text import echo, table, tell_done, write_out

if TYPE_CHECKING:
    from gateway.features.shadows.api import ShadowView
    from gateway.features.shadows.configuration_api import ChangeProgress
    from gateway.pipeline.views.source import Status

CONFIGURATION: Final = "configuration"
_STATE: Final = state_option("directory")
_MISSING: Final = "this gateway shares nothing: see `sync` in its configuration"
POLL_S: Final = 0.3


@click.group(invoke_without_command=True, short_help="Show what is wanted of devices; confirm old values.")
@click.option("--delta", "only_differing", is_flag=True, help="Only tags that do not show what is wanted.")
@JSON_OPTION
@_STATE
@click.pass_context
def shadow(context: click.Context, only_differing: bool, as_json: bool, directory: Path | None) -> None:  # noqa: FBT001 - as click hands it over
    """Show the tags in `sync` of a running gateway: what is wanted, and what their devices show."""
    if context.invoked_subcommand is None:
        write_out("\n".join(listed(directory, as_json=as_json, only_differing=only_differing)))


@shadow.command(short_help="Write wanted values that were too old.")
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
@click.option("--keep-anyway", "anyway", is_flag=True, help="With `configuration`: keep it whatever fails.")
def confirm(
    names: tuple[str, ...], directory: Path | None, config: Path | None, *, timeout_s: int, anyway: bool
) -> None:
    """Write wanted values to their devices, however old they are. VALUE: which, where several are wanted.

    `recipes/steel=cloud` chooses a version of a document that two sides have changed.

    `configuration` instead of a tag: apply the files that the other side wants. The gateway keeps them,
    or rolls back if it works worse with them. It restarts if `journal`, `http` or `cluster` change.
    """
    if CONFIGURATION in names:
        for line in apply_configuration(directory, config, timeout_s=timeout_s, anyway=anyway):
            echo(line)
        names = tuple(name for name in names if name != CONFIGURATION)
    if names:
        _ask("confirm", names, directory)


@shadow.command(short_help="Forget wanted values.")
@click.argument("names", metavar="DEVICE/TAG...", nargs=-1, required=True)
@_STATE
def discard(names: tuple[str, ...], directory: Path | None) -> None:
    """Forget what is wanted of tags. Nothing is written."""
    _ask("discard", names, directory)


def _ask(action: str, names: tuple[str, ...], directory: Path | None) -> None:

    tell_done(*ask(action, names, directory))


def listed(state: Path | None, *, as_json: bool, only_differing: bool) -> Iterator[str]:
    """A line for each tag. Raises `GatewayError`."""
    from gateway.features.shadows.api import PATH, Shadows
    from gateway.terminal.control_client import call

    found = msgspec.json.decode(call("GET", PATH, state, {}, missing=_MISSING), type=Shadows).tags
    tags = [one for one in found if one.delta or not only_differing]
    if as_json:
        yield from (msgspec.json.encode(one).decode() for one in tags)
    elif not tags:
        yield "every device shows what is wanted"
    else:
        yield from table([("NAME", "DESIRED", "REPORTED", "DELTA"), *map(_row, tags)])


def _row(one: ShadowView) -> tuple[str, ...]:
    from gateway.features.shadows.api import text_of

    reported = text_of(one.reported) or one.quality
    return one.name, " or ".join(map(text_of, one.choices)) or text_of(one.desired), reported, one.delta


def ask(action: str, names: Sequence[str], state: Path | None) -> tuple[list[str], tuple[str, ...]]:
    """Have something done, one tag after the other: what is so now, and why some were refused."""
    from gateway.features.shadows.api import PATH, Shadows
    from gateway.terminal.control_client import Refused, call

    lines, refused = [], list[str]()
    for text in names:
        name, equals, value = text.partition("=")
        fields = {"do": action, "name": name, **({"value": value} if equals else {})}
        try:
            done = msgspec.json.decode(call("PUT", PATH, state, fields, missing=_MISSING), type=Shadows)
        except Refused as error:
            refused.append(str(error))
            continue
        lines += [_said(one) for one in done.tags]
        if not done.tags:
            lines.append(f"{name}: " + (f"{value} counts" if value else "nothing is wanted any more"))
        refused += done.refused
    return lines, tuple(refused)


def _said(one: ShadowView) -> str:
    from gateway.features.shadows.api import text_of

    if one.desired is None:
        return f"{one.name}: nothing is wanted any more"
    return f"{one.name} is set to {text_of(one.desired)}"


def apply_configuration(
    state: Path | None, config: Path | None, *, timeout_s: int, anyway: bool
) -> Iterator[str]:
    """Yield progress until the change is kept. Raises `GatewayError` if it is refused or rolled back."""
    from gateway.config.files import main_file
    from gateway.features.shadows.configuration import NOTHING_STAGED, staged_files
    from gateway.features.shadows.configuration_api import PATH as CHANGE_PATH
    from gateway.features.shadows.configuration_api import READ_ONLY, ChangeProgress
    from gateway.terminal.access_audit import written_down
    from gateway.terminal.control_client import NoGateway, Refused, call

    state = state or usual_state(main_file(configuration(config)).parent)
    wanted = staged_files(state)
    if not wanted:
        raise GatewayError(NOTHING_STAGED)
    with written_down(state, "apply-configuration", f"{'keep anyway: ' * anyway}{', '.join(wanted)}"[:200]):
        fields = {"timeout_s": str(timeout_s), "anyway": "true" if anyway else "false"}
        try:
            progress = msgspec.json.decode(call("POST", CHANGE_PATH, state, fields), type=ChangeProgress)
        except NoGateway:
            lines = _write_for_next_start(configuration(config), state, wanted, timeout_s)
            progress = None
        except Refused as error:
            if error.code not in {READ_ONLY, HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED}:
                raise
            why = str(error) if error.code == READ_ONLY else "it runs an earlier release"
            lines = _write_without_trial(configuration(config), state, wanted, why)
            progress = None
    yield from lines if progress is None else _follow(progress, state)


def _follow(progress: ChangeProgress, state: Path) -> Iterator[str]:
    from gateway.change.trial import PATIENCE_S_MAX
    from gateway.features.shadows.configuration_api import PATH as CHANGE_PATH
    from gateway.features.shadows.configuration_api import ChangeProgress
    from gateway.terminal.control_client import NoGateway, call

    yield from (f"wrote {path}" for path in progress.files)
    if progress.restart_for:
        yield f"the gateway restarts to try the changes to {', '.join(progress.restart_for)}"
    fields, shown, answered_s = {"applied_ms": str(progress.applied_ms)}, set[str](), time.monotonic()
    while progress.is_open:
        time.sleep(POLL_S)
        try:
            progress = msgspec.json.decode(call("GET", CHANGE_PATH, state, fields), type=ChangeProgress)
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
    from gateway.config.files import main_file
    from gateway.features.shadows.configuration import STAGED_ERRORS
    from gateway.pipeline.plan.trial import try_out

    home = main_file(config).parent
    tried = try_out(config, {home / name: data for name, data in wanted.items()}, state=state).below(home)
    if tried.errors:
        raise GatewayError("\n".join([STAGED_ERRORS, *tried.errors]))
    return home


def _write_for_next_start(
    config: Path, state: Path, wanted: Mapping[str, bytes], timeout_s: int
) -> list[str]:
    """No gateway runs, so there is no health to compare with: only the start is tried."""
    from gateway.change.trial_record import TrialRecord, TrialState
    from gateway.disk.filesystem import RealFileSystem
    from gateway.disk.whole import give_to_owner
    from gateway.terminal.access_audit import who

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
    from gateway.change.trial_record import TrialRecord
    from gateway.disk.filesystem import RealFileSystem
    from gateway.disk.whole import give_to_owner

    home, record = _validated_home(config, state, wanted), TrialRecord(RealFileSystem(), state)
    record.files.replace(home, wanted)
    record.files.keep()
    give_to_owner(configuration_change(state).parent)
    return [
        *[f"wrote {home / name}" for name in wanted],
        f"the gateway cannot try this change or roll it back: {why}",
        "a reload applies it: systemctl reload edge-gateway",
    ]


class Hooks(CommandHooks):
    """The shadows in `gateway watch`."""

    def watch_lines(self, status: Status) -> Iterator[NoticeLine]:
        """Yield the number of desired values that devices do not show, if there are any."""
        reported = status.services.get("sync") if isinstance(status.services, dict) else None
        if reported is not None and (count := msgspec.to_builtins(reported)["differing"]):
            values = "wanted value is" if count == 1 else "wanted values are"
            yield NoticeLine("shadow", f"{count} {values} not there: gateway shadow --delta")
