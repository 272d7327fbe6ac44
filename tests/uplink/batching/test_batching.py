"""The batching engine: batches, retries, and the isolation of refused rows."""

import asyncio
from asyncio import sleep
from itertools import pairwise
from types import SimpleNamespace

import pytest

from gateway.core.driver import LinkState
from gateway.core.errors import LinkError
from gateway.uplink.batching.sink import (
    BatchRejectedError,
    BatchTooLargeError,
    BusyError,
    NotReadyError,
    Row,
    RowRejection,
)
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run
from tests.uplink.batching.engine_rig import VALUE_BYTES, engine, row_of, with_engine
from tests.uplink.rejected_store import stored_counts


async def until(condition):
    for _ in range(1_000):
        if condition():
            return
        await sleep(0.0005)
    raise AssertionError("the condition never held")


def sent(rig):
    return [values for _, values in rig.sink.requests]


@with_engine()
async def test_values_are_gathered_for_the_interval_and_alarms_are_not(rig):
    for value in range(4):
        rig.rule.offer(value)
        await sleep(0.1)
    assert (sent(rig), rig.uplink.is_idle, rig.uplink.report().in_flight) == ([[0]], False, 3)
    await sleep(0.2)
    assert sent(rig) == [[0], [1, 2, 3]]
    rig.alarms.offer(99)
    await sleep(0.01)
    assert sent(rig)[-1] == [99]
    report = rig.uplink.report()
    assert (report.published, report.acknowledged, report.bytes_sent) == (5, 5, 5 * VALUE_BYTES)
    assert rig.rule.is_delivered
    assert rig.uplink.is_idle


@reaches("gateway.uplink.batching.config.Batching.values")
@with_engine(batch={"values": 10})
async def test_full_batches_are_sent_without_a_pause(rig):
    rig.rule.offer_each(range(35))
    await sleep(0.1)
    assert list(map(len, sent(rig))) == [10, 10, 10]
    await sleep(1)
    assert rig.sink.values == list(range(35))


@with_engine(batch={"size": "1kB"})
async def test_a_request_keeps_to_the_size_limit(rig):
    for start in range(0, 30, 3):
        rig.rule.offer(start, start + 1, start + 2)
    await sleep(2)
    assert max(map(len, sent(rig))) == 9
    assert rig.sink.values == list(range(30))


@pytest.mark.parametrize(
    ("error", "reason", "is_refusal"),
    [
        (LinkError("gone"), "gone", False),
        (ConnectionRefusedError(111, "Connect call failed"), "refused", False),
        (NotReadyError("no such table"), "no such table", True),
        (KeyError("a bug"), "KeyError: 'a bug'", False),
    ],
)
@with_engine()
async def test_values_wait_during_a_failure(rig, error, reason, is_refusal):
    rig.sink.error = error
    for value in range(300):
        rig.rule.offer(value)
        await sleep(1)
        report = rig.uplink.report()
        assert report.state is LinkState.DOWN
        assert reason in report.reason
        assert bool(report.refusal) is is_refusal
    pauses = [later[0] - earlier[0] for earlier, later in pairwise(rig.sink.requests)]
    assert pauses[0] < 1.1
    assert 29 < pauses[-1] < 61
    assert (rig.rule.acknowledged, rig.rule.outbox.window, stored_counts(rig.store)) == ([], 0, {})
    rig.sink.error = None
    rig.catch_ups.clear()
    await sleep(62)
    assert rig.sink.values == list(range(300))
    assert rig.rule.is_delivered
    assert rig.catch_ups
    report = rig.uplink.report()
    assert (report.is_up, report.reason, report.refusal, report.connects) == (True, "", "", 2)


@reaches("gateway.uplink.batching.uplink.RETRY_AFTER_S_MAX")
@pytest.mark.parametrize(("requested_s", "pause_s"), [(90, 90), (10**9, 3600)])
@with_engine()
async def test_a_requested_pause_is_kept(rig, requested_s, pause_s):
    rig.sink.error = BusyError("429", retry_after_s=requested_s)
    rig.rule.offer(1)
    await sleep(1)
    rig.sink.error = None
    await sleep(pause_s - 2)
    assert rig.sink.values == []
    await sleep(2)
    assert rig.sink.values == [1]


