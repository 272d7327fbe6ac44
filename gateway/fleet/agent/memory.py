"""The agent's persistent state. All of it can be rebuilt, so a damaged file only costs time."""

from __future__ import annotations

import logging
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from gateway.disk.atomic_file import replace_file
from gateway.disk.filesystem import RealFileSystem
from gateway.fleet.agent.staging import Traffic
from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.report import Orders, Report, Stop
from gateway.fleet.trust.verified import Verified

_log = logging.getLogger("gateway.fleet")

ORDERS_MAX: Final = 1000  # the number of rollback orders, and of acknowledgements, that are remembered

T = TypeVar("T")


class InboxContents(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The download state of one roll-out in the inbox."""

    pieces: tuple[str, ...] = ()  # hashes of all the pieces that it needs, as far as they are known
    fetched_bytes: int = 0
    total_bytes: int = 0
    is_complete: bool = False
    trouble: str = ""  # why the last download failed
    is_refused: bool = False  # the error is in the repository's content, not in the connection


class RolloutNotes(msgspec.Struct, kw_only=True, omit_defaults=True):
    """The agent's state for one roll-out of the plan."""

    stock: InboxContents | None = None  # None: not checked yet
    attempt: int = 0  # the highest attempt that the fleet server or an operator has allowed
    is_imported: bool = False  # it came from a USB stick, which replaces the server's permit
    demanded_by: str = ""  # the operator who requested it now; cleared once the installer has the request
    # the server has held it back, so it must not start while the server is unreachable
    needs_permit: bool = False
    requests: int = 0  # number of installer requests in this attempt
    requested_by: str = ""  # `demanded_by` of the last request
    basis: str = ""  # the state of the other slots at the last request


class Memory(msgspec.Struct, kw_only=True):
    """The agent's persistent state.

    Different releases read it, so fields may only be added, with a default.
    """

    verified: Verified | None = None
    mark: str = ""  # the server's identifier of the verified publication
    has_new_keys: bool = False  # the installer has not applied the new keys yet
    notes: dict[int, RolloutNotes] = {}
    report: Report | None = None  # the newest report
    contact_ms: int = 0
    unreached_s: float = 0.0  # agent uptime during which the server has been unreachable
    neighbours: tuple[str, ...] = ()  # as provided by the fleet server
    fallbacks: tuple[int, ...] = ()  # from the last `Orders`
    stopped: tuple[int, ...] = ()
    stops: dict[int, Stop] = {}
    recalled: tuple[int, ...] = ()  # from all `Orders`: a rollback outlives its roll-out
    go_back: tuple[int, ...] = ()
    acknowledged: tuple[str, ...] = ()  # ids of saved copies
    cluster: str = ""  # see `ClusterPresence.name`
    main_file: str = ""  # main file of the configuration that the gateway last ran
    traffic: Traffic = msgspec.field(default_factory=Traffic)
    line_bytes_per_s: float = 0.0  # speed of the last large download

    def remember(self, orders: Orders) -> None:
        """Store the orders that stay in force after the check-in."""
        self.fallbacks, self.stopped, self.stops = orders.fallbacks, orders.stopped, orders.stops
        self.recalled = _extended(self.recalled, orders.recalled)
        self.go_back = _extended(self.go_back, orders.go_back)
        self.neighbours = orders.neighbours or self.neighbours
        self.acknowledge(orders.acknowledged)

    def acknowledge(self, ids: tuple[str, ...]) -> None:
        """Stop reporting these saved copies."""
        self.acknowledged = _extended(self.acknowledged, ids)


def _extended(known: tuple[T, ...], new: tuple[T, ...]) -> tuple[T, ...]:
    return tuple(dict.fromkeys((*known, *new)))[-ORDERS_MAX:]


def read_memory(locations: Locations) -> Memory:
    """Read the agent's state.

    Return an empty state if the file is missing or damaged. Raises `FleetError`.
    """
    try:
        return read_record(locations.agent_memory, Memory) or Memory()
    except msgspec.DecodeError as error:
        _log.warning(
            "the agent's state file is damaged: starting with an empty state", extra={"reason": str(error)}
        )
        return Memory()


def read_record(path: Path, kind: type[T]) -> T | None:
    """Read a JSON file, or return None if it does not exist. Raises `FleetError` or `msgspec.DecodeError`."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=kind)
    except FileNotFoundError:
        return None
    except UnicodeError as error:
        raise msgspec.DecodeError(str(error)) from error
    except OSError as error:
        hint = "; try again with sudo" if isinstance(error, PermissionError) else ""
        raise FleetError(f"cannot read {path}: {error.strerror}{hint}") from error


def write_record(path: Path, record: object) -> None:
    """Replace a JSON file atomically, so that it survives a power cut. Raises `FleetError`."""
    try:
        replace_file(RealFileSystem(), path, msgspec.json.encode(record))
    except OSError as error:
        raise FleetError(f"cannot write {path}: {error.strerror}") from error
