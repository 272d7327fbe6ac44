"""Converts data attributes to tags: their names, types, units and controls."""

from __future__ import annotations

import re
from typing import Any, Final

from drivers.iec61850.scl.document import Element
from drivers.iec61850.scl.servers import Node
from drivers.iec61850.scl.templates import MEASURED, Leaf

_BASIC_TYPES: Final = (
    ("BOOLEAN", "bool"),
    ("Dbpos", "double"),
    (("INT", "Enum"), "int"),
    ("FLOAT", "float"),
    (("VisString", "Unicode", "ObjRef", "Currency"), "string"),
    (("Tcmd", "Check"), "bits"),
)
# Attributes that describe the last command, not the process.
_BOOKKEEPING: Final = frozenset({"origin", "ctlNum", "stSeld", "opRcvd", "opOk"})
_MAGNITUDES: Final = ("mag.f", "mag.i", "cVal.mag.f", "cVal.mag.i")
_STATES: Final = ("stVal", "valWTr.posVal", "mxVal.f", "mxVal.i")  # what a control changes, best first
_MAIN_ENDING: Final = re.compile(r"\.(stVal|(cVal\.)?mag\.f)$")
_MULTIPLIERS: Final = frozenset({"", "n", "µ", "μ", "m", "c", "d", "da", "h", "k", "M", "G", "T"})
_ENUM_NAMES_MAX: Final = 32
# Resets and triggers, such as LEDRs, RsStat and RcdTrg. Many files do not mark them as transient.
_MOMENTARY: Final = re.compile(r"(Rst?|Reset)([A-Z]\w*)?\d*|\w+(Rst?|Reset|Clr|Trg)\d*")


def _attribute(leaf: Leaf) -> str:
    """Return the path within the data object."""
    return ".".join(leaf.path[leaf.owner_depth :])


def is_value(leaf: Leaf) -> bool:
    """Return whether an attribute deserves a tag. Quality and time are part of every tag."""
    basic_type = leaf.member.element["bType"]
    return basic_type not in {"Quality", "Timestamp"} and leaf.path[leaf.owner_depth] not in _BOOKKEEPING


def is_main_value(leaf: Leaf) -> bool:
    """Return whether an attribute is a switch position, a start or trip, a measurement or the health."""
    if _attribute(leaf) == "stVal":
        return leaf.owner.cdc in {"DPC", "DPS"} or leaf.path[0] == "PhyHealth"
    return _attribute(leaf) in {"general", *_MAGNITUDES}


def controlled_state(leaves: list[Leaf]) -> Leaf | None:
    """Return the attribute of a data object that shows the effect of its control."""
    by_path = {".".join(leaf.path[1:]): leaf for leaf in leaves}
    return next((by_path[path] for path in _STATES if path in by_path), None)


def tag_names(reference: str) -> tuple[str, str]:
    """Return the usual name of an attribute's tag, and the full one."""
    name = re.sub(r"[/(]", ".", reference).replace(")", "").lstrip("_")
    return _MAIN_ENDING.sub("", name), name


def tag_type(leaf: Leaf) -> str | None:
    """Return the `type` of an attribute's tag, or None if the driver cannot read it."""
    basic_type = leaf.member.element["bType"]
    plain = next((name for start, name in _BASIC_TYPES if basic_type.startswith(start)), None)
    if plain != "int":
        return plain
    match leaf.owner.cdc, _attribute(leaf):
        case (("DPC" | "DPS"), "stVal"):  # some files of edition 1 declare an enumeration
            return "double"
        case "BSC", "valWTr.posVal":  # ISC is commanded with a position, not with a step
            return "step"
        case "BCR", ("actVal" | "frVal"):
            return "counter"
    return plain


def tag_keys(node: Node, leaf: Leaf, reference: str) -> dict[str, Any]:
    """Return the keys of an attribute's tag."""
    keys: dict[str, Any] = {"at": reference, "type": tag_type(leaf)}
    if leaf.fc not in MEASURED:
        keys["fc"] = leaf.fc
    if keys["type"] == "float" and (unit := _unit(node, leaf)):
        keys["unit"] = unit
    names = leaf.member.names
    if keys["type"] == "int" and 0 < len(names) <= _ENUM_NAMES_MAX:
        is_plain = all(re.fullmatch(r"[A-Za-z][\w /-]{0,59}", name) for name in names.values())
        if is_plain and len(set(names.values())) == len(names):
            keys["enum"] = dict(names)
    keys["description"] = node.description(leaf.path[: leaf.owner_depth])
    return keys


def write_keys(kind: str, control_model: str, data_object: Element) -> dict[str, str]:
    """Return the `write` of a tag of this `type`. `data_object` is the control's `DO` element."""
    if kind == "bool" and (data_object.flag("transient") or _MOMENTARY.fullmatch(data_object["name"])):
        return {}  # its stVal stays false, so a read-back would fail
    keys = {"within": "10s"} if kind in {"double", "step"} else {}
    # With normal security, a relay also confirms an operation that then fails. A step has no target value.
    if "enhanced" not in control_model and kind != "step":
        keys["verify"] = "readback"
    return keys


def _unit(node: Node, leaf: Leaf) -> str:
    """Return the unit, if the file states all of it. An integer may also be scaled, so it gets none."""
    if "ang" in leaf.path:
        return "°"
    units = (*leaf.path[: leaf.owner_depth], "units")
    unit, multiplier = node.value((*units, "SIUnit")), node.value((*units, "multiplier"))
    if not unit or not re.fullmatch(r"[^\d\s${}-][^\s${}]{0,15}", unit) or unit.lower() == "none":
        return ""
    declared = leaf.owner.members["units"].type
    if multiplier == "0" or (declared is not None and "multiplier" not in declared.members):
        multiplier = ""
    return f"{multiplier}{'W' if unit == 'Watts' else unit}" if multiplier in _MULTIPLIERS else ""