@with_engine()
async def test_an_idle_uplink_notices_an_outage(rig):
    rig.sink.error = LinkError("gone")
    await sleep(15.1)
    assert rig.uplink.report().reason == "gone"


@with_engine(timeout="10s")
async def test_requests_shrink_until_a_slow_link_carries_them_and_grow_again(rig):
    bytes_per_s = 2_000

    async def slowly(rows, values):
        await sleep(len(values) * VALUE_BYTES / bytes_per_s)
        rig.sink.values += values
        return ()

    rig.sink.respond = slowly
    rig.rule.offer_each(range(3_000))
    await sleep(10.1)
    assert rig.uplink.report().reason == "no response within 10s"
    await sleep(60)
    report = rig.uplink.report()
    assert (report.carries, report.is_carries_exact) == (pytest.approx(bytes_per_s, rel=0.05), True)
    bytes_per_s = 10**7
    await sleep(10)
    assert rig.sink.values == list(range(3_000))
    assert max(map(len, sent(rig)[-3:])) > 500


@with_engine()
async def test_a_size_limit_of_the_receiver_is_learned(rig):
    async def limited(rows, values):
        if len(values) > 400:
            raise BatchTooLargeError("413")
        rig.sink.values += values
        return ()

    rig.sink.respond = limited
    for start in (0, 1_000):
        rig.sink.requests.clear()
        rig.rule.offer_each(range(start, start + 1_000))
        await sleep(2)
    assert max(map(len, sent(rig))) <= 400
    assert (rig.sink.values, stored_counts(rig.store)) == (list(range(2_000)), {})


@pytest.mark.parametrize("is_certain", [True, False])
@with_engine()
async def test_refused_values_are_isolated_and_resent(rig, is_certain):
    rig.sink.bad, rig.sink.is_certain = {0, 517}, is_certain
    for start in range(0, 1_000, 10):
        rig.rule.offer(*range(start, start + 10))
    await sleep(1)
    assert rig.sink.values == [value for value in range(1_000) if value not in rig.sink.bad]
    assert len(sent(rig)) < 50
    assert (stored_counts(rig.store), rig.store.topics[b"table"].reason) == ({"table": 2}, "bad value")
    assert rig.rule.is_delivered
    await sleep(30)
    report = rig.uplink.report()
    assert (report.is_up, report.acknowledged, report.quarantined) == (True, 998, 2)
    rig.sink.bad = set()
    await sleep(10)
    assert (sorted(rig.sink.values), stored_counts(rig.store)) == (list(range(1_000)), {})


@with_engine()
async def test_a_record_is_acknowledged_only_when_its_refused_value_is_on_disk(rig):
    rig.sink.bad = {2}
    rig.rule.offer(1, 2)
    await until(lambda: rig.uplink.report().quarantined)
    assert (rig.sink.values, rig.rule.acknowledged) == ([1], [])
    await sleep(1)
    assert rig.rule.is_delivered


@with_engine()
async def test_a_receiver_that_refuses_everything_sets_nothing_aside(rig):
    rig.sink.bad, rig.sink.is_certain = set(range(2_000)), False
    rig.rule.offer_each(range(2_000))
    await sleep(0.4)
    assert len(sent(rig)) < 40
    await sleep(100)
    assert rig.uplink.report().refusal == "the receiver rejects every row: bad value"
    assert (rig.rule.acknowledged, stored_counts(rig.store)) == ([], {})
    rig.sink.bad = set()
    await sleep(61)
    assert rig.sink.values == list(range(2_000))
    assert rig.rule.is_delivered


@pytest.mark.parametrize("rejections", range(1, 22))
@with_engine()
async def test_a_receiver_that_is_repaired_during_the_search_gets_every_value_at_once(rig, rejections):
    async def rejecting_at_first(rows, values):
        if len(sent(rig)) <= rejections:
            raise BatchRejectedError("not set up", is_certain=False)
        rig.sink.values += values
        return ()

    rig.sink.respond = rejecting_at_first
    rig.rule.offer_each(range(200))
    await sleep(3)
    assert (sorted(rig.sink.values), rig.uplink.report().quarantined) == (list(range(200)), 0)
    assert rig.rule.is_delivered


@with_engine()
async def test_a_batch_of_one_bad_value_is_no_outage(rig):
    rig.sink.bad, rig.sink.is_certain = {0, 3}, False
    for value in range(5):
        rig.rule.offer(value)
        await sleep(1.5)
    assert (rig.sink.values, stored_counts(rig.store)) == ([1, 2, 4], {"table": 2})
    assert rig.uplink.report().connects == 1


