"""What the agent keeps over a restart. All of it can be learned again, so a damaged file costs only time."""

from __future__ import annotations

import logging
from pathlib import Path
from typing import TypeVar

import msgspec

from gateway.disk.filesystem import RealFileSystem
from gateway.disk.whole import replace_file
from gateway.fleet.agent.staging import Traffic
from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.report import Report
from gateway.fleet.trust.verified import Verified

_log = logging.getLogger("gateway.fleet")

T = TypeVar("T")


class InboxContents(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What the inbox has of one roll-out."""

    pieces: tuple[str, ...] = ()  # hashes of all that it needs, as far as they are known
    fetched_bytes: int = 0
    total_bytes: int = 0
    is_complete: bool = False
    trouble: str = ""  # why the last attempt to fetch ended early
    is_refused: bool = False  # the trouble is with what the repository has, not with the way there


class RolloutNotes(msgspec.Struct, kw_only=True, omit_defaults=True):
    """About one roll-out of the plan."""

    stock: InboxContents | None = None  # None: not looked at yet
    attempt: int = 0  # the highest that the fleet server or a person has allowed
    is_imported: bool = False  # it came on a stick, which stands for the server's permit
    demanded_by: str = ""  # a person who wants it now; empty again once the installer is asked
    needs_permit: bool = False  # the server has held it back, so its silence does not let it begin
    requests: int = 0  # how often the installer was asked in this attempt


class Memory(msgspec.Struct, kw_only=True):
    """Releases of two versions read it in turn, so fields are only added, with a default."""

    verified: Verified | None = None
    mark: str = ""  # by which the server named that publication
    has_new_keys: bool = False  # that the installer has not taken over yet
    notes: dict[int, RolloutNotes] = {}
    report: Report | None = None  # the newest
    contact_ms: int = 0
    unreached_s: float = 0.0  # running time
    neighbours: tuple[str, ...] = ()  # as the fleet server has named them
    fallbacks: tuple[int, ...] = ()  # as in the last `Orders`
    recalled: tuple[int, ...] = ()
    cluster: str = ""  # as `ClusterPresence.name`
    main_file: str = ""  # of the configuration that the gateway last ran
    traffic: Traffic = msgspec.field(default_factory=Traffic)
    line_bytes_per_s: float = 0.0  # at which the last large fetch went


def read_memory(locations: Locations) -> Memory:
    """An empty one where there is none, or a damaged one. Raises `FleetError`."""
    try:
        return read_record(locations.agent_memory, Memory) or Memory()
    except msgspec.DecodeError as error:
        _log.warning("the agent's memory is damaged, it begins anew", extra={"reason": str(error)})
        return Memory()


def read_record(path: Path, kind: type[T]) -> T | None:
    """None where there is no such file. Raises `FleetError` and `msgspec.DecodeError`."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=kind)
    except FileNotFoundError:
        return None
    except UnicodeError as error:
        raise msgspec.DecodeError(str(error)) from error
    except OSError as error:
        hint = "; try it with sudo" if isinstance(error, PermissionError) else ""
        raise FleetError(f"{path} cannot be read: {error.strerror}{hint}") from error


def write_record(path: Path, record: object) -> None:
    """After a power cut the file is the old one or the new one. Raises `FleetError`."""
    try:
        replace_file(RealFileSystem(), path, msgspec.json.encode(record))
    except OSError as error:
        raise FleetError(f"{path} cannot be written: {error.strerror}") from error
