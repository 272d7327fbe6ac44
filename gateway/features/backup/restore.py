"""`gateway restore FILE`: replaces configuration and state with those of a backup.

The file is read to its end before anything is touched. Then its content is staged next to each target,
together with what stays of this machine, and checked. Only then does `swap` rename the targets.
"""

from __future__ import annotations

import contextlib
import enum
import os
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.credentials import FOLDER as CREDENTIALS
from gateway.core.errors import StorageError
from gateway.disk.gateway_user import GatewayUser
from gateway.disk.state_directory import ASIDE, JOURNAL, LOCK, is_backed_up
from gateway.features.backup.accounts import ACCOUNT_BYTES_MAX, ACCOUNT_FILES, merge_accounts
from gateway.features.backup.archive import ArchiveReader, BackupError, Head, Manifest
from gateway.features.backup.encryption import is_encrypted
from gateway.features.backup.keeping import Keeping, config_entries, units_that_stay
from gateway.features.backup.layout import CONFIG, CONSOLE, Layout
from gateway.features.backup.machine import FLEET_RECORDS, owner_ids, service_user
from gateway.features.backup.missing import still_missing
from gateway.features.backup.replaced_configuration import ReplacedConfiguration
from gateway.features.backup.root_writes import make_directories
from gateway.features.backup.staging import Staging
from gateway.features.backup.start_check import StartCheck, check_start
from gateway.features.backup.swap import (
    Intent,
    Swap,
    finish,
    locked,
    roll_back,
    staged_path,
    take_lock,
    write_intent,
)

EPOCHS_SPARE: Final = 1_000_000
"""Left free above what the original can have used by now: the number of its starts since the backup that are
covered even where this machine's clock is wrong."""
EPOCH_MAX: Final = (1 << 32) - 1  # u32 in every record
ERRORS_SHOWN: Final = 10
_PARTS_OF_A_STATE: Final = frozenset({JOURNAL, "audit"})


class Check(enum.Enum):
    """What a restore demands of the restored gateway before it switches."""

    NONE = enum.auto()
    REPAIRABLE = enum.auto()  # it may lack files, or have any errors if it replaces nothing
    STARTS = enum.auto()  # it must start at once, because nobody could repair it through the console


class CannotStart(BackupError):
    """The restored gateway would not start, so nothing was changed."""


