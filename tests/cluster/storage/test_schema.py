"""Checks of the protobuf schema that `buf lint` does not cover."""

from __future__ import annotations

from collections.abc import Iterator

from google.protobuf.descriptor import Descriptor

from gateway.cluster.storage.generated import (
    application_service_pb2,
    entry_pb2,
    error_pb2,
    gateway_service_pb2,
    object_service_pb2,
    storage_service_pb2,
)

FILES = (
    *(application_service_pb2, entry_pb2, error_pb2),
    *(gateway_service_pb2, object_service_pb2, storage_service_pb2),
)


def messages() -> Iterator[Descriptor]:
    for file in FILES:
        yield from file.DESCRIPTOR.message_types_by_name.values()


def test_every_singular_field_has_explicit_presence() -> None:
    fields = [field for message in messages() for field in message.fields]
    assert len(fields) > 100
    assert [field.full_name for field in fields if not field.is_repeated and not field.has_presence] == []


def test_all_files_are_in_the_same_package_version() -> None:
    assert {file.DESCRIPTOR.package for file in FILES} == {"edgegateway.v1"}
