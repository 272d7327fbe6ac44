"""Decides which state a restore leaves as it is, and describes the state that it sets aside."""

from __future__ import annotations

import enum
import hashlib
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.credentials import FOLDER as CREDENTIALS
from gateway.core.errors import StorageError
from gateway.disk import state_directory as names
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.gateway_user import GatewayUser
from gateway.disk.number import NumberFile
from gateway.disk.segment import parse_cover
from gateway.disk.skipped_epochs import SkippedEpochs
from gateway.disk.state_directory import JOURNAL
from gateway.features.backup.archive import BackupMetadata, Manifest
from gateway.features.backup.keeping import preserved_units
from gateway.features.backup.layout import STATE
from gateway.features.backup.machine import origin
from gateway.features.backup.membership import CONSENSUS, has_shared_consensus
from gateway.features.backup.replaced_configuration import gateway_name, readable_files
from gateway.pipeline.commands import interventions
from gateway.pipeline.plan.kinds import kinds

_DELIVERY: Final = "delivery records"
OPERATING_DATA: Final[dict[str, tuple[str, ...]]] = {
    "undelivered values and documents, and the history": (JOURNAL,),
    "the audit log and the used command ids": ("audit",),
    "inhibits, blocks and substituted values": (interventions.FILE,),
    _DELIVERY: (
        names.RENAMED_UPLINKS,
        names.PUBLISH_RULES,
        names.EARLIER_TAGS,
        names.HELD_STREAMS,
        names.LISTENERS,
        names.RETAINED,
        names.WRITTEN_TIMES,
        names.SERVED_ADDRESSES,
        names.SERVED_EVENTS,
        names.OWNERLESS,
        names.LOSSES,
        names.UNSAVED_LOSSES,
        names.UNSAVED_REQUESTS,
        "budgets",
        "mqtt-sessions",
        "sparkplug",
        "triggers",
    ),
    "rejected messages": ("refused",),
    "totals, windows and memory tags": ("counters", "spans", "tallies", "memory"),
    "alarms and their notifications": ("alarms", "notifications"),
    "patients": (names.PATIENTS,),
    "the description of the last active configuration": (names.OUTLINE,),
}
"""The state that records what has happened, with the starts of its names in the state directory."""

_SETTINGS: Final[dict[str, tuple[str, ...]]] = {
    "the settings of users who are also in the backup": ("users", "tokens"),
    "dashboards, trend views and the data of installed features": (names.FEATURES,),
    "discovered devices and tags": ("found", "mqtt"),
    "the keys of the cluster": ("cluster",),
    "earlier configurations and drafts": (names.CONFIGURATION,),
}
_TRANSIENT: Final = frozenset({names.JOBS, names.RESTORE_REQUEST})
_IF_OLDER_IMAGE: Final = (
    "if this state comes from an image older than the backup, move the directory `journal` away, "
    "and restore again"
)


class Scope(enum.StrEnum):
    """The parts of a backup to restore."""

    CONFIGURATION = "configuration"  # its files and secrets; all existing state stays
    FULL = "full"


class RestorePlan(msgspec.Struct, frozen=True, kw_only=True):
    """The effect of a restore on the state of this machine."""

    untouched: tuple[str, ...]  # member names, such as `journal` and `state/audit`
    kept: tuple[str, ...]  # describes the operating data that stays
    set_aside: tuple[str, ...]  # describes what is replaced
    warnings: tuple[str, ...]  # about operating data that stays, but may be deleted later
    epoch: int  # that of the latest run
    is_continued: bool  # whether this machine's state is a later state of that in the backup
    rewinds_consensus: bool  # whether the cluster's state comes from the backup