@with_engine()
async def test_a_receiver_that_responds_slowly_gets_large_batches_again_after_a_hang(rig):
    latency_s = 100

    async def slowly(rows, values):
        await sleep(latency_s)
        rig.sink.values += values
        return ()

    rig.sink.respond = slowly
    rig.rule.offer_each(range(5_000))
    await sleep(400)
    latency_s = 4
    await sleep(130)
    assert rig.sink.values == list(range(5_000))
    rig.rule.offer(1)
    await sleep(5)
    assert not rig.uplink.report().is_carries_exact  # latency alone must not make the link count as slow


@with_engine(backoff={"max": "1s"})
async def test_good_values_are_found_behind_a_long_run_of_doubtful_ones(rig):
    rig.sink.bad, rig.sink.is_certain = set(range(100)), False
    rig.rule.offer_each(range(100))
    await sleep(5)
    assert rig.uplink.report().refusal
    rig.rule.offer_each(range(100, 200))
    await sleep(20)
    assert (sorted(rig.sink.values), stored_counts(rig.store)) == (list(range(100, 200)), {"table": 100})
    assert rig.rule.is_delivered


@with_engine()
async def test_an_outage_during_the_search_repeats_nothing(rig):
    rig.sink.bad = {50}
    rig.rule.offer_each(range(100))
    await until(lambda: rig.sink.values)
    rig.sink.error = LinkError("gone")
    await sleep(3)
    rig.sink.error = None
    await sleep(10)
    assert rig.sink.values == [value for value in range(100) if value != 50]
    assert rig.rule.is_delivered


@with_engine()
async def test_a_receiver_can_name_the_refused_rows_and_parts(rig):
    async def partly(rows, values):
        return [
            RowRejection(0, "old"),
            RowRejection(1, "type", row_of([3])),
            RowRejection(1, "type", row_of([4])),
        ]

    rig.sink.respond = partly
    for values in ((1, 2), (3, 4, 5), (6,)):
        rig.rule.offer(*values)
    await sleep(1)
    report = rig.uplink.report()
    assert (len(sent(rig)), report.acknowledged, report.quarantined) == (1, 2, 4)
    assert rig.rule.is_delivered
    rig.sink.respond = None
    await sleep(10)
    assert sorted(rig.sink.values) == [1, 2, 3, 4]


@with_engine()
async def test_rows_that_cannot_be_sent_or_restored_block_nothing(rig):
    encode = rig.sink.encode
    unfit = Row(b"other", ("text",), 1, refusal="not a number")
    rig.sink.encode = lambda record: [unfit] if record.batch.values == ("text",) else encode(record)
    rig.rule.offer_each([1, "text", None, 2])  # None makes `encode` raise
    await sleep(10)
    assert (rig.sink.values, stored_counts(rig.store)) == ([1, 2], {"other": 1})
    assert rig.store.topics[b"other"].reason.startswith("this uplink cannot send it")
    assert rig.uplink.report().quarantined == 2
    assert rig.rule.is_delivered


@with_engine()
async def test_a_missing_table_of_rows_that_were_set_aside_affects_only_them(rig):
    rig.sink.bad = {1}
    rig.rule.offer(1)
    await sleep(1)

    async def dropped(rows, values):
        if values == [1]:
            raise NotReadyError("no such table")
        rig.sink.values += values
        return ()

    rig.sink.respond = dropped
    for value in range(2, 20):
        rig.rule.offer(value)
        await sleep(1)
    assert (rig.sink.values, rig.uplink.report().connects) == (list(range(2, 20)), 1)
    assert rig.store.topics[b"table"].reason == "no such table"


@pytest.mark.parametrize("cause", ["alarm", "full", "due"])
@with_engine(batch={"values": 200})
async def test_encoding_in_groups_delays_no_batch(rig, cause):
    for value in range(151):
        rig.rule.offer(value)
        await sleep(0.001)
    assert (sent(rig), rig.uplink.report().in_flight, rig.uplink.is_idle) == ([[0]], 100, False)
    if cause == "alarm":
        rig.alarms.offer(-1)
    elif cause == "full":
        rig.rule.offer_each(range(50))
    await sleep(0.4 if cause == "due" else 0.01)
    assert len(sent(rig)[-1]) == {"alarm": 151, "full": 200, "due": 150}[cause]


