"""The table of RPC methods, with the path and serialisers that gRPC needs for each."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from google.protobuf.message_factory import GetMessageClass

from edge_gateway.generated import (
    application_service_pb2,
    gateway_service_pb2,
    object_service_pb2,
    storage_service_pb2,
)


@dataclass(frozen=True)
class Method:
    """One RPC method.

    `kind` is the name of the channel method that creates its callable, such as `unary_stream`.
    """

    path: str
    kind: str
    serialize: Callable[[Any], bytes]
    deserialize: Callable[[bytes], Any]


def _methods() -> dict[str, Method]:
    methods = {}
    for module in (application_service_pb2, gateway_service_pb2, object_service_pb2, storage_service_pb2):
        for service in module.DESCRIPTOR.services_by_name.values():
            for method in service.methods:
                kinds = (
                    "stream" if is_streaming else "unary"
                    for is_streaming in (method.client_streaming, method.server_streaming)
                )
                methods[f"{service.name}/{method.name}"] = Method(
                    f"/{service.full_name}/{method.name}",
                    "_".join(kinds),
                    GetMessageClass(method.input_type).SerializeToString,
                    GetMessageClass(method.output_type).FromString,
                )
    return methods


METHODS: Final = _methods()
"""All RPC methods, by names such as `StorageService/Read`."""
