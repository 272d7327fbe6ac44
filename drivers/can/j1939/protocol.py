"""Compiles the J1939 configuration of one bus: the gateway's NAME, the devices and their frame filters."""

from __future__ import annotations

import hashlib
import logging
import socket
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Final

from drivers.can.database.model import Database
from drivers.can.j1939.bus import J1939Bus
from drivers.can.j1939.plans import plan_devices
from drivers.can.models import CanLink
from drivers.can.protocol import ProtocolDevice, ProtocolHost
from drivers.can.wire.frame import EXTENDED
from drivers.can.wire.j1939 import transport
from drivers.can.wire.j1939.address_claim import AddressClaim
from drivers.can.wire.j1939.identifier import (
    ACKNOWLEDGEMENT,
    ADDRESS_CLAIMED,
    COMPONENT,
    DM1,
    DM2,
    REQUEST,
    SOFTWARE,
    VEHICLE,
    address_text,
    has_destination,
    join,
)
from drivers.can.wire.j1939.name import compose
from gateway.config.site import LinkSpec
from gateway.core.errors import Problem

FILTERS_MAX: Final = 256
"""The maximum number of frame filters; with more, all frames are received. Linux allows 512 per socket."""
_DEVICE_PGNS: Final = (*transport.PGNS, DM1, DM2, SOFTWARE, COMPONENT, VEHICLE)
_NODE_PGNS: Final = (*transport.PGNS, REQUEST, ACKNOWLEDGEMENT)

OFF_VEHICLE_GATEWAY: Final = 28  # J1939-81 function code, valid in every industry group
NO_MANUFACTURER: Final = 0
_MACHINE: Final = Path("/etc/machine-id")
_log = logging.getLogger("gateway.link")


class CompiledJ1939:
    """The J1939 implementation of `CompiledProtocol`."""

    def __init__(self, link: LinkSpec, devices: Sequence[ProtocolDevice], database: Database) -> None:
        model = link.model
        assert isinstance(model, CanLink)
        self.link: Final = link
        self.address: Final = model.address
        self.name: Final = model.name
        plans, problems = plan_devices(devices, database, has_address=model.address is not None)
        self.plans: Final = {plan.name: plan for plan in plans}
        self.messages: Final = tuple(message for plan in plans for message in plan.messages)
        self.problems: list[Problem] = problems
        self.warnings: Final = tuple(problem for plan in plans for problem in plan.foreign.values())
        for device in devices:
            if model.address is not None and self.plans[device.spec.name].model.source == model.address:
                found = f"the address {address_text(model.address)}, which is the gateway's own on this bus"
                self.problems.append(Problem((*device.spec.path, "source"), found, "different addresses"))
            if not self.plans[device.spec.name].model.is_j1939:
                found = f"the J1939 device {device.spec.name} without source or name"
                self.problems.append(Problem(device.spec.path, found, "source: 0x00, or name: engine@0x00"))
        if model.address is not None and model.listen_only:
            found = "an address on a listen-only bus"
            self.problems.append(Problem((*link.path, "address"), found, "no address, or no listen_only"))

    @property
    def fault_devices(self) -> Collection[str]:
        """The devices whose faults raise gateway alarms, that is, those with a `dm1` tag."""
        return [
            name
            for name, plan in self.plans.items()
            if any(address.message == "dm1" for _column, address in plan.faults)
        ]

    def filters(self) -> Sequence[tuple[int, int]] | None:
        """Return the (identifier, mask) filters for the required frames, or None to receive all frames."""
        required: set[tuple[int, int | None]] = {
            (ADDRESS_CLAIMED, None),
            *((pgn, None) for pgn in _NODE_PGNS if self.address is not None),
        }
        for plan in self.plans.values():
            source = plan.model.source
            required |= {(message.message.pgn, source) for message in plan.messages}
            required |= {(pgn, source) for pgn in _DEVICE_PGNS}
        filters = [_filter(pgn, source) for pgn, source in required]
        return filters if len(filters) <= FILTERS_MAX else None

    def make(self, host: ProtocolHost) -> J1939Bus:
        """Create the `J1939Bus` that runs this configuration."""
        name = default_name(self.link.name) if self.name is None else self.name
        claim = None if self.address is None else AddressClaim(name, self.address)
        return J1939Bus(self.link.name, self.plans, claim, host)


def compile_protocol(link: LinkSpec, devices: Sequence[ProtocolDevice], database: Database) -> CompiledJ1939:
    """Compile the J1939 devices of a link. Implements `CompileProtocol`."""
    return CompiledJ1939(link, devices, database)


def _filter(pgn: int, source: int | None) -> tuple[int, int]:
    """Return an (identifier, mask) filter for a PGN that matches any priority and any destination."""
    mask = EXTENDED | ((0x3FF00 if has_destination(pgn) else 0x3FFFF) << 8) | (0 if source is None else 0xFF)
    return join(pgn, source=source or 0, destination=0, priority=0) & mask, mask


def default_name(link: str) -> int:
    """Return a default NAME that is stable across restarts and specific to this machine and link."""
    try:
        machine = _MACHINE.read_text(encoding="ascii", errors="replace").strip()
    except OSError as error:
        if not isinstance(error, FileNotFoundError):
            facts = {"link": link, "reason": str(error)}
            _log.warning("cannot read the machine ID; the J1939 NAME is based on the host name", extra=facts)
        machine = socket.gethostname()
    digest = hashlib.sha256(f"{machine} {link}".encode()).digest()
    return compose(
        identity=int.from_bytes(digest[:4], "big") & 0x1FFFFF,
        manufacturer=NO_MANUFACTURER,
        function=OFF_VEHICLE_GATEWAY,
        arbitrary_address=1,
    )
