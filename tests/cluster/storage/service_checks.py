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
from tests.cluster.storage.serving import expect_error, serving


def write(key: str, value: bytes = b"1", **more: Any) -> m.Write:
    return m.Write(key=key, value=value, **more)


def check_value_round_trips_with_its_metadata() -> None:
    labels = {
        "line": e.LabelValue(integer=3),
        "failed": e.LabelValue(truth=True),
        "recipe": e.LabelValue(text="Öl"),
        "weight": e.LabelValue(number=1.5),
        "at": e.LabelValue(time=Timestamp(seconds=1_700_000_000, nanos=5)),
    }

    async def run() -> None:
        async with serving() as rig:
            write_request = write("part/7", b"\x00\xff", content_type="image/png", labels=labels)
            written = await rig.storage.Write(m.WriteRequest(write=write_request))
            response = await rig.storage.Read(m.ReadRequest(key="part/7"))
            entry = response.entry
            assert (entry.address.key, entry.address.revision, entry.value) == (
                "part/7",
                written.revision,
                b"\x00\xff",
            )
            assert (entry.content_type, dict(entry.labels)) == ("image/png", labels)
            assert entry.created_revision == written.revision
            assert entry.written_at.seconds > 1_700_000_000
            old = await rig.storage.Read(m.ReadRequest(key="part/7", freshness=m.FRESHNESS_MAY_BE_OLD))
            assert old == response

    asyncio.run(run())


def check_many_are_read_and_written_at_once() -> None:
    async def run() -> None:
        async with serving() as rig:
            writes = [write(f"k{number:02}", b"%d" % number) for number in range(100)]
            revision = (await rig.storage.WriteMany(m.WriteManyRequest(writes=writes))).revision
            response = await rig.storage.ReadMany(m.ReadManyRequest(keys=["k07", "none", "k99"]))
            assert [entry.value for entry in response.entries] == [b"7", b"", b"99"]
            assert [entry.address.revision for entry in response.entries] == [revision, 0, revision]
            deleted = await rig.storage.DeleteMany(m.DeleteManyRequest(keys=["k07", "none", "k99"]))
            assert deleted.count == 2
            assert deleted.revision == revision + 1
            assert not list(rig.copy.range(b"\x00details/k07", b"\x00details/k08"))

    asyncio.run(run())


def check_as_many_conditions_as_writes_fit_a_call() -> None:
    async def run() -> None:
        clock = SystemClock()
        async with serving(make_replacing=lambda copy: Retention(copy, clock=clock)) as rig:
            writes = [write(f"k{number}", if_revision=0) for number in range(100)]
            await rig.storage.WriteMany(m.WriteManyRequest(writes=writes))
            fault = (await expect_error(rig.storage.WriteMany(m.WriteManyRequest(writes=writes))))[2]
            assert fault.field == "writes[0].if_revision"

    asyncio.run(run())


def check_conditional_write() -> None:
    async def run() -> None:
        async with serving() as rig:
            first = await rig.storage.Write(m.WriteRequest(write=write("k", if_revision=0)))
            code, text, fault = await expect_error(
                rig.storage.Write(m.WriteRequest(write=write("k", if_revision=0)))
            )
            assert (code, fault.reason) == (grpc.StatusCode.ABORTED, errors.REASON_CHANGED)
            assert text == f"k has changed: found revision {first.revision}, expected no such key"
            assert fault.field == "write.if_revision"
            await rig.storage.Write(m.WriteRequest(write=write("k", b"2", if_revision=first.revision)))
            code, _, fault = await expect_error(
                rig.storage.Delete(m.DeleteRequest(key="k", if_revision=first.revision))
            )
            assert (code, fault.field) == (grpc.StatusCode.ABORTED, "if_revision")
            assert (await rig.storage.Delete(m.DeleteRequest(key="k"))).was_there
            assert not (await rig.storage.Delete(m.DeleteRequest(key="k"))).was_there
            code, _, fault = await expect_error(rig.storage.Read(m.ReadRequest(key="k")))
            assert (code, fault.reason) == (grpc.StatusCode.NOT_FOUND, errors.REASON_NOT_FOUND)

    asyncio.run(run())


def check_unseen_lock_aborts_either_transaction_branch() -> None:
    async def run() -> None:
        lagging_copy = StoreCopy(None)  # a copy that has not seen the lock yet
        async with serving(make_replacing=lambda _copy: Retention(lagging_copy, clock=SystemClock())) as rig:
            await rig.engine.change(Put(LOCKS + b"film", b"9999999999999"))
            for held in (True, False):
                branches = [m.Operation(write=write("film"))], [m.Operation(write=write("other"))]
                then, otherwise = branches if held else branches[::-1]
                opened = await rig.storage.OpenSession(m.OpenSessionRequest())
                identity = e.WriteIdentity(session=opened.session)
                for serial in (1, 1, 2):
                    identity.serial = serial
                    request = m.TransactRequest(
                        conditions=[m.Condition(key="none", revision=0 if held else 1)],
                        then=then,
                        otherwise=otherwise,
                        identity=identity,
                    )
                    code, _, fault = await expect_error(rig.storage.Transact(request))
                    assert (code, fault.reason) == (grpc.StatusCode.ABORTED, errors.REASON_CHANGED)
                response = await rig.storage.ReadMany(m.ReadManyRequest(keys=["film", "other"]))
                assert [entry.HasField("value") for entry in response.entries] == [False, False]
            request.conditions[0].revision, request.identity.serial = 0, 3
            # the branch that is not taken needs no lock check
            assert (await rig.storage.Transact(request)).held
            assert (await rig.storage.Read(m.ReadRequest(key="other"))).entry.value == b"1"

    asyncio.run(run())


