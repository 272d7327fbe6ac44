"""The configuration keys that a CANopen node has in addition to those of all CAN devices."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Final, Literal

from pydantic import Field

from gateway.config.model import Model
from gateway.config.values import Duration, FileRef
from gateway.core.errors import Problem

_NODE_ONLY_KEYS: Final = {
    "eds": "eds",
    "heartbeat_ns": "heartbeat",
    "sdo_timeout_ns": "sdo_timeout",
    "pdo": "pdo",
    "write_by": "write_by",
    "start_node": "start_node",
}


class CanopenKeys(Model):
    """The configuration keys of a CANopen node. A device is a node if it has `node`."""

    node: int | None = Field(
        None, ge=1, le=127, description="CANopen: the node id. Makes the device a CANopen node."
    )
    eds: Annotated[str, FileRef()] | None = Field(
        None,
        description="CANopen: the node's EDS or DCF file. Tags can then refer to objects by name "
        "(`eds:Statusword`) and need no data types.",
    )
    heartbeat_ns: Annotated[int, Duration("10ms", "10m")] | None = Field(
        None,
        alias="heartbeat",
        description="CANopen: heartbeat timeout, after which the node is offline and its tags are bad. "
        "Default: three times its observed heartbeat interval.",
    )
    sdo_timeout_ns: Annotated[int, Duration("10ms", "1m")] = Field(
        "1s",
        validate_default=True,
        alias="sdo_timeout",
        description="CANopen: timeout for each SDO response from the node.",
    )
    pdo: Literal["device", "eds", "none"] = Field(
        "device",
        description="CANopen: the source of the PDO mapping. device: read it from the node; eds: take it "
        "from the file, and do not poll objects that PDOs carry; none: poll all objects by SDO.",
    )
    write_by: Literal["sdo", "pdo"] = Field(
        "sdo",
        description="CANopen: how objects are written. sdo: individually, each confirmed by the node; pdo: "
        "in a PDO that the node receives, if one contains the object.",
    )
    start_node: bool = Field(
        False,
        description="CANopen: start the node whenever it is pre-operational. Do not use this if another "
        "master starts it.",
    )

    def canopen_problems(self) -> Iterable[Problem]:
        """Yield the errors in the CANopen keys, for the device's `problems`."""
        if self.node is None:
            for name, key in _NODE_ONLY_KEYS.items():
                if name in self.model_fields_set:
                    yield Problem((key,), f"{key} on a device without node", "node: with the node id")
        elif self.pdo == "eds" and self.eds is None:
            yield Problem(("pdo",), "pdo: eds without eds", "eds: with the node's file")
