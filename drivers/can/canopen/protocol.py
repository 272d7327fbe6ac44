"""Compiles the configuration of CANopen nodes into plans of what to poll and what to receive."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from drivers.can.canopen.address import Emergency, EmergencyPart, NamedObject, NodeState, ObjectAddress
from drivers.can.canopen.eds import DataSheet, EdsError, EdsObject, load_data_sheet
from drivers.can.canopen.ini import parse_number
from drivers.can.canopen.keys import CanopenKeys
from drivers.can.canopen.pdo import (
    RECEIVED,
    RECEIVED_MAPPING,
    SENT,
    SENT_MAPPING,
    Pdo,
    pdo_to_message,
    pdos_of_sheet,
)
from drivers.can.canopen.plan import NodePlan, ObjectTag
from drivers.can.database.model import Database
from drivers.can.models import CanLink, CanTag
from drivers.can.protocol import ProtocolDevice, ProtocolHost
from drivers.can.wire.canopen import network
from drivers.can.wire.canopen.data_types import DATA_TYPES, DataType
from drivers.can.wire.frame import ERROR, EXTENDED, REMOTE, STANDARD_MASK
from gateway.config.site import LinkSpec, TagSpec
from gateway.core.errors import Problem
from gateway.core.point import ValueType

if TYPE_CHECKING:
    from drivers.can.canopen.nodes import CanopenNodes

_NUMBERS: Final = frozenset({ValueType.BOOL, ValueType.INT, ValueType.FLOAT})
_OTHERS: Final = {"string": ValueType.STRING, "unicode": ValueType.STRING, "bytes": ValueType.BYTES}
_EXACT: Final = ERROR | REMOTE | EXTENDED | STANDARD_MASK
PERIOD_NS: Final = 1_000_000_000  # default period for a scan class whose period is not given


class CanopenParts(msgspec.Struct, frozen=True):
    """The compiled CANopen nodes of a link. Implements `CompiledProtocol`."""

    plans: tuple[NodePlan, ...]
    problems: tuple[Problem, ...]

    @property
    def fault_devices(self) -> Collection[str]:
        """The devices whose faults are reported as alarms: those with an `emcy` tag."""
        return [plan.device for plan in self.plans if plan.emergencies]

    def filters(self) -> Sequence[tuple[int, int]] | None:
        """Return the receive filters for the nodes' frames."""
        filters = [(network.NMT, _EXACT)]
        for plan in self.plans:
            if plan.sent is None:  # its PDO identifiers are not known until they are read from the node
                return [(0, EXTENDED)]
            bases = (network.EMERGENCY, network.SDO_RESPONSE, network.SDO_REQUEST, network.HEARTBEAT)
            filters += [(base + plan.number, _EXACT) for base in bases]
            filters += [(pdo.identifier, _EXACT) for pdo in plan.sent]
        return filters

    def make(self, host: ProtocolHost) -> CanopenNodes:
        """Create the `CanopenNodes` for a running driver."""
        from drivers.can.canopen.nodes import CanopenNodes

        return CanopenNodes(self.plans, host)


def compile_protocol(link: LinkSpec, devices: Sequence[ProtocolDevice], _database: Database) -> CanopenParts:
    """Compile the CANopen devices of a link. See `CompileProtocol`."""
    assert isinstance(link.model, CanLink)
    plans: list[NodePlan] = []
    problems: list[Problem] = []
    sheets: dict[str, DataSheet] = {}  # cached: many nodes are of the same type
    numbers: dict[int, str] = {}
    for device in devices:
        compiler = _NodeCompiler(device, is_listening=link.model.listen_only, sheets=sheets)
        plan = compiler.compile()
        problems += compiler.problems
        if plan is None:
            continue
        first = numbers.setdefault(plan.number, plan.device)
        if first != plan.device:
            path = (*device.spec.path, "node")
            problems.append(
                Problem(path, f"duplicate node {plan.number}", f"one device per node (first: {first})")
            )
        plans.append(plan)
    return CanopenParts(tuple(plans), tuple(problems))


