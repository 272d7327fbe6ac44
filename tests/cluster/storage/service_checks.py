"""Checks of StorageService that every engine must pass."""

from __future__ import annotations

import asyncio
from typing import Any

import grpc
from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp

from gateway.aio.clock import SystemClock
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import LOCKS
from gateway.cluster.storage.generated import entry_pb2 as e
from gateway.cluster.storage.generated import error_pb2 as errors
from gateway.cluster.storage.generated import storage_service_pb2 as m
from gateway.cluster.storage.objects.retention import Retention
from gateway.cluster.wire.commands import Delete, Put
from tests.cluster.storage.serving import refusal, serving


def write(key: str, value: bytes = b"1", **more: Any) -> m.Write:
    return m.Write(key=key, value=value, **more)


def check_a_value_comes_back_with_everything_that_was_said_of_it() -> None:
    labels = {
        "line": e.LabelValue(integer=3),
        "failed": e.LabelValue(truth=True),
        "recipe": e.LabelValue(text="Öl"),
        "weight": e.LabelValue(number=1.5),
        "at": e.LabelValue(time=Timestamp(seconds=1_700_000_000, nanos=5)),
    }

    async def run() -> None:
        async with serving() as it:
            wish = write("part/7", b"\x00\xff", content_type="image/png", labels=labels)
            written = await it.storage.Write(m.WriteRequest(write=wish))
            found = await it.storage.Read(m.ReadRequest(key="part/7"))
            entry = found.entry
            assert (entry.address.key, entry.address.revision, entry.value) == (
                "part/7",
                written.revision,
                b"\x00\xff",
            )
            assert (entry.content_type, dict(entry.labels)) == ("image/png", labels)
            assert entry.created_revision == written.revision
            assert entry.written_at.seconds > 1_700_000_000
            old = await it.storage.Read(m.ReadRequest(key="part/7", freshness=m.FRESHNESS_MAY_BE_OLD))
            assert old == found

    asyncio.run(run())


def check_many_are_read_and_written_at_once() -> None:
    async def run() -> None:
        async with serving() as it:
            writes = [write(f"k{number:02}", b"%d" % number) for number in range(100)]
            revision = (await it.storage.WriteMany(m.WriteManyRequest(writes=writes))).revision
            found = await it.storage.ReadMany(m.ReadManyRequest(keys=["k07", "none", "k99"]))
            assert [one.value for one in found.entries] == [b"7", b"", b"99"]
            assert [one.address.revision for one in found.entries] == [revision, 0, revision]
            gone = await it.storage.DeleteMany(m.DeleteManyRequest(keys=["k07", "none", "k99"]))
            assert gone.count == 2
            assert gone.revision == revision + 1
            assert not list(it.copy.range(b"\x00details/k07", b"\x00details/k08"))

    asyncio.run(run())


def check_as_many_conditions_as_writes_fit_a_call() -> None:
    async def run() -> None:
        clock = SystemClock()
        async with serving(make_replacing=lambda copy: Retention(copy, clock=clock)) as it:
            writes = [write(f"k{number}", if_revision=0) for number in range(100)]
            await it.storage.WriteMany(m.WriteManyRequest(writes=writes))
            fault = (await refusal(it.storage.WriteMany(m.WriteManyRequest(writes=writes))))[2]
            assert fault.field == "writes[0].if_revision"

    asyncio.run(run())


def check_a_write_holds_to_its_condition() -> None:
    async def run() -> None:
        async with serving() as it:
            first = await it.storage.Write(m.WriteRequest(write=write("k", if_revision=0)))
            code, text, fault = await refusal(
                it.storage.Write(m.WriteRequest(write=write("k", if_revision=0)))
            )
            assert (code, fault.reason) == (grpc.StatusCode.ABORTED, errors.REASON_CHANGED)
            assert text == f"k has changed: found revision {first.revision}, expected no such key"
            assert fault.field == "write.if_revision"
            await it.storage.Write(m.WriteRequest(write=write("k", b"2", if_revision=first.revision)))
            code, _, fault = await refusal(
                it.storage.Delete(m.DeleteRequest(key="k", if_revision=first.revision))
            )
            assert (code, fault.field) == (grpc.StatusCode.ABORTED, "if_revision")
            assert (await it.storage.Delete(m.DeleteRequest(key="k"))).was_there
            assert not (await it.storage.Delete(m.DeleteRequest(key="k"))).was_there
            code, _, fault = await refusal(it.storage.Read(m.ReadRequest(key="k")))
            assert (code, fault.reason) == (grpc.StatusCode.NOT_FOUND, errors.REASON_NOT_FOUND)

    asyncio.run(run())


