"""`gateway import eds FILE`: the data sheet of a CANopen node as a device map."""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from pathlib import PurePath
from typing import Any, Final

import click

from drivers.can.canopen.eds import EdsError, EdsObject, read_data_sheet
from gateway.config.draft import Draft, DraftDevice, DraftTag, Remark
from gateway.config.tree import FilePosition
from gateway.core.errors import ConfigError
from gateway.core.plugin import ImportFormat

APPLICATION: Final = 0x2000  # below are the parameters of communication
NAME_LENGTH_MAX: Final = 64
_STANDARD: Final = {
    "node_state": DraftTag("node_state", {"at": "nmt"}),
    "fault": DraftTag("fault", {"at": "emcy"}),
}


def read_eds(data: bytes, file: str, *, objects: str = "process") -> Draft:
    """The tags have their data types, so that the map needs no data sheet. Raises `ConfigError`."""
    try:
        sheet = read_data_sheet(data, PurePath(file).name)
    except EdsError as error:
        raise ConfigError(str(error)) from None
    product = sheet.text("DeviceInfo", "ProductName") or PurePath(file).stem
    vendor = sheet.text("DeviceInfo", "VendorName")
    title = product if product.startswith(vendor) else f"{vendor} {product}"
    template = DraftDevice(_name(product, "canopen-node"), {}, dict(_STANDARD), title)
    draft = Draft(f"the data sheet {PurePath(file).name}", templates={template.name: template})
    found = [one for one in sheet.objects.values() if one.index >= APPLICATION and one.is_readable]
    chosen = [one for one in found if one.is_mappable] if objects == "process" else found
    if not chosen:
        chosen = found
    elif len(chosen) < len(found):
        left_out = f"{len(found) - len(chosen)} of {len(found)} objects"
        text = f"left out {left_out}, which no PDO can have: --objects all takes them"
        draft.remarks.append(Remark(FilePosition(file, 1, 1), text))
    names = Counter(_name(one.name, "") for one in chosen)
    for one in chosen:
        wanted = one.name if names[_name(one.name, "")] == 1 else one.full_name
        _add(template.tags, one, wanted, draft, file)
    return draft


FORMATS: Final = (
    ImportFormat(
        name="eds",
        note="data sheet of a CANopen node, also DCF",
        read=read_eds,
        options=[
            click.Option(
                ["--objects"],
                type=click.Choice(["process", "all"]),
                help="For eds: process data (the default), or all objects of the device.",
            )
        ],
    ),
)


def _add(tags: dict[str, DraftTag], one: EdsObject, called: str, draft: Draft, file: str) -> None:
    if one.data_type is None:
        text = f"{one} ({one.full_name}) is left out: DataType={one.type_text} is none of CiA 301"
        draft.remarks.append(Remark(FilePosition(file, one.line, 1), text))
        return
    if one.subindex == 0 and one.group:
        return  # the number of entries
    keys: dict[str, Any] = {"at": f"{one}:{one.data_type.name}"}
    if one.unit:
        keys["unit"] = one.unit[:32]
    if one.is_writable and one.is_mappable:
        limits = one.limits
        keys["write"] = {} if limits is None else {"min": limits[0], "max": limits[1]}
    name = wanted = _name(called, f"object_{one.index:04X}_{one.subindex}")
    count = 1
    while name in tags:
        count += 1
        name = f"{wanted}_{count}"
    tags[name] = DraftTag(name, keys)


def _name(text: str, otherwise: str) -> str:
    """`Valve 1 % open` → `valve_1_open`."""
    plain = unicodedata.normalize("NFKD", text).encode("ascii", "ignore").decode().lower()
    return re.sub(r"[^a-z0-9]+", "_", plain).strip("_")[:NAME_LENGTH_MAX].strip("_") or otherwise
