"""Convert values from the gateway's OPC UA codec to asyncua objects for sending."""

from __future__ import annotations

from typing import Any, Final

from asyncua import ua

from drivers.opcua.wire.binary import ticks
from drivers.opcua.wire.values import (
    BuiltInType,
    ExpandedNodeId,
    ExtensionObject,
    LocalizedText,
    NodeId,
    QualifiedName,
    Variant,
)


class _RawDateTime(ua.VariantTypeCustom):  # type: ignore[misc] # asyncua has no types
    """A DateTime that is sent as ticks. asyncua expects a `datetime`, which keeps only six of the seven
    decimals.
    """

    def __init__(self) -> None:
        super().__init__(int(BuiltInType.DATE_TIME))
        self.name = "Int64"  # asyncua selects the serializer by name


_DATE_TIME: Final = _RawDateTime()


def library_variant(variant: Variant) -> ua.Variant:
    """Return an asyncua Variant that is encoded to the same bytes as `variant` is by the gateway's codec."""
    kind, value, dimensions = variant
    sent = (
        [_to_library_value(kind, element) for element in value]
        if variant.is_array
        else _to_library_value(kind, value)
    )
    sent_kind = _DATE_TIME if kind is BuiltInType.DATE_TIME else ua.VariantType(int(kind))
    return ua.Variant(sent, sent_kind, None if dimensions is None else [*dimensions], variant.is_array)


def _to_library_value(kind: BuiltInType, value: Any) -> Any:
    match value:
        case NodeId(namespace, identifier):
            return ua.NodeId(identifier, namespace)
        case ExpandedNodeId(NodeId(namespace, identifier), uri, server):
            return ua.ExpandedNodeId(identifier, namespace, NamespaceUri=uri, ServerIndex=server)
        case QualifiedName(namespace, name):
            return ua.QualifiedName(name, namespace)
        case LocalizedText(text, locale):
            return ua.LocalizedText(text, locale)
        case ExtensionObject(type_id, body):
            return ua.ExtensionObject(_to_library_value(BuiltInType.NODE_ID, type_id), body)
        case Variant():
            return library_variant(value)
    if kind is BuiltInType.DATE_TIME:
        return ticks(value)
    if kind is BuiltInType.XML_ELEMENT:
        return ua.XmlElement(value)
    return ua.StatusCode(value) if kind is BuiltInType.STATUS_CODE else value