def check_a_lock_that_the_copy_does_not_know_yet_stops_both_ways_of_a_transaction() -> None:
    async def run() -> None:
        behind = StoreCopy(None)  # as one that the lock has not reached
        async with serving(make_replacing=lambda _copy: Retention(behind, clock=SystemClock())) as it:
            await it.engine.change(Put(LOCKS + b"film", b"9999999999999"))
            for held in (True, False):
                ways = [m.Operation(write=write("film"))], [m.Operation(write=write("other"))]
                then, otherwise = ways if held else ways[::-1]
                opened = await it.storage.OpenSession(m.OpenSessionRequest())
                identity = e.WriteIdentity(session=opened.session)
                for serial in (1, 1, 2):
                    identity.serial = serial
                    request = m.TransactRequest(
                        conditions=[m.Condition(key="none", revision=0 if held else 1)],
                        then=then,
                        otherwise=otherwise,
                        identity=identity,
                    )
                    code, _, fault = await refusal(it.storage.Transact(request))
                    assert (code, fault.reason) == (grpc.StatusCode.ABORTED, errors.REASON_CHANGED)
                found = await it.storage.ReadMany(m.ReadManyRequest(keys=["film", "other"]))
                assert [one.HasField("value") for one in found.entries] == [False, False]
            request.conditions[0].revision, request.identity.serial = 0, 3
            assert (await it.storage.Transact(request)).held  # the way that is not taken needs nothing
            assert (await it.storage.Read(m.ReadRequest(key="other"))).entry.value == b"1"

    asyncio.run(run())


def check_a_transaction_does_one_or_the_other() -> None:
    async def run() -> None:
        async with serving() as it:
            request = m.TransactRequest(
                conditions=[m.Condition(key="lock", revision=0), m.Condition(key="mode", value=b"auto")],
                then=[m.Operation(write=write("lock")), m.Operation(delete="queue")],
                otherwise=[m.Operation(write=write("refused"))],
            )
            assert not (await it.storage.Transact(request)).held
            assert (await it.storage.Read(m.ReadRequest(key="refused"))).entry.value == b"1"
            await it.storage.Write(m.WriteRequest(write=write("mode", b"auto")))
            done = await it.storage.Transact(request)
            assert done.held
            assert (await it.storage.Read(m.ReadRequest(key="lock"))).entry.address.revision == done.revision

    asyncio.run(run())


def check_pages_stay_valid_while_others_write() -> None:
    async def run() -> None:
        async with serving() as it:
            await it.engine.change(Put(b"\xff\xfe", b"no text"))
            keys = [f"list/{number:03}" for number in range(90)]
            await it.storage.WriteMany(m.WriteManyRequest(writes=[write(key) for key in keys]))
            await it.storage.Write(m.WriteRequest(write=write("other")))
            found, token = list[str](), ""
            while True:
                page = m.ListRequest(
                    range=m.KeyRange(prefix="list/"), page_size=20, page_token=token, keys_only=True
                )
                answer = await it.storage.List(page)
                found += [one.address.key for one in answer.entries]
                if not (token := answer.next_page_token):
                    break
                await it.engine.change(Delete(found[-1].encode()))
                await it.engine.change(Delete(keys[len(found)].encode() + b"x"))
            assert found == keys
            everything = await it.storage.List(m.ListRequest(page_size=1000))
            assert [one.address.key for one in everything.entries][-1] == "other"
            bounds = m.KeyRange(bounds=m.Bounds(first="list/088"))
            assert len((await it.storage.List(m.ListRequest(range=bounds))).entries) == 3  # and "other"
            first = await it.storage.List(m.ListRequest(range=m.KeyRange(prefix="list/"), page_size=1))
            wrong = m.ListRequest(range=m.KeyRange(prefix="l"), page_token=first.next_page_token)
            assert (await refusal(it.storage.List(wrong)))[2].field == "page_token"

    asyncio.run(run())


def check_a_repeated_write_is_done_once() -> None:
    """As etcd-io/etcd#18424: the answer was lost, and the client asks again."""

    async def run() -> None:
        async with serving() as it:
            session = (await it.storage.OpenSession(m.OpenSessionRequest())).session
            request = m.WriteRequest(write=write("k"), identity=e.WriteIdentity(session=session, serial=1))
            first = await it.storage.Write(request)
            await it.storage.Write(m.WriteRequest(write=write("k", b"newer")))
            assert await it.storage.Write(request) == first
            assert (await it.storage.Read(m.ReadRequest(key="k"))).entry.value == b"newer"
            for wrong in (f"{session}0", session.replace("-", "-0", 1), "", "7", "x-1"):
                request.identity.session = wrong
                code, _, fault = await refusal(it.storage.Write(request))
                assert (code, fault.field) == (grpc.StatusCode.INVALID_ARGUMENT, "identity.session")

    asyncio.run(run())


def check_keys_go_with_their_lease() -> None:
    async def run() -> None:
        async with serving() as it:
            lease = (await it.storage.GrantLease(m.GrantLeaseRequest(ttl=Duration(seconds=10)))).lease
            await it.storage.Write(m.WriteRequest(write=write("k", lease=lease)))
            assert (await it.storage.Read(m.ReadRequest(key="k"))).entry.lease == lease
            renewed = await it.storage.RenewLeases(m.RenewLeasesRequest(leases=[lease, 999]))
            assert list(renewed.ended) == [999]
            await it.storage.RevokeLeases(m.RevokeLeasesRequest(leases=[lease]))
            assert (await refusal(it.storage.Read(m.ReadRequest(key="k"))))[0] is grpc.StatusCode.NOT_FOUND
            fault = (await refusal(it.storage.Write(m.WriteRequest(write=write("k", lease=lease)))))[2]
            assert (fault.reason, fault.field) == (errors.REASON_NOT_FOUND, "lease")

    asyncio.run(run())
