"""Generate the data sheet (EDS, CiA 306-1) of a simulated node, for programs that need one."""

from __future__ import annotations

from collections.abc import Iterator

from drivers.can.canopen.pdo import PDOS_MAX, RECEIVED, SENT
from drivers.can.canopen.simulated_node import SimulatedNode

_VARIABLE, _RECORD = "0x7", "0x9"


def data_sheet_of(node: SimulatedNode, product: str) -> str:
    """Return the text of the EDS file. PDO identifiers are formulas, so it is valid for any node number."""
    lines = ["[FileInfo]", "EDSVersion=4.0", "", "[DeviceInfo]", f"ProductName={product}", ""]
    subindexes_by_index: dict[int, list[int]] = {}
    for index, subindex in sorted(node.objects):
        subindexes_by_index.setdefault(index, []).append(subindex)
    lists: dict[str, list[int]] = {"MandatoryObjects": [], "OptionalObjects": [], "ManufacturerObjects": []}
    for index in subindexes_by_index:
        is_own = 0x2000 <= index < 0x6000
        mandatory = index in {0x1000, 0x1001, 0x1018}
        name = "ManufacturerObjects" if is_own else "MandatoryObjects" if mandatory else "OptionalObjects"
        lists[name].append(index)
    for name, indexes in lists.items():
        lines += [f"[{name}]", f"SupportedObjects={len(indexes)}"]
        lines += [f"{number}=0x{index:04X}" for number, index in enumerate(indexes, 1)] + [""]
    for index, subindexes in subindexes_by_index.items():
        if subindexes == [0]:
            lines += [f"[{index:04X}]", *_object(node, index, 0), ""]
            continue
        lines += [f"[{index:04X}]", f"ParameterName=Object {index:04X}", f"ObjectType={_RECORD}"]
        lines += [f"SubNumber={len(subindexes)}", ""]
        for subindex in subindexes:
            lines += [f"[{index:04X}sub{subindex:X}]", *_object(node, index, subindex), ""]
    return "\n".join(lines)


def _object(node: SimulatedNode, index: int, subindex: int) -> Iterator[str]:
    entry = node.objects[index, subindex]
    value = entry.value
    is_identifier = subindex == 1 and any(0 <= index - first < PDOS_MAX for first in (SENT, RECEIVED))
    yield f"ParameterName={entry.name or f'Object {index:04X}/{subindex}'}"
    yield f"ObjectType={_VARIABLE}"
    yield f"DataType=0x{entry.data_type.code:04X}"
    yield f"AccessType={'rw' if entry.is_writable else 'ro'}"
    if is_identifier:
        yield f"DefaultValue=$NODEID+0x{int(value) - node.number:X}"
    elif not isinstance(value, bytes):
        yield f"DefaultValue={int(value) if isinstance(value, bool) else value}"
    yield f"PDOMapping={int(0 < entry.data_type.bits <= 64 and index >= 0x2000)}"
