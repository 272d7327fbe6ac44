"""`gateway restore FILE`: replaces the configuration and state with those of a backup.

The whole file is verified before anything is changed. Its content is then staged next to each target,
together with the preserved files of this machine, and checked. Only then does `swap` rename the targets.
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

from gateway.change.packed import UNPACKED_BYTES_MAX
from gateway.config.credentials import FOLDER as CREDENTIALS
from gateway.config.editing.yaml_files import SUFFIXES
from gateway.core.errors import StorageError
from gateway.core.formatting import first_few, rfc3339
from gateway.core.samples import EPOCHS_SPARE
from gateway.disk.gateway_user import GatewayUser
from gateway.disk.state_directory import JOURNAL, LOCK, REPLACED_SUFFIX, is_backed_up
from gateway.features.backup.accounts import ACCOUNT_BYTES_MAX, ACCOUNT_FILES, merge_accounts
from gateway.features.backup.archive import ArchiveReader, BackupError, BackupMetadata, Manifest
from gateway.features.backup.encryption import is_encrypted
from gateway.features.backup.keeping import PreservedFiles, config_entries
from gateway.features.backup.layout import CONFIG, CONSOLE, Layout
from gateway.features.backup.machine import FLEET_RECORDS, owner_ids, service_user
from gateway.features.backup.membership import membership_problem, read_membership
from gateway.features.backup.missing import still_missing
from gateway.features.backup.replaced_configuration import ReplacedConfiguration, readable_files
from gateway.features.backup.restored_outline import OUTLINE_MEMBER, attach_restored_outline
from gateway.features.backup.returning_access import caller_warnings, feature_warnings
from gateway.features.backup.root_writes import make_directories
from gateway.features.backup.scope import RestorePlan, Scope, plan_restore
from gateway.features.backup.staging import Staging
from gateway.features.backup.start_check import StartCheck, check_start
from gateway.features.backup.swap import (
    Intent,
    Swap,
    acquire_lock,
    finish,
    locked,
    roll_back,
    staged_path,
    write_intent,
)

EPOCH_MAX: Final = (1 << 32) - 1  # u32 in every record
ERRORS_SHOWN: Final = 10
_PARTS_OF_A_STATE: Final = frozenset({JOURNAL, "audit"})


class Check(enum.Enum):
    """The check that the restored gateway must pass before the targets are swapped."""

    NONE = enum.auto()
    REPAIRABLE = enum.auto()  # it may lack files, or have any errors if it replaces nothing
    STARTS = enum.auto()  # it must start at once, because it could not be repaired through the console


class CannotStartError(BackupError):
    """The restored gateway would not start, so nothing was changed."""


class OccupiedError(BackupError):
    """The restore would replace existing files, and is not forced. `plan` says what it would do."""

    def __init__(self, paths: list[Path], plan: RestorePlan) -> None:
        listed = first_few([str(path) for path in paths], 3)
        super().__init__(
            f"{listed}: not empty: use --force to restore anyway and keep the old files under other names"
        )
        self.plan: Final = plan


class Restored(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a restore."""

    head: BackupMetadata
    manifest: Manifest
    epoch: int  # lower bound for the epoch of the next run
    places: tuple[str, ...]
    aside: tuple[str, ...]
    kept: tuple[str, ...]  # secret files of this machine that the backup does not contain
    missing: tuple[str, ...]  # items that neither the backup nor this machine has
    warnings: tuple[str, ...]  # about access that is granted again, and secrets that should be checked
    errors: tuple[str, ...]  # why the gateway will not start yet
    has_console_certificate: bool
    scope: Scope
    plan: RestorePlan

    @property
    def description(self) -> str:
        """A description of the restored backup, for the audit log."""
        part = "configuration of " if self.scope is Scope.CONFIGURATION else ""
        return f"{part}{self.head.gateway or 'a gateway'}, created at {rfc3339(self.head.created_ns)}"


