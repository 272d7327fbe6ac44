"""Changes a repository: signs roles, keeps what waits for signatures, and publishes, the timestamp last."""

from __future__ import annotations

import contextlib
import copy
import fcntl
import hashlib
import json
import os
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

import msgspec
from tuf.api import exceptions
from tuf.api.metadata import Metadata, MetaFile, Snapshot, TargetFile, Timestamp

from gateway.disk.filesystem import RealFileSystem
from gateway.fleet.errors import FleetError
from gateway.fleet.repository.keys import KeyRing, refuse_inside
from gateway.fleet.repository.state import RepositoryState, Roles
from gateway.fleet.rollout import plan_path
from gateway.fleet.trust.client import expires_ms, signed_ms
from gateway.fleet.trust.layout import (
    DATE_FIELD,
    GROUP_PREFIX,
    METADATA_BYTES_MAX,
    PENDING,
    ROOT,
    SNAPSHOT,
    TARGETS,
    TIMESTAMP,
    TIMESTAMP_PATH,
    day,
    metadata_path,
    root_versions,
    target_path,
    write_durably,
)

DAY_MS: Final = 86_400_000
MONTH_MS: Final = 2_629_800_000  # a twelfth of a year
LOCK: Final = ".lock"
ROLLOUT_FIELD: Final = "x-last-rollout"  # of the timestamp: no number is given twice
_ROOT_FIELD: Final = "x-root"  # of the timestamp: the version of the root that it goes with
_NEXT_TIMESTAMP: Final = "metadata/timestamp.next"


class Change(msgspec.Struct, frozen=True):
    """New versions of roles. They are published together, once each has enough signatures."""

    roles: dict[str, Metadata[Any]] = {}

    @property
    def file(self) -> str:
        """Where it waits. No two waiting changes share a role."""
        return f"{PENDING}/{min(self.roles)}.json"

    @property
    def code(self) -> str:
        """For people: it names exactly what is signed."""
        signed = b"".join(role.encode() + self.roles[role].signed_bytes for role in sorted(self.roles))
        return hashlib.sha256(signed).hexdigest()[:20]


class Outcome(msgspec.Struct, frozen=True):
    """What became of changes."""

    publication: int | None  # None: nothing was published
    waiting: tuple[Change, ...] = ()


@contextlib.contextmanager
def editing(folder: Path, keys: KeyRing, now_ms: int) -> Iterator[Editor]:
    """Holds the lock of the repository. Raises `FleetError`, also where another command holds it."""
    for one in keys.folders:
        refuse_inside(one, folder)
    if not root_versions(folder):
        raise FleetError(f"{folder} is no repository: make one with `gateway fleet init`")
    with locked(folder):
        _finish_interrupted(folder)
        yield Editor(RepositoryState.load(folder), keys, now_ms)


@contextlib.contextmanager
def locked(folder: Path) -> Iterator[None]:
    """Also turns errors of the disk into `FleetError`."""
    try:
        with open(os.open(folder / LOCK, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o660), "rb") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise FleetError(
                    f"another command is changing {folder}: try again when it has ended"
                ) from None
            yield
    except OSError as error:
        raise FleetError(f"{error.filename or folder}: {error.strerror or error}") from error


def read_waiting(state: RepositoryState) -> list[Change]:
    """Nothing in them is trusted. Left out are those that were published or overtaken."""
    changes = []
    for file in sorted((state.folder / PENDING).glob("*.json")):
        try:
            found = json.loads(state.source.read(f"{PENDING}/{file.name}", METADATA_BYTES_MAX))
            change = Change({role: Metadata[Any].from_dict(one) for role, one in found.items()})
            _check_shape(state, change, f"{PENDING}/{file.name}")
        except (exceptions.RepositoryError, ValueError, TypeError, KeyError, AttributeError) as error:
            raise FleetError(f"{file} is damaged ({error}): delete it, and make the change again") from error
        if all(one.signed.version == _next_version(state, role) for role, one in change.roles.items()):
            changes.append(change)
    return changes


def _check_shape(state: RepositoryState, change: Change, file: str) -> None:
    """Raises `ValueError`."""
    if change.file != file or {SNAPSHOT, TIMESTAMP} & change.roles.keys():
        raise ValueError("it has other roles than such a file has")
    for role, metadata in change.roles.items():
        group = role.removeprefix(GROUP_PREFIX)
        if metadata.signed.type != (ROOT if role == ROOT else TARGETS) or "/" in role:
            raise ValueError(f"{role} is of another type")
        if group != role and "sha256" not in metadata.signed.targets[plan_path(group)].hashes:
            raise ValueError(f"{role} has no plan")
        state.after(change.roles).signatures(role, before=state)


def missing_signatures(state: RepositoryState, change: Change) -> dict[str, tuple[int, list[str]]]:
    """By role: how many are missing, and the ids of the keys that can give them."""
    missing = {role: _missing(state.after(change.roles), role, before=state) for role in change.roles}
    return {role: one for role, one in missing.items() if one[0]}


