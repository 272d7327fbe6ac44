"""A client that uses only the schema.

Its arguments are the directory of the protoc output, an address, an application ID, a secret and a timeout.
It calls each operation of StorageService and prints the method names.
"""

from __future__ import annotations

import sys

sys.path.insert(0, sys.argv[1])

import grpc
from edgegateway.v1 import entry_pb2 as e
from edgegateway.v1 import storage_service_pb2 as m
from edgegateway.v1.application_service_pb2 import GetTokenRequest
from edgegateway.v1.application_service_pb2_grpc import ApplicationServiceStub
from edgegateway.v1.storage_service_pb2_grpc import StorageServiceStub
from google.protobuf.duration_pb2 import Duration

WAIT_S = float(sys.argv[5])


def check(is_so: object, message: str) -> None:
    if not is_so:
        sys.exit(message)


with grpc.insecure_channel(sys.argv[2]) as channel:
    stub = StorageServiceStub(channel)
    asked = GetTokenRequest(id=sys.argv[3], secret=sys.argv[4])
    token = ApplicationServiceStub(channel).GetToken(asked, timeout=WAIT_S).token
    who = (("authorization", f"Bearer {token}"),)

    def call(method: str, request: object) -> object:
        print(method)
        return getattr(stub, method)(request, timeout=WAIT_S, metadata=who)

    session = call("OpenSession", m.OpenSessionRequest()).session
    identity = e.WriteIdentity(session=session, serial=1)
    wish = m.Write(
        key="py/1", value=b"1", labels={"line": e.LabelValue(integer=3)}, content_type="text/plain"
    )
    first = call("Write", m.WriteRequest(write=wish, identity=identity)).revision
    check(call("Read", m.ReadRequest(key="py/1")).entry.labels["line"].integer == 3, "a label")
    wanted = m.WatchRequest(ranges=[m.KeyRange(prefix="py/")], from_revision=first)
    watch = stub.Watch(wanted, timeout=WAIT_S, metadata=who)
    print("Watch")
    next(watch)
    check(next(watch).changes[0].entry.address.key == "py/1", "the change of before")
    call(
        "WriteMany", m.WriteManyRequest(writes=[m.Write(key=f"py/{number}", value=b"x") for number in (2, 3)])
    )
    check(len(next(watch).changes) == 2, "two changes at one revision")
    watch.cancel()
    each = [m.WriteRequest(write=m.Write(key="py/4", value=b"x"), identity=identity)]
    each[0].identity.serial = 2
    check(
        call("WriteEach", m.WriteEachRequest(writes=each)).results[0].revision > first, "one of many writes"
    )
    call("Delete", m.DeleteRequest(key="py/4"))
    check(
        len(call("ReadMany", m.ReadManyRequest(keys=["py/1", "py/9"])).entries) == 2, "an entry for each key"
    )
    check(len(call("List", m.ListRequest(range=m.KeyRange(prefix="py/"))).entries) == 3, "three keys")
    label = m.LabelCondition(label="line", comparison=m.COMPARISON_EQUAL, value=e.LabelValue(integer=3))
    query = m.QueryRequest(filter=m.Filter(label=label), min_revision=first)
    check(call("Query", query).entries[0].address.key == "py/1", "found by its label")
    held = call(
        "Transact",
        m.TransactRequest(
            conditions=[m.Condition(key="py/1", revision=first)], then=[m.Operation(delete="py/1")]
        ),
    )
    check(held.held, "a condition that holds")
    lease = call("GrantLease", m.GrantLeaseRequest(ttl=Duration(seconds=10))).lease
    check(not call("RenewLeases", m.RenewLeasesRequest(leases=[lease])).ended, "a lease that lasts")
    call("RevokeLeases", m.RevokeLeasesRequest(leases=[lease]))
    check(call("Delete", m.DeleteRequest(key="py/2")).was_there, "it was there")
    check(call("DeleteMany", m.DeleteManyRequest(keys=["py/2", "py/3"])).count == 1, "one was there")