def verify(
    file: Path,
    *,
    passphrase: str = "",
    on_progress: Callable[[int, int], None] = lambda _done, _size: None,
    on_accounts: Callable[[str, bytes], None] = lambda _member, _data: None,
    on_outline: Callable[[bytes], None] = lambda _data: None,
) -> ArchiveReader:
    """Verify a whole backup and return the closed reader with its metadata and manifest.

    Raises `BackupError`.

    `on_progress(done, size)` is called with the bytes read. `on_accounts` is called with the name
    and content of the user and token files, and `on_outline` with the content of the outline.
    """
    accounts: dict[str, bytes] = {}
    reader = ArchiveReader(file, passphrase=passphrase)
    try:
        for member in reader.members():
            if member.name in ACCOUNT_FILES and member.size <= ACCOUNT_BYTES_MAX:
                accounts[member.name] = b"".join(reader.hashed_chunks(member))
                continue
            if member.name == OUTLINE_MEMBER and member.size <= UNPACKED_BYTES_MAX:
                on_outline(b"".join(reader.hashed_chunks(member)))
                continue
            for _chunk in reader.hashed_chunks(member):
                on_progress(reader.read_bytes, reader.size)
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
    scope: Scope = Scope.FULL,
    wall_ns: Callable[[], int] = time.time_ns,
) -> Restored:
    """Restore a backup, which needs disk space alongside the existing data.

    On failure, raise `BackupError` and change nothing. With `in_place`, the configuration directory is kept
    and its entries are replaced: see `needs_in_place_restore`.
    """
    state_dir, config_dir = state.resolve(), config.resolve()
    if state_dir.is_relative_to(config_dir) or config_dir.is_relative_to(state_dir):
        raise BackupError(
            f"{config} and {state} are nested: choose separate directories for --config and --state"
        )
    outline = bytearray()
    reader = verify(file, passphrase=passphrase, on_outline=outline.extend)
    head, manifest = reader.head, reader.manifest
    assert manifest is not None
    try:
        plan = plan_restore(head, manifest, config=config, state=state, scope=scope)
        units = plan.untouched
        epoch = plan.epoch + 1 if JOURNAL in units else next_epoch(head, wall_ns())
        layout = Layout(head, manifest, config=config, state=state, in_place=in_place, skipped=units)
        _make_state(state, head)
        with locked(state), _journal_locked(layout):
            finish(state)  # complete an interrupted restore first
            occupied = _occupied_paths(layout)
            if occupied and not force:
                raise OccupiedError(occupied, plan)
            user = service_user(state)
            current = ReplacedConfiguration(layout, head, user)
            preserved = PreservedFiles(
                layout,
                head,
                current.inventory,
                units=units,
                is_encrypted=is_encrypted(file),
                secret_files=current.secret_files,
            )
            leaving = [path for path in occupied if path not in preserved.untouched] + preserved.obsolete()
            intent = Intent(backup=str(file.absolute()), swaps=_swaps(layout, leaving, wall_ns()))
            staging = Staging(layout, head, manifest)
            try:
                staging.discard()
                staging.unpack(
                    ArchiveReader(file, passphrase=passphrase), epoch, with_objects=scope is Scope.FULL
                )
                for name, source in sorted(preserved.copies.items()):
                    staging.keep(name, source)
                warnings = _merge_accounts(layout, staging, user, plan)
                warnings += feature_warnings(layout, user)
                placeholders = _restore_inline_secrets(layout, staging, head, current, intent)
                warnings += caller_warnings(layout, staging, manifest, user)
                warnings += current.warnings
                warnings += _check_membership(layout, staging, user, plan, check)
                checked = _check(layout, intent, user, check, replaces_something=bool(occupied))
                staging.sync()
            except BaseException:
                staging.discard()
                raise
            _switch(state, intent, staging)
            if OUTLINE_MEMBER in units:
                with user.acting():
                    warnings += attach_restored_outline(bytes(outline), state, checked.writes)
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
        kept=tuple(map(str, preserved.secrets)),
        missing=missing,
        warnings=(
            *warnings,
            *checked.warnings,
            *plan.warnings,
            *(fleet_warnings(manifest) if scope is Scope.FULL else ()),
        ),
        scope=scope,
        plan=plan,
        errors=checked.errors,
        has_console_certificate=any(name.startswith(f"{CONSOLE}/") for name in layout.targets),
    )


