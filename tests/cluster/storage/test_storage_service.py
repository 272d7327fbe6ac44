"""StorageService over gRPC: what is written is read, what cannot be is refused and says why."""

from __future__ import annotations

import asyncio
from typing import Any

import grpc
import pytest
from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp

from gateway.aio.clock import SystemClock
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import LOCKS
from gateway.cluster.storage.generated import entry_pb2 as e
from gateway.cluster.storage.generated import error_pb2 as errors
from gateway.cluster.storage.generated import storage_service_pb2 as m
from gateway.cluster.storage.limits import MESSAGE_BYTES_MAX
from gateway.cluster.storage.objects.retention import Retention
from gateway.cluster.wire.commands import Delete, Put, Transaction
from gateway.cluster.wire.files import FileReference
from tests.cluster.storage.serving import refusal, serving
from tests.declared_limits import reaches


def write(key: str, value: bytes = b"1", **more: Any) -> m.Write:
    return m.Write(key=key, value=value, **more)


def test_a_value_comes_back_with_everything_that_was_said_of_it() -> None:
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


def test_what_people_write_without_this_interface_is_read_too() -> None:
    async def run() -> None:
        async with serving() as it:
            await it.storage.Write(m.WriteRequest(write=write("k", labels={"a": e.LabelValue(integer=1)})))
            await it.engine.change(Put(b"k", b"by hand"))
            entry = (await it.storage.Read(m.ReadRequest(key="k"))).entry
            assert entry.value == b"by hand"
            assert not entry.labels
            assert not entry.HasField("written_at")
            file = FileReference("ab" * 32, 7, "application/pdf")
            await it.engine.change(Put(b"manual", file.line().encode()))
            entry = (await it.storage.Read(m.ReadRequest(key="manual"))).entry
            assert (entry.object.sha256, entry.object.size) == (b"\xab" * 32, 7)
            assert (entry.content_type, entry.HasField("value")) == ("application/pdf", False)

    asyncio.run(run())


def test_many_are_read_and_written_at_once() -> None:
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


def test_as_many_conditions_as_writes_fit_a_call() -> None:
    async def run() -> None:
        clock = SystemClock()
        async with serving(make_replacing=lambda copy: Retention(copy, clock=clock)) as it:
            writes = [write(f"k{number}", if_revision=0) for number in range(100)]
            await it.storage.WriteMany(m.WriteManyRequest(writes=writes))
            fault = (await refusal(it.storage.WriteMany(m.WriteManyRequest(writes=writes))))[2]
            assert fault.field == "writes[0].if_revision"

    asyncio.run(run())


def test_a_write_holds_to_its_condition() -> None:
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


def test_a_lock_that_the_copy_does_not_know_yet_stops_both_ways_of_a_transaction() -> None:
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


def test_a_transaction_does_one_or_the_other() -> None:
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


def test_pages_stay_valid_while_others_write() -> None:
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


def test_a_watch_tells_each_revision_once_and_whole() -> None:
    async def run() -> None:
        async with serving() as it:
            await it.storage.Write(m.WriteRequest(write=write("a/1")))
            ranges = [m.KeyRange(prefix="a/"), m.KeyRange(prefix="c/")]
            heard = it.storage.Watch(m.WatchRequest(ranges=ranges, from_revision=1))
            answers = aiter(heard)
            assert (await anext(answers)).revision == 0
            assert [one.entry.address.key for one in (await anext(answers)).changes] == ["a/1"]
            labels = {"line": e.LabelValue(integer=3)}
            writes = [write("a/2", labels=labels), write("b/1"), write("c/1")]
            revision = (await it.storage.WriteMany(m.WriteManyRequest(writes=writes))).revision
            answer = await anext(answers)
            assert answer.revision == revision
            assert [one.entry.address.key for one in answer.changes] == ["a/2", "c/1"]
            assert answer.changes[0].entry.labels["line"].integer == 3
            await it.storage.Delete(m.DeleteRequest(key="a/1"))
            gone = (await anext(answers)).changes[0]
            assert (gone.is_deleted, gone.entry.address.key) == (True, "a/1")
            heard.cancel()

    asyncio.run(run())


