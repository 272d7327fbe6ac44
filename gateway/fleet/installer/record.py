"""The installer's persistent state, in one file that is replaced atomically before each step.

Different releases read the same file, so fields may only be added, and must have a default.
"""

from __future__ import annotations

from typing import Final, Literal, TypeAlias

import msgspec

from gateway.change.baseline import Baseline
from gateway.disk.atomic_file import AtomicFile, replace_file
from gateway.disk.filesystem import FileSystem
from gateway.fleet.errors import FleetError
from gateway.fleet.install_request import InstallerStatus, InstallRequest
from gateway.fleet.locations import Locations
from gateway.fleet.manifest import Kind
from gateway.fleet.report import Installed, Update
from gateway.fleet.rollout import Policy

Step: TypeAlias = Literal["switch", "watch", "keep", "go_back", "compare"]

_SINGLE_SLOT_KINDS: Final[frozenset[Kind]] = frozenset({"release", "configuration"})


def slot_of(kind: Kind, name: str) -> str:
    """Return the key of the slot that an update replaces.

    A gateway has only one release and one configuration, regardless of their names.
    """
    return kind if kind in _SINGLE_SLOT_KINDS else f"{kind} {name}"


class Side(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The state before or after a switch. Everything that it refers to is on disk."""

    target: str = ""  # a release hash, a folder of maps or images, or a configuration snapshot file
    trees: tuple[str, ...] = ()  # trees that the store must keep for this state
    configuration: str = ""  # the configuration version that the gateway reports in this state
    boards: dict[str, str] = {}  # firmware version by device


class Switch(msgspec.Struct, frozen=True, kw_only=True):
    """A prepared update, with everything needed to apply it or roll it back without the inbox."""

    before: Side
    after: Side
    needs_restart: bool = False  # the gateway must restart; a reload is not enough

    def reversed(self) -> Switch:
        """Return the switch that rolls this one back."""
        return Switch(before=self.after, after=self.before, needs_restart=self.needs_restart)


class Version(msgspec.Struct, frozen=True, kw_only=True):
    """An installed version of a slot, with the roll-out and the switch that installed it."""

    installed: Installed
    group: str  # the group whose plan contained the roll-out
    policy: Policy
    switch: Switch
    previous: Version | None = None  # the version that this one replaced
    has_way_back: bool = True  # only one previous version is kept for rollback

    def without_rollout(self) -> Version:
        """Return a copy without a roll-out number or rollback data."""
        installed = msgspec.structs.replace(self.installed, rollout=0)
        return msgspec.structs.replace(self.without_rollback(), installed=installed)

    def without_rollback(self) -> Version:
        """Return a copy without rollback data, to be stored as the predecessor of a newer version."""
        switch = Switch(before=Side(), after=self.switch.after)
        return msgspec.structs.replace(self, switch=switch, previous=None, has_way_back=False)

    @property
    def slot(self) -> str:
        """The slot that this version occupies. See `slot_of`."""
        return slot_of(self.installed.kind, self.installed.name)

    @property
    def title(self) -> str:
        """The kind, name and version for display, in the same format as `Rollout.title`."""
        return f"{self.installed.kind} {self.installed.name} {self.installed.version}"


class Job(msgspec.Struct, frozen=True, kw_only=True):
    """The update in progress. `step` is the next step to run; every step is idempotent."""

    version: Version
    switch: Switch
    is_undoing: bool = False  # `version` was already kept, and `switch` rolls it back
    step: Step = "switch"
    attempt: int = 1
    baseline: Baseline = Baseline()
    ending_run: str = ""  # id of the gateway run that was asked to restart; its snapshots are ignored
    reason: str = ""  # the reason for the rollback
    is_ordered: bool = False  # the rollback was requested, not caused by a failure
    may_be_outside: bool = False  # the cause may be external, such as a device or a broker


class Record(msgspec.Struct, frozen=True, kw_only=True):
    """The installer's complete persistent state. The dictionaries are keyed by slot."""

    kept: dict[str, Version] = {}
    updates: dict[str, Update] = {}
    request: InstallRequest | None = None  # the request that is being prepared
    job: Job | None = None
    interruptions: int = 0  # how often `request` and its job were interrupted
    trouble: str = ""

    def versions(self) -> list[Version]:
        """Return the versions whose files must stay: the kept ones, the one on probation, and their
        predecessors.
        """
        newest = [*self.kept.values(), *([] if self.job is None else [self.job.version])]
        return [*newest, *(version.previous for version in newest if version.previous is not None)]

    def sides(self) -> list[Side]:
        """Return every state that the gateway can still be switched to."""
        switches = [version.switch for version in self.versions()] + (
            [] if self.job is None else [self.job.switch]
        )
        return [side for switch in switches for side in (switch.before, switch.after)]

    def status(self) -> InstallerStatus:
        """Return the status that is published to the agent."""
        return InstallerStatus(
            installed=tuple(version.installed for version in self.kept.values()),
            updates=tuple(self.updates.values()),
            trouble=self.trouble,
        )


class RecordFile:
    """Reads and writes the record file and the `status.json` derived from it."""

    def __init__(self, filesystem: FileSystem, locations: Locations) -> None:
        self._filesystem: Final = filesystem
        self._file: Final = AtomicFile(filesystem, locations.installer / "record")
        self._status: Final = locations.installer_status

    def read(self) -> Record:
        """Read the record, or return an empty one if there is no file. Raises `StorageError`."""
        data = self._file.read()
        return Record() if data is None else msgspec.json.decode(data, type=Record)

    def write(self, record: Record) -> None:
        """Replace the record file atomically. Raises `StorageError`."""
        self._file.write(msgspec.json.encode(record))

    def clear_rollouts(self) -> None:
        """Clear the roll-out numbers when the gateway leaves its fleet, as another fleet has its own numbers.

        Raises `FleetError` if an update is in progress.
        """
        record = self.read()
        if record.job is not None:
            raise FleetError(
                f"{record.job.version.title} is on probation: wait until it ends, or use `gateway fleet "
                "go-back`"
            )
        if record != Record():
            record = Record(kept={slot: version.without_rollout() for slot, version in record.kept.items()})
            self.write(record)
            self.publish(record)

    def publish(self, record: Record) -> None:
        """Write `status.json` unless it is already up to date. Raises `OSError`."""
        data, path = msgspec.json.encode(record.status()), self._status
        if not path.exists() or path.read_bytes() != data:
            replace_file(self._filesystem, path, data, mode=0o644)
