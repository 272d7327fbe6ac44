"""Identifiers of standard nodes that several modules use (Part 6, A.3)."""

from __future__ import annotations

from typing import Final

from drivers.opcua.wire.values import NodeId

SERVER: Final = NodeId(0, 2253)
OBJECTS: Final = NodeId(0, 85)

# Reference types, as numeric identifiers in namespace 0
HIERARCHICAL: Final = 33
ORGANIZES: Final = 35
HAS_MODELLING_RULE: Final = 37
HAS_ENCODING: Final = 38
HAS_TYPE_DEFINITION: Final = 40
HAS_SUBTYPE: Final = 45
HAS_PROPERTY: Final = 46
HAS_COMPONENT: Final = 47