def plan_restore(
    head: BackupMetadata, manifest: Manifest, *, config: Path, state: Path, scope: Scope
) -> RestorePlan:
    """Plan a restore without changing anything. Raises `OSError`.

    Operating data stays if it is the continuation of that in the backup. After a factory reset it is not,
    nor in an older image. Consensus state that other members rely on also stays, because they reject a member
    that has gone back.
    """
    journal = names.journal_parent_dir(state, head.journal_directory) / JOURNAL
    if not state.is_dir():
        present, first, epoch, is_same = set[str](), 0, 0, False
    else:
        present = {path.name for path in state.iterdir() if names.is_backed_up(path.name)} - _TRANSIENT
        present.update([JOURNAL] if journal.is_dir() else [])
        first, epoch = _number(journal / names.FIRST_EPOCH), _number(journal / "epoch")
        is_same = _is_same_gateway(head, config, state)
    members = [*(item.name for item in manifest.files), *manifest.directories]
    saved = {JOURNAL, *(name.split("/")[1] for name in members if name.startswith(f"{STATE}/"))}
    operating = {entry for entry in present if _operating_data(entry)}
    is_continued = is_same and max(first, 1) <= head.epoch <= epoch
    doubts: tuple[str, ...] = ()
    try:
        is_continued = is_continued and not SkippedEpochs(RealFileSystem(), journal).includes(head.epoch)
    except StorageError as error:
        doubts = (f"{error}: {_IF_OLDER_IMAGE}",)
    if is_continued and scope is Scope.FULL and (unknown := _unknown_segment(manifest, journal, state)):
        doubts += (f"this machine never had the backup's {unknown}: {_IF_OLDER_IMAGE}",)
    if scope is Scope.CONFIGURATION:
        staying = (present | (saved - {names.OUTLINE})) - {CREDENTIALS}
    elif is_continued:
        staying = operating
    else:
        staying = {entry for entry in present if is_same and entry.startswith(interventions.FILE)}
        if staying:  # the outline says what the names in the overrides mean
            staying |= present & {names.OUTLINE}
    consensus = CONSENSUS if has_shared_consensus(state, manifest, is_same_gateway=is_same) else frozenset()
    untouched = {*map(_member, staying | consensus), *preserved_units(head, manifest, state)}
    omitted = {name.split("/")[1] for name in (*head.secrets, *head.personal) if name.startswith(f"{STATE}/")}
    leaving = {entry for entry in present - (omitted - saved) if _member(entry) not in untouched}
    return RestorePlan(
        untouched=tuple(sorted(untouched)),
        kept=_describe((staying & operating) | consensus),
        set_aside=(*(["the configuration"] if config.exists() else []), *_describe(leaving)),
        warnings=(*doubts, *_expiring_history(head, manifest, state)) if JOURNAL in untouched else (),
        epoch=epoch,
        is_continued=is_continued,
        rewinds_consensus="cluster" in saved and _member("cluster") not in untouched,
    )


def _unknown_segment(manifest: Manifest, journal: Path, state: Path) -> str | None:
    """Return a lane's newest segment in the backup if this journal has not reached it, or has another.

    An image of a running gateway has the same epoch as a later backup of that run. This is not proof,
    because a power cut can lose the newest records.
    """
    newest: dict[str, str] = {}
    items = {item.name: item for item in manifest.files if item.name.startswith(f"{JOURNAL}/")}
    for name in sorted(items):
        lane, _, file = name.rpartition("/")
        if parse_cover(file):
            newest[lane] = file
    for lane, file in newest.items():
        saved, directory = parse_cover(file), journal.parent / lane
        here = {path.name: cover for path in directory.glob("*.log") if (cover := parse_cover(path.name))}
        if saved is None or saved.generation or not here:
            continue
        if file in here:
            item = items[f"{lane}/{file}"]
            with GatewayUser.from_state_dir(state).acting(), (directory / file).open("rb") as segment:
                if hashlib.sha256(segment.read(item.size)).hexdigest() != item.sha256:
                    return item.name
        elif saved in here.values() or all(cover.upto < saved.index for cover in here.values()):
            return f"{lane}/{file}"
    return None


def _expiring_history(head: BackupMetadata, manifest: Manifest, state: Path) -> tuple[str, ...]:
    """Warn of history that may expire, unless the backup was made under the current limits."""
    path = names.journal_parent_dir(state, head.journal_directory) / JOURNAL / names.HISTORY_LIMITS
    if not path.is_file():
        return ()
    with GatewayUser.from_state_dir(state).acting():
        digest = hashlib.sha256(path.read_bytes()).hexdigest()
    if any(item.sha256 == digest for item in manifest.files):
        return ()
    warning = (
        "the restored `journal: history` may keep less than the current one, and the next start deletes "
        "the rest: to prevent that, raise the limits or export the history first"
    )
    return (warning,)


def _is_same_gateway(head: BackupMetadata, config: Path, state: Path) -> bool:
    """Compare the machines if both are known, and otherwise the names."""
    here = origin(state)
    if here and head.origin:
        return here == head.origin
    if not config.is_dir():
        return False
    with GatewayUser.from_state_dir(state).acting():
        return gateway_name(readable_files(config, state).values()) == head.gateway


def _number(path: Path) -> int:
    return max(NumberFile(path, filesystem=RealFileSystem()).read())


def _member(entry: str) -> str:
    return entry if entry == JOURNAL else f"{STATE}/{entry}"


def _operating_data(entry: str) -> str:
    """Return the description of an entry of the state directory, or "" unless it is operating data."""
    return _DELIVERY if entry in kinds().documents else _look_up(entry, OPERATING_DATA)


def _look_up(entry: str, table: dict[str, tuple[str, ...]]) -> str:
    return next((text for text, starts in table.items() if entry.startswith(starts)), "")


def _describe(entries: Iterable[str]) -> tuple[str, ...]:
    texts = {entry: _operating_data(entry) or _look_up(entry, _SETTINGS) for entry in entries}
    others = ", ".join(sorted(entry for entry, text in texts.items() if not text))
    known = [text for text in (*OPERATING_DATA, *_SETTINGS) if text in texts.values()]
    return (*known, *([f"other state: {others}"] if others else []))