def check_transaction_runs_exactly_one_branch() -> None:
    async def run() -> None:
        async with serving() as rig:
            request = m.TransactRequest(
                conditions=[m.Condition(key="lock", revision=0), m.Condition(key="mode", value=b"auto")],
                then=[m.Operation(write=write("lock")), m.Operation(delete="queue")],
                otherwise=[m.Operation(write=write("refused"))],
            )
            assert not (await rig.storage.Transact(request)).held
            assert (await rig.storage.Read(m.ReadRequest(key="refused"))).entry.value == b"1"
            await rig.storage.Write(m.WriteRequest(write=write("mode", b"auto")))
            done = await rig.storage.Transact(request)
            assert done.held
            assert (await rig.storage.Read(m.ReadRequest(key="lock"))).entry.address.revision == done.revision

    asyncio.run(run())


def check_pages_stay_valid_while_others_write() -> None:
    async def run() -> None:
        async with serving() as rig:
            await rig.engine.change(Put(b"\xff\xfe", b"no text"))
            keys = [f"list/{number:03}" for number in range(90)]
            await rig.storage.WriteMany(m.WriteManyRequest(writes=[write(key) for key in keys]))
            await rig.storage.Write(m.WriteRequest(write=write("other")))
            listed, token = list[str](), ""
            while True:
                page = m.ListRequest(
                    range=m.KeyRange(prefix="list/"), page_size=20, page_token=token, keys_only=True
                )
                response = await rig.storage.List(page)
                listed += [entry.address.key for entry in response.entries]
                if not (token := response.next_page_token):
                    break
                await rig.engine.change(Delete(listed[-1].encode()))
                await rig.engine.change(Delete(keys[len(listed)].encode() + b"x"))
            assert listed == keys
            everything = await rig.storage.List(m.ListRequest(page_size=1000))
            assert [entry.address.key for entry in everything.entries][-1] == "other"
            bounds = m.KeyRange(bounds=m.Bounds(first="list/088"))
            assert len((await rig.storage.List(m.ListRequest(range=bounds))).entries) == 3  # and "other"
            first = await rig.storage.List(m.ListRequest(range=m.KeyRange(prefix="list/"), page_size=1))
            mismatched = m.ListRequest(range=m.KeyRange(prefix="l"), page_token=first.next_page_token)
            assert (await expect_error(rig.storage.List(mismatched)))[2].field == "page_token"

    asyncio.run(run())


def check_retried_write_is_applied_once() -> None:
    """See etcd-io/etcd#18424: the response was lost, and the client retries."""

    async def run() -> None:
        async with serving() as rig:
            session = (await rig.storage.OpenSession(m.OpenSessionRequest())).session
            request = m.WriteRequest(write=write("k"), identity=e.WriteIdentity(session=session, serial=1))
            first = await rig.storage.Write(request)
            await rig.storage.Write(m.WriteRequest(write=write("k", b"newer")))
            assert await rig.storage.Write(request) == first
            assert (await rig.storage.Read(m.ReadRequest(key="k"))).entry.value == b"newer"
            for invalid in (f"{session}0", session.replace("-", "-0", 1), "", "7", "x-1"):
                request.identity.session = invalid
                code, _, fault = await expect_error(rig.storage.Write(request))
                assert (code, fault.field) == (grpc.StatusCode.INVALID_ARGUMENT, "identity.session")

    asyncio.run(run())


def check_keys_are_deleted_with_their_lease() -> None:
    async def run() -> None:
        async with serving() as rig:
            lease = (await rig.storage.GrantLease(m.GrantLeaseRequest(ttl=Duration(seconds=10)))).lease
            await rig.storage.Write(m.WriteRequest(write=write("k", lease=lease)))
            assert (await rig.storage.Read(m.ReadRequest(key="k"))).entry.lease == lease
            renewed = await rig.storage.RenewLeases(m.RenewLeasesRequest(leases=[lease, 999]))
            assert list(renewed.ended) == [999]
            await rig.storage.RevokeLeases(m.RevokeLeasesRequest(leases=[lease]))
            assert (await expect_error(rig.storage.Read(m.ReadRequest(key="k"))))[
                0
            ] is grpc.StatusCode.NOT_FOUND
            fault = (await expect_error(rig.storage.Write(m.WriteRequest(write=write("k", lease=lease)))))[2]
            assert (fault.reason, fault.field) == (errors.REASON_NOT_FOUND, "lease")

    asyncio.run(run())