class Restored(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a restore."""

    head: Head
    manifest: Manifest
    epoch: int  # of the next run, at least
    places: tuple[str, ...]
    aside: tuple[str, ...]
    kept: tuple[str, ...]  # secret files of this machine that the backup does not contain
    missing: tuple[str, ...]  # what neither the backup nor this machine has
    warnings: tuple[str, ...]  # about access that returns, and secrets that should be checked
    errors: tuple[str, ...]  # why the gateway will not start yet
    has_console_certificate: bool


def verify(
    file: Path,
    *,
    passphrase: str = "",
    told: Callable[[int, int], None] = lambda _done, _size: None,
    on_accounts: Callable[[str, bytes], None] = lambda _member, _data: None,
) -> ArchiveReader:
    """Read all of a backup and return the closed reader, with head and manifest. Raises `BackupError`.

    `told(done, size)` is called often with the bytes read; `on_accounts` with the files of users and tokens.
    """
    accounts: dict[str, bytes] = {}
    reader = ArchiveReader(file, passphrase=passphrase)
    try:
        for member in reader.members():
            if member.name in ACCOUNT_FILES and member.size <= ACCOUNT_BYTES_MAX:
                accounts[member.name] = b"".join(reader.checked(member))
                continue
            for _chunk in reader.checked(member):
                told(reader.read_bytes, reader.size)
    finally:
        reader.close()
    for name, data in accounts.items():
        on_accounts(name, data)
    return reader


def restore(
    file: Path,
    *,
    config: Path,
    state: Path,
    force: bool,
    passphrase: str = "",
    in_place: bool = False,
    check: Check = Check.NONE,
    wall_ns: Callable[[], int] = time.time_ns,
) -> Restored:
    """Restore a backup. Needs room for it next to what is there. Raises `BackupError` and changes nothing.

    `in_place`: the directory of the configuration stays, and its entries are replaced: see `is_fixed`.
    """
    home, settings = state.resolve(), config.resolve()
    if home.is_relative_to(settings) or settings.is_relative_to(home):
        raise BackupError(f"one of {config} and {state} lies in the other: choose --config and --state apart")
    read = verify(file, passphrase=passphrase)
    head, manifest = read.head, read.manifest
    assert manifest is not None
    epoch = next_epoch(head, wall_ns())
    try:
        units = units_that_stay(head, manifest, state)
        layout = Layout(head, manifest, config=config, state=state, in_place=in_place, skipped=units)
        _make_state(state, head)
        with locked(state), _journal_locked(layout):
            finish(state)  # one that was interrupted
            taken = _taken(layout)
            if taken and not force:
                raise BackupError(
                    f"{', '.join(map(str, taken))}: not empty: --force keeps what is there aside"
                )
            user = service_user(state)
            current = ReplacedConfiguration(layout, head, user)
            keeping = Keeping(
                layout,
                head,
                current.inventory,
                units=units,
                is_encrypted=is_encrypted(file),
                secret_files=current.secret_files,
            )
            leaving = [path for path in taken if path not in keeping.untouched] + keeping.obsolete()
            intent = Intent(backup=str(file.absolute()), swaps=_swaps(layout, leaving, wall_ns()))
            staging = Staging(layout, head, manifest)
            try:
                staging.discard()
                staging.unpack(ArchiveReader(file, passphrase=passphrase), epoch)
                for name, source in sorted(keeping.copies.items()):
                    staging.keep(name, source)
                warnings = _merge_accounts(layout, staging, user)
                placeholders = _put_back_inline(layout, staging, head, current, intent)
                warnings += current.warnings
                checked = _check(layout, intent, user, check, replaces_something=bool(taken))
                staging.sync()
            except BaseException:
                staging.discard()
                raise
            _switch(state, intent, staging)
            missing = tuple(still_missing(layout, head, checked, placeholders))
    except OSError as error:
        raise BackupError(
            f"{error.filename or state}: {error.strerror or error}: nothing was changed"
        ) from error
    return Restored(
        head=head,
        manifest=manifest,
        epoch=epoch,
        places=tuple(sorted(str(target.path) for target in layout.targets.values())),
        aside=tuple(swap.aside for swap in intent.swaps if swap.aside is not None),
        kept=tuple(map(str, keeping.secrets)),
        missing=missing,
        warnings=(*warnings, *fleet_warnings(manifest)),
        errors=checked.errors,
        has_console_certificate=any(name.startswith(f"{CONSOLE}/") for name in layout.targets),
    )


def fleet_warnings(manifest: Manifest) -> list[str]:
    """Return a warning if the backup replaces the registry of a fleet."""
    if all(item.name not in FLEET_RECORDS for item in manifest.files):
        return []
    again = "shut out again the gateways, and revoke again the enrolment tokens, that lost access since"
    return [f"the fleet's registry returns to that of the backup: {again}"]


def next_epoch(head: Head, now_ns: int) -> int:
    """Above every epoch that the original can have used, before the backup and after it.

    An epoch is at least a second of a run apart from the next, and the first one is the time in seconds. So
    the original is at most at the time now, or as many above the backup's as seconds have passed. Where the
    clock is behind, here or there, `EPOCHS_SPARE` starts since the backup are still covered.
    """
    now_s, created_s = now_ns // 1_000_000_000, head.created_ns // 1_000_000_000
    epoch = max(now_s, head.epoch + max(0, now_s - created_s)) + EPOCHS_SPARE
    if epoch >= EPOCH_MAX:
        raise BackupError(
            f"the next epoch would be {epoch}, at most {EPOCH_MAX - 1} is possible: set this machine's clock"
        )
    return epoch


def is_fixed(directory: Path) -> bool:
    """Return whether a directory is writable but cannot be replaced whole, as a service's configuration."""
    where = directory.resolve()
    if not where.is_dir() or not os.access(where, os.W_OK):
        return False
    has_foreign_secrets = (where / CREDENTIALS).exists() and not os.access(where / CREDENTIALS, os.R_OK)
    return os.path.ismount(where) or not os.access(where.parent, os.W_OK) or has_foreign_secrets


def _make_state(state: Path, head: Head) -> None:
    """Create the state directory for the gateway's user, or make sure that the existing one is a state."""
    if not state.exists():
        owner = owner_ids(head.service_user) if os.geteuid() == 0 else None
        make_directories(state, None if owner is None else 0o700, owner)
    found = {path.name for path in state.iterdir() if is_backed_up(path.name)}
    if found and not found & _PARTS_OF_A_STATE:
        raise BackupError(f"{state} is not empty and is no state of a gateway: choose another with --state")


@contextlib.contextmanager
def _journal_locked(layout: Layout) -> Iterator[None]:
    """Hold the lock of an existing journal, which an older gateway may use without that of the state."""
    path = layout.path(JOURNAL) / LOCK
    with contextlib.ExitStack() as stack:
        try:
            if path.exists():
                stack.callback(take_lock(path).close)
        except StorageError as error:
            raise BackupError(f"a gateway is running: stop it first ({error})") from error
        yield


def _taken(layout: Layout) -> list[Path]:
    """Return the targets that are not empty, and the rest of the state and the configuration."""
    found = {target.path for name, target in layout.targets.items() if not name.startswith(f"{CONSOLE}/")}
    found |= {path for path in layout.state.iterdir() if is_backed_up(path.name)}
    found |= set(config_entries(layout.config) if layout.in_place else ())
    return sorted(
        path
        for path in found
        if (any(entry.name != LOCK for entry in path.iterdir()) if path.is_dir() else path.exists())
    )


def _swaps(layout: Layout, leaving: list[Path], now_ns: int) -> tuple[Swap, ...]:
    stamp = f"{ASIDE}{datetime.fromtimestamp(now_ns / 1e9, UTC):%Y%m%dT%H%M%S}"
    coming = {target.path for target in layout.targets.values()}
    swaps = []
    for path in sorted(coming | set(leaving)):
        aside = path.with_name(path.name + stamp) if os.path.lexists(path) else None
        while aside is not None and os.path.lexists(aside):
            aside = aside.with_name(aside.name + "+")
        staged = str(staged_path(path)) if path in coming else None
        swaps.append(Swap(place=str(path), aside=None if aside is None else str(aside), staged=staged))
    return tuple(swaps)


def _merge_accounts(layout: Layout, staging: Staging, user: GatewayUser) -> list[str]:
    warnings: list[str] = []
    for name in ACCOUNT_FILES:
        if name in layout.files:
            with user.acting():
                merged = merge_accounts(name, staging.read(name), layout.state)
            staging.rewrite(name, merged.data)
            warnings += merged.warnings
    return warnings


def _put_back_inline(
    layout: Layout, staging: Staging, head: Head, current: ReplacedConfiguration, intent: Intent
) -> list[str]:
    """Replace placeholders with the secrets of the same gateway. Return a line for each that remains."""
    missing: list[str] = []
    for member in sorted(head.inline.keys() & layout.files.keys()):
        name = layout.files[member]
        own = Path(head.outside[member]) if member in head.outside else layout.path(name)
        data, keys = current.put_back(staging.read(name), own)
        staging.rewrite(name, data)
        advice = "replace its placeholder"
        for swap in intent.swaps:
            if swap.aside and own.is_relative_to(swap.place) and own.exists():
                advice += f"; the previous file is kept as {swap.aside / own.relative_to(swap.place)}"
        file = name.removeprefix(f"{CONFIG}/")
        missing += [f"{file}: {key} (a secret in the configuration): {advice}" for key in keys]
    return sorted(missing)


def _check(
    layout: Layout, intent: Intent, user: GatewayUser, check: Check, *, replaces_something: bool
) -> StartCheck:
    """Check the staged gateway. Raises `CannotStart` if it does not meet `check`."""
    if check is Check.NONE:
        return StartCheck()
    replaced = {Path(swap.place): None if swap.staged is None else Path(swap.staged) for swap in intent.swaps}
    checked = check_start(layout.config, layout.state, replaced, user, starts_now=check is Check.STARTS)
    is_repairable = check is Check.REPAIRABLE and (checked.lacks_only_files or not replaces_something)
    if checked.errors and not is_repairable:
        more = len(checked.errors) - ERRORS_SHOWN
        lines = [*checked.errors[:ERRORS_SHOWN], *([f"and {more} more"] if more > 0 else [])]
        raise CannotStart("\n  ".join(["the gateway would not start, so nothing was changed:", *lines]))
    return checked


def _switch(state: Path, intent: Intent, staging: Staging) -> None:
    """Rename all targets, or none. Raises `OSError` if everything is as before, else `BackupError`."""
    try:
        write_intent(state, intent)
        finish(state)
    except OSError as error:
        try:
            roll_back(state, intent)
        except OSError:
            raise BackupError(
                f"{error.filename or state}: {error.strerror or error}: stopped in the middle:"
                " run `gateway restore --finish`"
            ) from error
        staging.discard()
        raise