class _NodeCompiler:
    """Compiles the plan of one node."""

    def __init__(self, device: ProtocolDevice, *, is_listening: bool, sheets: dict[str, DataSheet]) -> None:
        self.problems: Final[list[Problem]] = []
        self._device: Final = device
        self._is_listening: Final = is_listening
        self._sheets: Final = sheets
        self._sheet: DataSheet | None = None

    def compile(self) -> NodePlan | None:
        """Return the node's plan, or None if its configuration is unusable."""
        spec = self._device.spec
        keys = spec.model
        assert isinstance(keys, CanopenKeys)
        tags = list(spec.tags.values())
        if keys.node is None:
            tag = tags[self._device.columns[0]]
            self.problems.append(
                Problem(
                    spec.path,
                    f"the CANopen tag {tag.name} on a device without 'node'",
                    "node: with the node id",
                )
            )
            return None
        if keys.eds is not None and not self._load(keys.eds):
            return None
        objects: list[ObjectTag] = []
        states: dict[str, int] = {}
        emergencies: list[tuple[int, EmergencyPart]] = []
        for column in self._device.columns:
            tag = tags[column]
            assert isinstance(tag.model, CanTag)
            address = tag.model.at.place
            if (
                isinstance(address, NodeState | Emergency)
                and address.value_type() is not tag.model.value_type()
            ):
                expected = f"no type: it is a {address.value_type().value}"
                self._add_problem(tag, "type", f"type {tag.model.type} for {address}", expected)
            if isinstance(address, NodeState):
                states[tag.name] = column
            elif isinstance(address, Emergency):
                emergencies.append((column, address.part))
                if tag.model.write is not None:
                    self._add_problem(tag, "write", "write on an emergency message", "no write")
            elif isinstance(address, ObjectAddress | NamedObject):
                object_tag = self._object(tag, column, address)
                objects += [] if object_tag is None else [object_tag]
        sent, received = self._pdos(keys)
        pdo_columns = _in_pdos(sent or (), objects)
        is_silent = self._is_listening or (keys.pdo == "eds" and len(pdo_columns) == len(objects))
        if self._is_listening:
            for entry in objects:
                if entry.column not in pdo_columns:
                    self._add_problem(
                        tags[entry.column],
                        "at",
                        f"{entry}, which is not in any PDO of the data sheet, on a listen-only link",
                        "pdo: eds and an object that is in a PDO, or no listen_only",
                    )
        scans = {entry.scan for entry in objects}
        return NodePlan(
            device=spec.name,
            number=keys.node,
            keys=keys,
            columns=tuple(self._device.columns),
            objects=tuple(objects),
            state_tags=states,
            emergencies=tuple(emergencies),
            periods_ns={scan: self._device.periods_ns.get(scan, PERIOD_NS) for scan in sorted(scans)},
            sent=sent,
            received=received,
            vendor=self._vendor(),
            is_silent=is_silent,
        )

    def _vendor(self) -> int:
        return 0 if self._sheet is None else parse_number(self._sheet.text("DeviceInfo", "VendorNumber")) or 0

    def _add_problem(self, tag: TagSpec, key: str, actual: str, expected: str) -> None:
        self.problems.append(Problem((*tag.path, key), actual, expected))

    def _load(self, file: str) -> bool:
        try:
            if file not in self._sheets:
                self._sheets[file] = load_data_sheet(Path(file))
        except EdsError as error:
            path = (*self._device.spec.path, "eds")
            self.problems.append(Problem(path, error.found, error.expected))
            return False
        self._sheet = self._sheets[file]
        return True

    def _object(self, tag: TagSpec, column: int, address: ObjectAddress | NamedObject) -> ObjectTag | None:
        """Resolve a tag's object and data type. Return None, and record a problem, if that fails."""
        assert isinstance(tag.model, CanTag)
        described: EdsObject | None = None
        if isinstance(address, NamedObject):
            if self._sheet is None:
                self._add_problem(
                    tag, "at", f"{address} on a device without eds", "eds: with the node's file"
                )
                return None
            try:
                described = self._sheet.find_by_name(address.name)
            except EdsError as error:
                self._add_problem(tag, "at", error.found, error.expected)
                return None
            key = described.index, described.subindex
        else:
            key = address.index, address.subindex
            described = None if self._sheet is None else self._sheet.objects.get(key)
        data_type = self._type(tag, address, described)
        if data_type is None:
            return None
        type_ = tag.model.value_type()
        required_type = _OTHERS.get(data_type.kind)
        if (type_ not in _NUMBERS) if required_type is None else (type_ is not required_type):
            description = "a number" if required_type is None else f"a {required_type.value}"
            expected = "type: float, int or bool" if required_type is None else f"type: {required_type.value}"
            self._add_problem(
                tag, "type", f"type {type_.value} for {address}, which is {description}", expected
            )
            return None
        if tag.model.write is not None and described is not None and not described.is_writable:
            line = f"{self._sheet.file}:{described.line}" if self._sheet is not None else ""
            self._add_problem(tag, "write", f"write on {address}, which is read-only ({line})", "no write")
        return ObjectTag(
            name=tag.name,
            column=column,
            place=key,
            data_type=data_type,
            type=type_,
            scan=tag.model.scan,
            described=described,
        )

    def _type(
        self, tag: TagSpec, address: ObjectAddress | NamedObject, described: EdsObject | None
    ) -> DataType | None:
        if isinstance(address, ObjectAddress) and address.type:
            return DATA_TYPES[address.type]
        if described is not None and described.data_type is not None:
            return described.data_type
        if described is not None and self._sheet is not None:
            actual = f"{self._sheet.file}:{described.line}: DataType={described.type_text}"
            self._add_problem(
                tag, "at", actual, f"a CiA 301 type, or an explicit type such as {described}:uint16"
            )
        elif self._sheet is not None:
            actual = f"{address}, which is not in {self._sheet.file}"
            self._add_problem(
                tag, "at", actual, f"an object in that file, or an explicit type such as {address}:uint16"
            )
        else:
            expected = f"{address}:uint16, or eds: on the device"
            self._add_problem(tag, "at", f"{address} without its data type", expected)
        return None

    def _pdos(self, keys: CanopenKeys) -> tuple[tuple[Pdo, ...] | None, tuple[Pdo, ...] | None]:
        """Return the PDOs that the node sends and receives, or None if they must be read from the node."""
        if keys.pdo == "none":
            return (), ()
        if keys.pdo == "device" or self._sheet is None or keys.node is None:
            return ((), ()) if self._is_listening else (None, None)
        sent = pdos_of_sheet(self._sheet, keys.node, SENT, SENT_MAPPING)
        received = pdos_of_sheet(self._sheet, keys.node, RECEIVED, RECEIVED_MAPPING)
        self._check_identifiers([*sent, *received], self._sheet, keys.node)
        return tuple(sent), tuple(received)

    def _check_identifiers(self, pdos: Sequence[Pdo], sheet: DataSheet, node: int) -> None:
        """Report PDO identifiers that belong to another node.

        Some data sheets hard-code those of one node id.
        """
        if sheet.node == node:  # a DCF for this node may use any identifiers
            return
        for pdo in pdos:
            other = pdo.identifier & network.NODE_MAX
            if network.PDO_FIRST < pdo.identifier < network.SDO_RESPONSE and other not in {0, node}:
                actual = (
                    f"{sheet.file} with the PDO identifier 0x{pdo.identifier:03X}, which belongs to "
                    f"node {other}"
                )
                path = (*self._device.spec.path, "pdo")
                self.problems.append(Problem(path, actual, "pdo: device, or $NODEID in the file"))
                return


def _in_pdos(pdos: Sequence[Pdo], objects: Sequence[ObjectTag]) -> set[int]:
    """Return the columns of the objects that these PDOs carry."""
    types = {entry.place: entry.data_type for entry in objects}
    keys = {key for pdo in pdos for key in pdo_to_message(pdo, types.get)[1]}
    return {entry.column for entry in objects if entry.place in keys}
