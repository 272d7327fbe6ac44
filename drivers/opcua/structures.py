"""The OPC UA structures and enumerations under their standard names, as in `structures.ReadRequest(…)`.

Each class is created on first access. `structures.pyi` declares for mypy those that the driver names: after
using another one, run `script/generate`.
"""

from __future__ import annotations

from typing import Any

from drivers.opcua.structure_types import Structure, decode, decode_extension, decode_start, encode, find_type

__all__ = ["Structure", "decode", "decode_extension", "decode_start", "encode"]


def __getattr__(name: str) -> Any:
    cls = None if name.startswith("_") else find_type(name)
    if cls is None:
        raise AttributeError(f"OPC UA has no type {name}")
    globals()[name] = cls  # cache it, so that later lookups bypass __getattr__
    return cls