def fleet_warnings(manifest: Manifest) -> list[str]:
    """Return a warning if the backup replaces the registry of a fleet."""
    if all(item.name not in FLEET_RECORDS for item in manifest.files):
        return []
    advice = "block any gateways and revoke any enrolment tokens that have lost access since then"
    return [f"the fleet's registry reverts to that of the backup: {advice}"]


def next_epoch(head: BackupMetadata, now_ns: int) -> int:
    """Return an epoch above any that the original gateway can have used, before or after the backup.

    An epoch is the time in seconds at a start, or one more than the previous epoch. The original's
    epoch is therefore at most the current time, or the backup's epoch plus the seconds since then. If either
    machine's clock is behind, `EPOCHS_SPARE` seconds since the backup are still covered.
    """
    now_s, created_s = now_ns // 1_000_000_000, head.created_ns // 1_000_000_000
    epoch = max(now_s, head.epoch + max(0, now_s - created_s)) + EPOCHS_SPARE
    if epoch >= EPOCH_MAX:
        raise BackupError(
            f"the next epoch would be {epoch}, but the maximum is {EPOCH_MAX - 1}: correct this "
            "machine's clock"
        )
    return epoch


def needs_in_place_restore(directory: Path) -> bool:
    """Return whether a directory is writable but cannot be replaced as a whole, like a service's
    configuration.
    """
    resolved = directory.resolve()
    if not resolved.is_dir() or not os.access(resolved, os.W_OK):
        return False
    has_foreign_secrets = (resolved / CREDENTIALS).exists() and not os.access(resolved / CREDENTIALS, os.R_OK)
    return os.path.ismount(resolved) or not os.access(resolved.parent, os.W_OK) or has_foreign_secrets


def _make_state(state: Path, head: BackupMetadata) -> None:
    """Create the state directory for the gateway's user, or check that the existing one holds a gateway's
    state.
    """
    if not state.exists():
        owner = owner_ids(head.service_user) if os.geteuid() == 0 else None
        make_directories(state, None if owner is None else 0o700, owner)
    entries = {path.name for path in state.iterdir() if is_backed_up(path.name)}
    if entries and not entries & _PARTS_OF_A_STATE:
        raise BackupError(
            f"{state} is not empty and is not a gateway's state directory: choose another with --state"
        )


@contextlib.contextmanager
def _journal_locked(layout: Layout) -> Iterator[None]:
    """Hold the lock of an existing journal, because an older gateway may use it without locking the state."""
    path = layout.path(JOURNAL) / LOCK
    with contextlib.ExitStack() as stack:
        try:
            if path.exists():
                stack.callback(acquire_lock(path).close)
        except StorageError as error:
            raise BackupError(f"a gateway is running: stop it first ({error})") from error
        yield


def _occupied_paths(layout: Layout) -> list[Path]:
    """Return the non-empty targets, and the other existing entries of the state and the configuration."""
    paths = {target.path for name, target in layout.targets.items() if not name.startswith(f"{CONSOLE}/")}
    paths |= {path for path in layout.state.iterdir() if is_backed_up(path.name)}
    paths |= set(config_entries(layout.config) if layout.in_place else ())
    return sorted(
        path
        for path in paths
        if (any(entry.name != LOCK for entry in path.iterdir()) if path.is_dir() else path.exists())
    )


def _swaps(layout: Layout, leaving: list[Path], now_ns: int) -> tuple[Swap, ...]:
    stamp = f"{REPLACED_SUFFIX}{datetime.fromtimestamp(now_ns / 1e9, UTC):%Y%m%dT%H%M%S}"
    incoming = {target.path for target in layout.targets.values()}
    swaps = []
    for path in sorted(incoming | set(leaving)):
        old_copy = path.with_name(path.name + stamp) if os.path.lexists(path) else None
        while old_copy is not None and os.path.lexists(old_copy):
            old_copy = old_copy.with_name(old_copy.name + "+")
        staged = str(staged_path(path)) if path in incoming else None
        swaps.append(Swap(place=str(path), aside=None if old_copy is None else str(old_copy), staged=staged))
    return tuple(swaps)


