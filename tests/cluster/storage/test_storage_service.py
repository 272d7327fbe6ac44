"""StorageService over gRPC: what is written is read, what cannot be is refused and says why."""

from __future__ import annotations

import asyncio
from typing import Any

import grpc
import pytest

from gateway.cluster.storage.generated import entry_pb2 as e
from gateway.cluster.storage.generated import error_pb2 as errors
from gateway.cluster.storage.generated import storage_service_pb2 as m
from gateway.cluster.storage.limits import MESSAGE_BYTES_MAX
from gateway.cluster.wire.commands import Delete, Put, Transaction
from gateway.cluster.wire.files import FileReference
from tests.cluster.storage.service_checks import (
    check_a_lock_that_the_copy_does_not_know_yet_stops_both_ways_of_a_transaction,
    check_a_repeated_write_is_done_once,
    check_a_transaction_does_one_or_the_other,
    check_a_value_comes_back_with_everything_that_was_said_of_it,
    check_a_write_holds_to_its_condition,
    check_as_many_conditions_as_writes_fit_a_call,
    check_keys_go_with_their_lease,
    check_many_are_read_and_written_at_once,
    check_pages_stay_valid_while_others_write,
    write,
)
from tests.cluster.storage.serving import refusal, serving
from tests.declared_limits import reaches


def test_a_value_comes_back_with_everything_that_was_said_of_it() -> None:
    check_a_value_comes_back_with_everything_that_was_said_of_it()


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
    check_many_are_read_and_written_at_once()


def test_as_many_conditions_as_writes_fit_a_call() -> None:
    check_as_many_conditions_as_writes_fit_a_call()


def test_a_write_holds_to_its_condition() -> None:
    check_a_write_holds_to_its_condition()


def test_a_lock_that_the_copy_does_not_know_yet_stops_both_ways_of_a_transaction() -> None:
    check_a_lock_that_the_copy_does_not_know_yet_stops_both_ways_of_a_transaction()


def test_a_transaction_does_one_or_the_other() -> None:
    check_a_transaction_does_one_or_the_other()


def test_pages_stay_valid_while_others_write() -> None:
    check_pages_stay_valid_while_others_write()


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
    check_a_repeated_write_is_done_once()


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
    check_keys_go_with_their_lease()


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
