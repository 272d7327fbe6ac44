"""Stores an enrolment that has had no response yet, so that a retry repeats the same request."""

from __future__ import annotations

import contextlib

import msgspec

from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.disk.atomic_file import replace_file
from gateway.disk.filesystem import RealFileSystem
from gateway.fleet.errors import FleetError
from gateway.fleet.joining import ENROLMENT_KEYS, GatewayKeys, keys_for_joining, read_identity
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.names import hashed_machine_id


class PendingEnrolment(msgspec.Struct, frozen=True, kw_only=True):
    """The keys and name of an unfinished enrolment.

    `names` maps a template to the name that the server may already have admitted.
    """

    machine: str
    keys: GatewayKeys
    names: dict[str, str] = {}


def load_pending(locations: Locations) -> PendingEnrolment:
    """Return the stored enrolment, or a new one. A cloned disk gets different keys. Raises `FleetError`."""
    path, machine = locations.updates / ENROLMENT_KEYS, hashed_machine_id()
    try:
        with contextlib.suppress(FileNotFoundError, *DECODE_ERRORS):  # corrupt keys are useless
            pending = msgspec.json.decode(path.read_bytes(), type=PendingEnrolment)
            if pending.machine == machine and read_identity(locations) is None:
                return pending
    except OSError as error:
        raise FleetError(f"cannot read {path}: {error.strerror}") from error
    return PendingEnrolment(machine=machine, keys=keys_for_joining(locations))


def store_pending(locations: Locations, pending: PendingEnrolment) -> None:
    """Store the enrolment durably. Joining or leaving a fleet removes it. Raises `FleetError`."""
    path = locations.updates / ENROLMENT_KEYS
    try:
        replace_file(RealFileSystem(), path, msgspec.json.encode(pending), mode=0o600)
    except OSError as error:
        raise FleetError(f"cannot write {path}: {error.strerror}") from error