def _merge_accounts(layout: Layout, staging: Staging, user: GatewayUser, plan: RestorePlan) -> list[str]:
    warnings: list[str] = []
    for name in ACCOUNT_FILES:
        if name in layout.files:
            with user.acting():
                merged = merge_accounts(
                    name, staging.read(name), layout.state, is_continued=plan.is_continued
                )
            staging.rewrite(name, merged.data)
            warnings += merged.warnings
    return warnings


def _restore_inline_secrets(
    layout: Layout, staging: Staging, head: BackupMetadata, current: ReplacedConfiguration, intent: Intent
) -> list[str]:
    """Replace placeholders with the secrets of the same gateway. Return a line for each that remains."""
    missing: list[str] = []
    for member in sorted(head.inline.keys() & layout.files.keys()):
        name = layout.files[member]
        local_path = Path(head.outside[member]) if member in head.outside else layout.path(name)
        data, keys = current.restore_secrets(staging.read(name), local_path)
        staging.rewrite(name, data)
        advice = "replace its placeholder"
        for swap in intent.swaps:
            if swap.aside and local_path.is_relative_to(swap.place) and local_path.exists():
                advice += f"; the previous file is kept as {swap.aside / local_path.relative_to(swap.place)}"
        file = name.removeprefix(f"{CONFIG}/")
        missing += [f"{file}: {key} (a secret in the configuration): {advice}" for key in keys]
    return sorted(missing)


def _check_membership(
    layout: Layout, staging: Staging, user: GatewayUser, plan: RestorePlan, check: Check
) -> list[str]:
    """Warn if the other members would not accept this one. In a pair, raise `CannotStartError` instead."""
    names = [name for name in layout.files.values() if name.startswith(f"{CONFIG}/")]
    saved = read_membership(
        {Path(name): staging.read(name) for name in names if Path(name).suffix in SUFFIXES}
    )
    with user.acting():
        current = read_membership(readable_files(layout.config, layout.state))
    problem = membership_problem(saved, current, rewinds_consensus=plan.rewinds_consensus)
    if problem and check is not Check.NONE and (saved.is_paired or current.is_paired):
        raise CannotStartError(f"this restore would split the pair, so nothing was changed: {problem}")
    return [problem] if problem else []


def _check(
    layout: Layout, intent: Intent, user: GatewayUser, check: Check, *, replaces_something: bool
) -> StartCheck:
    """Check the staged gateway. Raises `CannotStartError` if it does not meet `check`."""
    if check is Check.NONE:
        return StartCheck()
    replaced = {Path(swap.place): None if swap.staged is None else Path(swap.staged) for swap in intent.swaps}
    checked = check_start(layout.config, layout.state, replaced, user, starts_now=check is Check.STARTS)
    is_repairable = check is Check.REPAIRABLE and (checked.lacks_only_files or not replaces_something)
    if checked.errors and not is_repairable:
        more = len(checked.errors) - ERRORS_SHOWN
        lines = [*checked.errors[:ERRORS_SHOWN], *([f"and {more} more"] if more > 0 else [])]
        raise CannotStartError("\n  ".join(["the gateway would not start, so nothing was changed:", *lines]))
    return checked


def _switch(state: Path, intent: Intent, staging: Staging) -> None:
    """Rename all targets or none. Raises `OSError` if the rollback succeeded, otherwise `BackupError`."""
    try:
        write_intent(state, intent)
        finish(state)
    except OSError as error:
        try:
            roll_back(state, intent)
        except OSError:
            raise BackupError(
                f"{error.filename or state}: {error.strerror or error}: the restore was interrupted: run "
                "`gateway restore --finish`"
            ) from error
        staging.discard()
        raise