@with_engine(shares=(80.0, 20.0), batch={"values": 100})
async def test_alarms_go_first_and_rules_share_by_bytes(rig):
    rig.rules[0].offer_each(range(1_000))
    for start in range(1_000, 2_000, 2):
        rig.rules[1].offer(start, start + 1)
    rig.alarms.offer(-1)
    await sleep(1)
    assert rig.sink.values[0] == -1
    assert sum(value >= 1_000 for value in rig.sink.values[:500]) == pytest.approx(100, abs=3)


def test_stopping_during_a_request_acknowledges_nothing(tmp_path):
    async def main():
        async with engine(tmp_path) as rig:
            rig.sink.respond = lambda *_: asyncio.Event().wait()
            rig.rule.offer(1)
            await sleep(1)
        assert (len(sent(rig)), rig.rule.acknowledged) == (1, [])

    run(main())


@pytest.mark.parametrize("count", [3, 2_000])
@with_engine(batch={"values": 500})
async def test_a_corrected_rule_applies_to_the_waiting_batch_at_once(rig, count):
    rig.sink.bad, rig.sink.is_certain = set(range(count)), False
    rig.rule.offer_each(range(count))
    await sleep(300)
    assert rig.uplink.report().refusal
    rig.reload(b"1")
    rig.reload(b"10000")
    await sleep(1)
    assert rig.sink.values == list(range(10_000, 10_000 + count))
    assert (rig.rule.is_delivered, stored_counts(rig.store)) == (True, {})
    assert rig.uplink.report().state is LinkState.UP


@pytest.mark.parametrize(("payloads", "values"), [((b"0",), [1, 2]), ((b"10", b"20"), [1, 11, 12, 21, 22])])
@with_engine()
async def test_a_reload_repeats_a_partly_stored_record_only_if_its_encoding_changes(rig, payloads, values):
    async def store_only_the_first(rows, values):
        if values != [1]:
            raise BatchTooLargeError("too large") if len(values) > 1 else NotReadyError("no table")
        rig.sink.values += values
        return ()

    rig.sink.respond = store_only_the_first
    rig.rule.offer(1, 2)
    await sleep(100)
    assert (rig.sink.values, rig.rule.acknowledged) == ([1], [])
    rig.sink.respond = None
    rig.reload(*payloads)
    await sleep(1)
    assert (rig.sink.values, rig.rule.is_delivered) == (values, True)


@with_engine()
async def test_the_uplink_recovers_if_a_reload_leaves_the_batch_without_rows(rig):
    rig.sink.error = NotReadyError("no topic")
    rig.rule.offer(1)
    await sleep(100)
    rig.reload()
    await sleep(1)
    assert (rig.rule.is_delivered, rig.uplink.report().state) == (True, LinkState.UP)


@with_engine()
async def test_a_reload_does_not_shorten_the_pause_that_the_receiver_requested(rig):
    rig.sink.error = BusyError("busy", retry_after_s=100)
    rig.rule.offer(1)
    await sleep(10)
    rig.sink.error = None
    rig.reload(b"10")
    await sleep(80)
    assert rig.sink.values == []
    await sleep(20)
    assert rig.sink.values == [11]


@pytest.mark.parametrize("uses_messages", [True, False])
@with_engine()
async def test_a_record_is_dropped_if_the_sink_needs_a_topic_that_the_rule_lacks(rig, caplog, uses_messages):
    streams = [(rig.rule, SimpleNamespace(model=SimpleNamespace(topic="")))]
    lanes = [[], [rig.rule.outbox]]
    rig.uplink.connect(SimpleNamespace(lanes=lanes, streams=streams, routes=lambda *_: (), successors={}))
    if not uses_messages:
        rig.sink.encode = lambda _record: ()
    rig.rule.offer(1)
    await sleep(10)
    assert rig.uplink.report().quarantined == uses_messages
    assert ("complete_rule" in caplog.text) == uses_messages


@with_engine()
async def test_send_may_return_none(rig):
    rig.sink.respond = lambda _rows, _values: sleep(0)
    rig.rule.offer(1)
    await sleep(10)
    assert (sent(rig), rig.rule.is_delivered) == ([[1]], True)
