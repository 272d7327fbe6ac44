"""Every right against every call: a right allows what it names, and nothing else."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from google.protobuf.descriptor_pool import Default
from google.protobuf.json_format import ParseDict
from google.protobuf.message_factory import GetMessageClass

from gateway.cluster.storage.applications.rights import VERBS, Rights
from gateway.cluster.storage.applications.rules import CHANGING, RULES
from gateway.cluster.storage.generated import (
    gateway_service_pb2,
    object_service_pb2,
    storage_service_pb2,
)

SERVICES = [
    service
    for module in (gateway_service_pb2, object_service_pb2, storage_service_pb2)
    for service in module.DESCRIPTOR.services_by_name.values()
]
METHODS = {f"{service.full_name}/{method.name}": method for service in SERVICES for method in service.methods}

A, B = {"key": "a/1"}, {"key": "b/1"}
CALLS: dict[str, list[tuple[dict[str, Any] | None, set[str]]]] = {
    "Read": [(A, {"read a/*"})],
    "ReadMany": [({"keys": ["a/1", "b/1"]}, {"read a/*", "read b/*"})],
    "Write": [({"write": A}, {"write a/*"})],
    "WriteMany": [({"writes": [A, B]}, {"write a/*", "write b/*"})],
    "WriteEach": [({"writes": [{"write": A}]}, {"write a/*"})],  # keys are authorised per write
    "Delete": [(A, {"write a/*"})],
    "DeleteMany": [({"keys": ["a/1", "b/1"]}, {"write a/*", "write b/*"})],
    "List": [
        ({"range": {"prefix": "a/"}}, {"read a/*"}),
        ({"range": {"bounds": {"first": "a/", "end": "a0"}}}, {"read a/*"}),
    ],
    "Query": [({"range": {"prefix": "a/"}}, {"read a/*"})],
    "Watch": [({"ranges": [{"prefix": "a/"}, {"prefix": "b/"}]}, {"read a/*", "read b/*"})],
    "Transact": [
        (
            {"conditions": [A], "then": [{"write": B}], "otherwise": [{"delete": "a/2"}]},
            {"read a/*", "write b/*", "write a/*"},
        )
    ],
    "OpenSession": [({}, {"write a/*"})],
    "GrantLease": [({}, {"write a/*"})],
    "RenewLeases": [({"leases": [1]}, {"write a/*"})],
    "RevokeLeases": [({"leases": [1]}, {"write a/*"})],
    "PutChunks": [(None, {"write a/*"})],
    "Commit": [(A, {"write a/*"})],
    "Download": [({"address": A}, {"read a/*"})],
    "ListVersions": [(A, {"read a/*"})],
    "ListTags": [({}, {"read-tags a/*"})],
    "ReadTags": [({"tags": ["a/1", "b/1"]}, {"read-tags a/*", "read-tags b/*"})],
    "SubscribeTags": [({}, {"read-tags a/*"})],
    "ReadHistory": [({"tags": ["a/1", "b/1"]}, {"read-tags a/*", "read-tags b/*"})],
    "Command": [({"tag": "a/1"}, {"command a/*"})],
}
TOUCHES_NO_KEY = {
    "WriteEach",
    "OpenSession",
    "GrantLease",
    "RenewLeases",
    "RevokeLeases",
    "PutChunks",
    "ListTags",
    "SubscribeTags",
}
ALL = {f"{verb} {pattern}" for verb in VERBS for pattern in ("a/*", "b/*")}


def calls() -> Iterator[Any]:
    for name, method in METHODS.items():
        for fields, needed in CALLS[method.name]:
            request = None if fields is None else ParseDict(fields, GetMessageClass(method.input_type)())
            yield pytest.param(name, request, needed, id=name.rpartition(".")[2])


def test_every_method_in_the_schema_has_an_access_rule() -> None:
    """A method added to `proto/` needs an entry here that says who may call it."""
    assert len(METHODS) > 20
    assert METHODS.keys() == RULES.keys()
    assert RULES.keys() > CHANGING
    assert storage_service_pb2.DESCRIPTOR.pool is Default()


@pytest.mark.parametrize(("name", "request_", "needed"), list(calls()))
def test_each_call_requires_exactly_its_rights(name: str, request_: Any, needed: set[str]) -> None:
    rule = RULES[name]
    assert rule(request_, Rights(needed)) == ""
    for right in needed:
        without = ALL - {right}
        if name.rpartition("/")[2] in TOUCHES_NO_KEY:
            without = {other for other in ALL if other.partition(" ")[0] != right.partition(" ")[0]}
        assert rule(request_, Rights(without)) != "", f"{name} needs {right}"
    assert rule(request_, Rights(())) != ""
