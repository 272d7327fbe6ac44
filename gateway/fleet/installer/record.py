"""What the installer knows, in one file that is replaced whole before each step is done.

Releases of two versions read it in turn, so fields are only ever added, with a default.
"""

from __future__ import annotations

from typing import Final, Literal, TypeAlias

import msgspec

from gateway.change.baseline import Baseline
from gateway.disk.filesystem import FileSystem
from gateway.disk.whole import WholeFile, replace_file
from gateway.fleet.errors import FleetError
from gateway.fleet.install_request import InstallerStatus, InstallRequest
from gateway.fleet.locations import Locations
from gateway.fleet.manifest import Kind
from gateway.fleet.report import Installed, Update
from gateway.fleet.rollout import Policy

Step: TypeAlias = Literal["switch", "watch", "keep", "go_back", "compare"]

_ONLY_ONE: Final[frozenset[Kind]] = frozenset({"release", "configuration"})


def slot_of(kind: Kind, name: str) -> str:
    """What an update replaces. A gateway has one release and one configuration, whatever they are called."""
    return kind if kind in _ONLY_ONE else f"{kind} {name}"


class Side(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What is before a switch, or after it. Everything that it names is on disk."""

    target: str = ""  # a release's hash, the folder of maps or images, the file with a configuration
    trees: tuple[str, ...] = ()  # that the store must keep for it
    configuration: str = ""  # the version that the gateway shows with it
    boards: dict[str, str] = {}  # the version of the firmware, by device


class Switch(msgspec.Struct, frozen=True, kw_only=True):
    """An update that is prepared: enough to switch in both directions without the inbox."""

    before: Side
    after: Side
    needs_restart: bool = False  # of the gateway: a reload does not suffice

    def reversed(self) -> Switch:
        """The way back."""
        return Switch(before=self.after, after=self.before, needs_restart=self.needs_restart)


class Version(msgspec.Struct, frozen=True, kw_only=True):
    """One version of a slot, and how it came."""

    installed: Installed
    group: str  # in whose plan its roll-out stood
    policy: Policy
    switch: Switch
    previous: Version | None = None  # which it replaced
    has_way_back: bool = True  # only one step back is kept

    def without_rollout(self) -> Version:
        """As if it had not come by one."""
        installed = msgspec.structs.replace(self.installed, rollout=0)
        return msgspec.structs.replace(self.without_way_back(), installed=installed)

    def without_way_back(self) -> Version:
        """As it is kept behind a newer version."""
        switch = Switch(before=Side(), after=self.switch.after)
        return msgspec.structs.replace(self, switch=switch, previous=None, has_way_back=False)

    @property
    def slot(self) -> str:
        """See `slot_of`."""
        return slot_of(self.installed.kind, self.installed.name)

    @property
    def title(self) -> str:
        """As `Rollout.title`."""
        return f"{self.installed.kind} {self.installed.name} {self.installed.version}"


class Job(msgspec.Struct, frozen=True, kw_only=True):
    """The update under way. `step` is what has to be done next; each can be done twice."""

    version: Version
    switch: Switch
    is_undoing: bool = False  # `version` was kept, and `switch` leads away from it
    step: Step = "switch"
    attempt: int = 1
    baseline: Baseline = Baseline()
    ending_run: str = ""  # of the gateway: it was told to start anew, so its answers do not count
    reason: str = ""  # why it goes back
    is_ordered: bool = False  # it goes back because somebody said so
    may_be_outside: bool = False  # the reason may lie with a device or a broker


class Record(msgspec.Struct, frozen=True, kw_only=True):
    """All of it. The dictionaries go by slot."""

    kept: dict[str, Version] = {}
    updates: dict[str, Update] = {}
    request: InstallRequest | None = None  # that is being prepared
    job: Job | None = None
    interruptions: int = 0  # of `request` and the job that comes of it
    trouble: str = ""

    def versions(self) -> list[Version]:
        """All whose files must stay: those kept, those they replaced, and that on trial."""
        newest = [*self.kept.values(), *([] if self.job is None else [self.job.version])]
        return [*newest, *(one.previous for one in newest if one.previous is not None)]

    def sides(self) -> list[Side]:
        """All that the gateway can still be switched to."""
        switches = [one.switch for one in self.versions()] + ([] if self.job is None else [self.job.switch])
        return [side for switch in switches for side in (switch.before, switch.after)]

    def status(self) -> InstallerStatus:
        """What the agent is told."""
        return InstallerStatus(
            installed=tuple(one.installed for one in self.kept.values()),
            updates=tuple(self.updates.values()),
            trouble=self.trouble,
        )


class RecordFile:
    """The record, and `status.json`, which follows from it."""

    def __init__(self, filesystem: FileSystem, locations: Locations) -> None:
        self._filesystem: Final = filesystem
        self._file: Final = WholeFile(filesystem, locations.installer / "record")
        self._status: Final = locations.installer_status

    def read(self) -> Record:
        """Raises `StorageError`."""
        data = self._file.read()
        return Record() if data is None else msgspec.json.decode(data, type=Record)

    def write(self, record: Record) -> None:
        """Raises `StorageError`."""
        self._file.write(msgspec.json.encode(record))

    def forget_rollouts(self) -> None:
        """The gateway leaves its fleet: another one counts roll-outs anew. Raises `FleetError` too."""
        record = self.read()
        if record.job is not None:
            raise FleetError(
                f"{record.job.version.title} is on trial: wait for its end, or use `gateway fleet go-back`"
            )
        if record != Record():
            record = Record(kept={slot: one.without_rollout() for slot, one in record.kept.items()})
            self.write(record)
            self.publish(record)

    def publish(self, record: Record) -> None:
        """Write `status.json`, unless it says so already. Raises `OSError`."""
        data, path = msgspec.json.encode(record.status()), self._status
        if not path.exists() or path.read_bytes() != data:
            replace_file(self._filesystem, path, data, mode=0o644)
