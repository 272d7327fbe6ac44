"""Generate `nodes/standard_nodes.jsonl` from the OPC Foundation's node set.

    git clone https://github.com/OPCFoundation/UA-Nodeset
    python -m script.opcua.node_table UA-Nodeset/Schema

The table has one line per node, sorted by numeric identifier: `[number, class, name, references, more]`.
References are pairs of type and target; the type is negative for an inverse reference. `more` holds the
optional attributes (see `StandardNode`).
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any, Final
from xml.etree.ElementTree import Element, parse

SCHEMA: Final = "{http://opcfoundation.org/UA/2011/03/UANodeSet.xsd}"
TYPES: Final = "{http://opcfoundation.org/UA/2008/02/Types.xsd}"
OUTPUT: Final = Path(__file__).parents[2] / "drivers" / "opcua" / "nodes" / "standard_nodes.jsonl"
CLASSES: Final = {
    "UAObject": 1,
    "UAVariable": 2,
    "UAMethod": 4,
    "UAObjectType": 8,
    "UAVariableType": 16,
    "UAReferenceType": 32,
    "UADataType": 64,
    "UAView": 128,
}
HIERARCHICAL: Final = {35, 36, 45, 46, 47, 48, 49}
ONE_WAY: Final = {37, 40}
"""HasModellingRule and HasTypeDefinition, stored without inverse references because clients do not browse
those.
"""

NOT_SERVED: Final = {
    7617: "type dictionary used before version 1.04",
    8252: "XML type dictionary used before version 1.04",
    12637: "ServerConfiguration: certificates are managed on the gateway",
    12749: "SetSubscriptionDurable",
    12885: "EstimatedReturnTime",
    12886: "RequestServerStateChange",
    14443: "PublishSubscribe",
    15004: "UrisVersion",
    15606: "RoleSet",
    16134: "DefaultRolePermissions",
    16135: "DefaultUserRolePermissions",
    16136: "DefaultAccessRestrictions",
    17594: "Dictionaries",
    17634: "LocalTime",
    23470: "Aliases",
    24101: "ConformanceUnits",
    24226: "Resources",
    31915: "Locations",
    32530: "Quantities",
    32637: "DefaultHAConfiguration",
    32754: "DefaultHEConfiguration",
}
"""Server nodes that the gateway does not implement. They are omitted together with all nodes below them."""

BUILT_IN: Final = {"Boolean": 1, "Int32": 6, "UInt32": 7, "String": 12, "DateTime": 13, "LocalizedText": 21}


class NodeSet:
    """The nodes of a node set XML file and the references between them."""

    def __init__(self, path: Path) -> None:
        root = parse(path).getroot()  # noqa: S314 - trusted input chosen by the developer
        self._aliases: Final = {alias.get("Alias"): alias.text or "" for alias in root.iter(f"{SCHEMA}Alias")}
        self.nodes: Final = {
            self.number(element.get("NodeId")): element
            for element in root
            if element.tag.removeprefix(SCHEMA) in CLASSES
        }
        self.references: Final[dict[int, set[tuple[int, int]]]] = {number: set() for number in self.nodes}
        for number, node in self.nodes.items():
            for reference in node.iter(f"{SCHEMA}Reference"):
                kind, other = self.number(reference.get("ReferenceType")), self.number(reference.text)
                source, target = (other, number) if reference.get("IsForward") == "false" else (number, other)
                self.references[source].add((kind, target))
                if kind not in ONE_WAY:
                    self.references[target].add((-kind, source))
        for number in NOT_SERVED:
            self._remove(number)

    def number(self, text: str | None) -> int:
        """Return the numeric identifier for a NodeId string or alias."""
        return int(self._aliases.get(text, text or "i=0").removeprefix("i="))

    def _remove(self, number: int) -> None:
        for kind, target in self.references.pop(number, ()):
            if kind in HIERARCHICAL:
                self._remove(target)
        self.nodes.pop(number, None)

    def lines(self) -> Iterator[list[Any]]:
        """Yield the table row of each node, sorted by numeric identifier."""
        for number, node in sorted(self.nodes.items()):
            references = sorted(
                reference for reference in self.references[number] if reference[1] in self.nodes
            )
            name = (node.get("BrowseName") or "").removeprefix("0:")
            flat = [part for reference in references for part in reference]
            yield [
                number,
                CLASSES[node.tag.removeprefix(SCHEMA)],
                name,
                flat,
                self._optional_attributes(node, name),
            ]

    def _optional_attributes(self, node: Element, name: str) -> dict[str, Any]:
        display = _text(node, "DisplayName")
        attributes = {
            "display": "" if display == name else display,
            "description": _text(node, "Description"),
            "inverse": _text(node, "InverseName"),
            "abstract": node.get("IsAbstract") == "true",
            "symmetric": node.get("Symmetric") == "true",
            "type": self.number(node.get("DataType")) if "DataType" in node.attrib else 0,
            "rank": int(node.get("ValueRank", "-1")) + 1,  # 0 means scalar
            "notifier": int(node.get("EventNotifier", "0")),
            "value": self._value(node.find(f"{SCHEMA}Value")),
            "fields": self._definition(node.find(f"{SCHEMA}Definition")),
        }
        return {key: value for key, value in attributes.items() if value}

    def _value(self, node: Element | None) -> list[Any] | None:
        """Convert a Value element to `[type, value]`. A structure becomes its name followed by its fields."""
        if node is None:
            return None
        kind = node[0].tag.removeprefix(TYPES)
        single = kind.removeprefix("ListOf")
        if single == "ExtensionObject":
            structures = [self._structure(body) for body in node.iter(f"{TYPES}Body")]
            return [22, structures] if all(structures) and single != kind else None
        if single not in BUILT_IN:
            return None
        values = [_scalar(element, single) for element in (node[0] if single != kind else [node[0]])]
        return [BUILT_IN[single], values if single != kind else values[0]]

    def _structure(self, body: Element) -> list[Any] | None:
        element = body[0]
        kind = element.tag.removeprefix(TYPES)
        if kind == "EnumValueType":
            texts = [_types_text(element, f"{part}/{TYPES}Text") for part in ("DisplayName", "Description")]
            return [kind, int(_types_text(element, "Value")), *texts]
        if kind == "Argument":
            data_type = self.number(_types_text(element, f"DataType/{TYPES}Identifier"))
            rank = int(_types_text(element, "ValueRank") or "-1")
            return [
                kind,
                _types_text(element, "Name"),
                data_type,
                rank,
                _types_text(element, f"Description/{TYPES}Text"),
            ]
        return None

    def _definition(self, node: Element | None) -> list[Any] | None:
        """Convert a Definition element to a list.

        An enum member becomes name and value; a structure field becomes name, type, rank and whether it is
        optional.
        """
        if node is None:
            return None
        fields = node.findall(f"{SCHEMA}Field")
        if any("Value" in field.attrib for field in fields):
            return [[field.get("Name"), int(field.get("Value", "0"))] for field in fields]
        return [
            [
                field.get("Name"),
                self.number(field.get("DataType", "i=24")),
                int(field.get("ValueRank", "-1")),
                field.get("IsOptional") == "true",
            ]
            for field in fields
        ]


def _text(node: Element, part: str) -> str:
    return (node.findtext(f"{SCHEMA}{part}") or "").strip()


def _types_text(node: Element, part: str) -> str:
    return (node.findtext(f"{TYPES}{part}") or "").strip()


def _scalar(node: Element, kind: str) -> bool | int | str:
    if kind == "LocalizedText":
        return _types_text(node, "Text")
    text = (node.text or "").strip()
    if kind == "Boolean":
        return text == "true"
    if kind == "DateTime":
        return int(datetime.fromisoformat(text).timestamp()) * 1_000_000_000
    return int(text) if kind in {"Int32", "UInt32"} else text


def main(folder: Path) -> None:
    """Generate the table from the node set in `folder`."""
    lines = NodeSet(folder / "Opc.Ua.NodeSet2.xml").lines()
    text = "".join(json.dumps(line, ensure_ascii=False, separators=(",", ":")) + "\n" for line in lines)
    OUTPUT.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