def _missing(after: RepositoryState, role: str, *, before: RepositoryState) -> tuple[int, list[str]]:
    short = [result for result in after.signatures(role, before=before) if not result]
    keyids = dict.fromkeys(keyid for result in short for keyid in result.unsigned)
    return max((result.missing for result in short), default=0), list(keyids)


class Editor:
    """One command's access to a repository. Every method raises `FleetError`."""

    def __init__(self, state: RepositoryState, keys: KeyRing, now_ms: int) -> None:
        self.state = state
        self.keys: Final = keys
        self.now_ms: Final = now_ms
        self.waiting = read_waiting(state)
        self.lifetimes_ms: Final[dict[str, int]] = {}  # by role, where it is not as long as before
        self.last_rollout = 0
        if TIMESTAMP in state.roles:
            self.last_rollout = state.roles[TIMESTAMP].signed.unrecognized_fields.get(ROLLOUT_FIELD, 0)

    def edit(self, change: Change, role: str) -> Any:
        """The next version of a role, as a part of `change`: `Root` or `Targets`."""
        if role not in change.roles:
            if any(role in waiting.roles for waiting in self.waiting):
                raise FleetError(
                    f"a change of {role} waits. `gateway fleet approve` signs it, or drops it with --reject"
                )
            change.roles[role] = Metadata(copy.deepcopy(self.state.roles[role].signed))
        return change.roles[role].signed

    def continue_own(self, change: Change, role: str) -> None:
        """Go on from a waiting plan only if our key has signed it: nobody signs what they never saw."""
        own = self.keys.at_hand(self.state.keys_of(role).keyids)[:1]
        for waiting in self.waiting:
            if list(waiting.roles) == [role]:
                (result,) = self.state.after(waiting.roles).signatures(role, before=self.state)
                if result.signed.keys() & own:
                    change.roles[role] = Metadata(copy.deepcopy(waiting.roles[role].signed))

    def approve(self, code: str) -> Outcome:
        """Sign the waiting change that has this code, and publish it if that is possible here."""
        change = self._waiting_with(code)
        self._sign_change(change)
        return self.conclude(change)

    def reject(self, code: str) -> None:
        """Drop a waiting change."""
        (self.state.folder / self._waiting_with(code).file).unlink()
        self.waiting = read_waiting(self.state)

    def _waiting_with(self, code: str) -> Change:
        for change in self.waiting:
            if change.code == code:
                return change
        raise FleetError(f"the change {code} was replaced or dropped meanwhile: look at it again")

    def require_keys(self, *roles: str) -> None:
        """Before work that would be in vain without them."""
        for role in roles:
            if not self.keys.at_hand(keyids := self.state.keys_of(role).keyids):
                raise FleetError(
                    f"found no key for {role} in {', '.join(map(str, self.keys.folders))}, expected "
                    f"{' or '.join(map(self.state.key_name, keyids))}. Name its folder with --keys"
                )

    def write_target(self, name: str, record: msgspec.Struct, bytes_max: int) -> TargetFile:
        """The file of a plan or manifest. No gateway reads it until a published role lists it."""
        data = msgspec.json.encode(record, order="deterministic")
        try:
            msgspec.json.decode(data, type=type(record))
        except msgspec.ValidationError as error:
            raise FleetError(f"{name}: gateways would refuse it: {error}") from error
        if len(data) > bytes_max:
            raise FleetError(f"{name}: found {len(data):,} bytes, expected at most {bytes_max:,}")
        entry = TargetFile.from_data(name, data, ["sha256"])
        write_durably(self.state.folder / target_path(name, entry.hashes["sha256"]), data)
        return entry

    def submit(self, *changes: Change) -> Outcome:
        """Sign with the keys at hand, a plan with only one of them. Then as `conclude`."""
        for change in changes:
            for role, metadata in change.roles.items():
                self._date(role, metadata)
            self._sign_change(change)
        return self.conclude(*changes)

    def _date(self, role: str, metadata: Metadata[Any]) -> None:
        """Give a role its next version, today's date, and its expiry."""
        signed = metadata.signed
        lifetime_ms = self.lifetime_ms(role)
        signed.version = _next_version(self.state, role)
        signed.expires = datetime.fromtimestamp(self.now_ms // 1000 + lifetime_ms // 1000, UTC)
        signed.unrecognized_fields[DATE_FIELD] = self.now_ms

    def lifetime_ms(self, role: str) -> int:
        """How long a new signature lasts: as long as the last one did, unless `lifetimes_ms` has the role."""
        if role in self.lifetimes_ms:
            return self.lifetimes_ms[role]
        signed = self.state.roles[role].signed
        return expires_ms(signed) - signed_ms(signed) // 1000 * 1000

    def _sign_change(self, change: Change) -> None:
        for role in change.roles:
            self._sign(self.state.after(change.roles), role)

    def _sign(self, after: RepositoryState, role: str) -> None:
        metadata, used = after.roles[role], list[str]()
        while keyids := self.keys.at_hand(_missing(after, role, before=self.state)[1]):
            if keyids[0] in used:
                raise FleetError(f"the key {after.key_name(keyids[0])} gave a signature that is not valid")
            if used and role.startswith(GROUP_PREFIX):  # the second signature is a second person's decision
                break
            if after.first_root:  # a new repository has none yet
                self.keys.bind(keyids[:1], repository=after.first_root)
            metadata.signatures[keyids[0]] = self.keys.signer(keyids[0]).sign(metadata.signed_bytes)
            used.append(keyids[0])

    def conclude(self, *changes: Change) -> Outcome:
        """Publish the changes that have their signatures, and keep the others. Renews the timestamp."""
        complete = [change for change in changes if not missing_signatures(self.state, change)]
        roles = {role: metadata for change in complete for role, metadata in change.roles.items()}
        after = self.state.after(roles)
        can_publish = all(self.keys.at_hand(after.keys_of(role).keyids) for role in (SNAPSHOT, TIMESTAMP))
        waiting = [change for change in changes if not can_publish or change not in complete]
        publication = self._sign_publication(roles) if can_publish else None
        for continued in self.waiting:
            if any(
                change.file != continued.file and change.roles.keys() & continued.roles for change in waiting
            ):
                (self.state.folder / continued.file).unlink()
        for change in waiting:
            found = {role: metadata.to_dict() for role, metadata in change.roles.items()}
            write_durably(self.state.folder / change.file, json.dumps(found, indent=1).encode())
        if publication is not None:
            self._write_publication(publication)
        self.waiting = read_waiting(self.state)
        for file in (self.state.folder / PENDING).glob("*.json"):
            if all(self.state.folder / change.file != file for change in self.waiting):
                file.unlink()
        return Outcome(self.state.publication if can_publish else None, tuple(waiting))

    def _sign_publication(self, changed: Roles) -> Roles:
        after = self.state.after(changed)
        self._check_clock(after)
        old = self.state.roles.get(SNAPSHOT)
        listed = dict(old.signed.meta) if old else {}
        listed |= {f"{role}.json": _listed(one) for role, one in changed.items() if role != ROOT}
        snapshot = self._signed(after, SNAPSHOT, Metadata(Snapshot(meta=listed)))
        fields = {ROLLOUT_FIELD: self.last_rollout, _ROOT_FIELD: after.roles[ROOT].signed.version}
        timestamp = Metadata(Timestamp(snapshot_meta=_listed(snapshot), unrecognized_fields=fields))
        return {**changed, SNAPSHOT: snapshot, TIMESTAMP: self._signed(after, TIMESTAMP, timestamp)}

    def _signed(self, after: RepositoryState, role: str, metadata: Metadata[Any]) -> Metadata[Any]:
        self._date(role, metadata)
        self._sign(after.after({role: metadata}), role)
        return metadata

    def _check_clock(self, after: RepositoryState) -> None:
        if TIMESTAMP not in self.state.roles:
            return
        last_ms = signed_ms(self.state.roles[TIMESTAMP].signed)
        has_new_key = not set(after.keys_of(TIMESTAMP).keyids) & set(self.state.keys_of(TIMESTAMP).keyids)
        if self.now_ms < last_ms - DAY_MS and not has_new_key:
            raise FleetError(
                f"the clock of this machine says {day(self.now_ms)}, and the last publication is of "
                f"{day(last_ms)}. Set the clock. If that date was wrong, replace the key for timestamp: "
                "gateways then forget it"
            )

    def _write_publication(self, roles: Roles) -> None:
        """Gateways find a new root without the timestamp, so it comes directly before that."""
        folder = self.state.folder
        for role, metadata in roles.items():
            if role not in {ROOT, TIMESTAMP}:
                write_durably(folder / metadata_path(role, metadata.signed.version), metadata.to_bytes())
        write_durably(folder / _NEXT_TIMESTAMP, roles[TIMESTAMP].to_bytes())
        if ROOT in roles:
            write_durably(folder / metadata_path(ROOT, roles[ROOT].signed.version), roles[ROOT].to_bytes())
        _finish_interrupted(folder)
        self.state = self.state.after(roles)


def _finish_interrupted(folder: Path) -> None:
    """The next timestamp takes its place if its root was written, and is dropped otherwise."""
    file = folder / _NEXT_TIMESTAMP
    if not file.exists():
        return
    try:
        root = Metadata[Timestamp].from_bytes(file.read_bytes()).signed.unrecognized_fields.get(_ROOT_FIELD)
    except exceptions.RepositoryError:
        root = None
    if root == root_versions(folder)[-1]:
        file.replace(folder / TIMESTAMP_PATH)
    else:
        file.unlink()
    RealFileSystem().sync_directory(file.parent)


def _next_version(state: RepositoryState, role: str) -> int:
    return int(state.roles[role].signed.version) + 1 if role in state.roles else 1


def _listed(metadata: Metadata[Any]) -> MetaFile:
    return MetaFile.from_data(metadata.signed.version, metadata.to_bytes(), ["sha256"])