def test_many_long_keys_that_go_at_once_come_in_parts() -> None:
    async def run() -> None:
        async with serving() as it:
            keys = [b"long/%04d/" % number + b"x" * 980 for number in range(4500)]
            for at in range(0, len(keys), 500):
                await it.engine.change(Transaction((), tuple(Put(key, b"") for key in keys[at : at + 500])))
            revision = (await it.engine.change(Delete(b"long/", b"long0"))).revision
            parts = []
            async for answer in it.storage.Watch(m.WatchRequest(from_revision=revision)):
                parts.append(answer)
                if answer.revision == revision:
                    break
            begun, *parts = parts
            assert not begun.changes
            assert [(one.revision, one.is_part) for one in parts] == [
                *[(revision - 1, True)] * (len(parts) - 1),
                (revision, False),
            ]
            assert [one.entry.address.key.encode() for part in parts for one in part.changes] == keys
            assert max(part.ByteSize() for part in parts) < MESSAGE_BYTES_MAX

    asyncio.run(run())


def test_a_watch_of_another_store_is_told_so(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gateway.cluster.storage.storage_service.AHEAD_S", 0.05)

    async def run() -> None:
        async with serving() as it:
            watch = it.storage.Watch(m.WatchRequest(from_revision=1000))
            code, _, fault = await refusal(anext(aiter(watch)))
            assert (code, fault.reason) == (grpc.StatusCode.OUT_OF_RANGE, errors.REASON_COMPACTED)

    asyncio.run(run())


def test_a_repeated_write_is_done_once() -> None:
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


def test_each_of_many_writes_is_done_or_refused_by_itself() -> None:
    async def run() -> None:
        async with serving() as it:
            session = (await it.storage.OpenSession(m.OpenSessionRequest())).session
            there = (await it.storage.Write(m.WriteRequest(write=write("there")))).revision
            wishes = [
                write("a"), m.Write(key="there", value=b"2", if_revision=0), write(""), write("a", b"newer"),
                m.Write(key="leased", value=b"", lease=99),
                m.Write(key="there", value=b"3", if_revision=there),
            ]  # fmt: skip
            request = m.WriteEachRequest()
            for serial, wish in enumerate(wishes, 1):
                identity = e.WriteIdentity(session=session, serial=serial)
                request.writes.append(m.WriteRequest(write=wish, identity=identity))
            request.writes.append(m.WriteRequest(write=write("nameless")))
            results = (await it.storage.WriteEach(request)).results
            faults = [fault_in(one.error) for one in results]
            assert [(one.reason, one.field) for one in faults] == [
                (errors.REASON_UNSPECIFIED, ""), (errors.REASON_CHANGED, "write.if_revision"),
                (errors.REASON_INVALID, "write.key"), (errors.REASON_UNSPECIFIED, ""),
                (errors.REASON_NOT_FOUND, "lease"), (errors.REASON_UNSPECIFIED, ""),
                (errors.REASON_INVALID, "identity.session"),
            ]  # fmt: skip
            assert there < results[0].revision < results[3].revision < results[5].revision
            await it.storage.Write(m.WriteRequest(write=write("a", b"newest")))
            again = (await it.storage.WriteEach(request)).results  # the answers were lost
            assert [one.revision for one in again] == [one.revision for one in results]
            found = (await it.storage.ReadMany(m.ReadManyRequest(keys=["a", "there", "nameless"]))).entries
            assert [one.value for one in found] == [b"newest", b"3", b""]
            request.writes.extend([request.writes[0]] * 100)
            assert (await refusal(it.storage.WriteEach(request)))[2].field == "writes"

    asyncio.run(run())


def fault_in(status: errors.ErrorStatus) -> errors.Fault:
    fault = errors.Fault()
    for detail in status.details:
        assert detail.Unpack(fault)
    return fault


def test_keys_go_with_their_lease() -> None:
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


REFUSED: tuple[tuple[str, Any, str, str], ...] = (
    ("Read", m.ReadRequest(), "key", "0 bytes"),
    ("Read", m.ReadRequest(key="k" * 1001), "key", "1001 bytes"),
    ("Read", m.ReadRequest(key="\x00details/k"), "key", "details"),
    ("ReadMany", m.ReadManyRequest(keys=["k"] * 1001), "keys", "1001"),
    ("ReadMany", m.ReadManyRequest(keys=["k", ""]), "keys[1]", "0 bytes"),
    ("Write", m.WriteRequest(), "write.key", "0 bytes"),
    ("Write", m.WriteRequest(write=m.Write(key="k")), "write.value", "nothing"),
    ("Write", m.WriteRequest(write=write("k", bytes((256 << 10) + 1))), "write.value", "262145 bytes"),
    ("Write", m.WriteRequest(write=write("k", labels={"": e.LabelValue(integer=1)})), "write.labels[]", ""),
    ("Write", m.WriteRequest(write=write("k", labels={"a": e.LabelValue()})), "write.labels[a]", "nothing"),
    ("WriteMany", m.WriteManyRequest(writes=[write("k"), write("k")]), "writes[1].key", "k"),
    ("WriteMany", m.WriteManyRequest(), "request", "nothing"),
    ("WriteMany", m.WriteManyRequest(writes=[write(f"{n}") for n in range(101)]), "writes[100].key", "more"),
    ("List", m.ListRequest(page_size=1001), "page_size", "1001"),
    ("List", m.ListRequest(page_token="aGVsbG8gd29ybGQ="), "page_token", "aGV"),
    ("List", m.ListRequest(page_token="???"), "page_token", "???"),
    ("Transact", m.TransactRequest(conditions=[m.Condition(key="k")]), "conditions[0]", "nothing"),
    ("Transact", m.TransactRequest(then=[m.Operation()]), "then[0]", "nothing"),
    ("GrantLease", m.GrantLeaseRequest(), "ttl", "0 s"),
)  # fmt: skip


@reaches(
    "gateway.cluster.storage.limits.KEY_BYTES_MAX",
    "gateway.cluster.storage.limits.READS_MAX",
    "gateway.cluster.storage.limits.WRITES_MAX",
    "gateway.cluster.storage.limits.PAGE_MAX",
    "gateway.cluster.storage.entries.VALUE_BYTES_MAX",
)
def test_what_cannot_be_is_refused_with_field_found_and_expected_and_nothing_is_written() -> None:
    async def run() -> None:
        async with serving() as it:
            for method, request, field, found in REFUSED:
                code, text, fault = await refusal(getattr(it.storage, method)(request))
                assert code is grpc.StatusCode.INVALID_ARGUMENT, method
                assert (fault.reason, fault.field) == (errors.REASON_INVALID, field)
                assert found in fault.found
                assert fault.expected
                assert fault.expected in text
            assert it.engine.store.revision == 0

    asyncio.run(run())


@reaches("gateway.cluster.storage.copy.WATCHES_MAX")
def test_too_much_at_once_is_refused_with_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gateway.cluster.storage.copy.WATCHES_MAX", 0)

    async def run() -> None:
        async with serving() as it:
            answers = aiter(it.storage.Watch(m.WatchRequest()))
            await anext(answers)
            code, text, fault = await refusal(anext(answers))
            assert (code, fault.reason) == (grpc.StatusCode.RESOURCE_EXHAUSTED, errors.REASON_FULL)
            assert "watches" in text
            request = m.WriteManyRequest(
                writes=[write(f"k{number}", bytes(256 << 10)) for number in range(17)]
            )
            with pytest.raises(grpc.aio.AioRpcError) as failed:
                await it.storage.WriteMany(request)
            assert failed.value.code() is grpc.StatusCode.INVALID_ARGUMENT
            assert "4194304" in (failed.value.details() or "")
            assert it.engine.store.revision == 0

    asyncio.run(run())


def test_while_the_store_does_not_answer_only_what_may_be_old_is_read() -> None:
    async def run() -> None:
        async with serving() as it:
            await it.storage.Write(m.WriteRequest(write=write("k")))
            await it.copy.catch_up()
            it.engine.trouble = "no majority"
            old = m.ReadRequest(key="k", freshness=m.FRESHNESS_MAY_BE_OLD)
            assert (await it.storage.Read(old)).entry.value == b"1"
            for call in (
                it.storage.Read(m.ReadRequest(key="k")),
                it.storage.Write(m.WriteRequest(write=write("k"))),
            ):
                code, text, fault = await refusal(call)
                assert (code, fault.reason) == (grpc.StatusCode.UNAVAILABLE, errors.REASON_UNAVAILABLE)
                assert text == "no majority"

    asyncio.run(run())
