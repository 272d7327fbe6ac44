"""The client with its default timeouts, against servers that lose nodes, limit requests or are cut off."""

from __future__ import annotations

import asyncio
import struct
from functools import partial
from types import SimpleNamespace

import pytest

pytest.importorskip("asyncua", reason="the client runs on it")

from drivers.opcua import structures
from drivers.opcua.client import items
from drivers.opcua.client.finding import tag_finder
from drivers.opcua.client.receiving.subscriptions import Subscription
from drivers.opcua.client.writes.calling import MethodCaller
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue, Variant
from gateway.core.batch import ONLY_CHANGES, BatchCause
from gateway.core.command import Outcome
from gateway.core.errors import RemoteProtocolError
from tests.aio.memory import LoopClock, until
from tests.drivers.opcua import scripted_server
from tests.drivers.opcua.lasting_server import LastingServer
from tests.drivers.opcua.lasting_server import Subscription as ServerSubscription
from tests.drivers.opcua.reading_client import SITE, ReadingClient
from tests.drivers.opcua.scripted_server import NAMES, number, tags
from tests.support import virtual_time

pytestmark = pytest.mark.slow

LOST = (None, "bad/comm-lost")
NORMAL = ", scan: normal"


@pytest.fixture
def play(tmp_path, monkeypatch):
    """Run a script against a client with default timeouts, and the scan classes `slow` and `hourly`."""
    site = SITE.replace("fast: 50ms", "fast: 500ms, slow: 3s, hourly: 1h")
    monkeypatch.setattr("tests.drivers.opcua.reading_client.SITE", site)
    monkeypatch.setattr(scripted_server, "ReadingClient", partial(ReadingClient, waits=""))

    def run(tag_keys, script, **changes):
        scripted_server.play(monkeypatch, tmp_path, tag_keys, script, LastingServer(), **changes)

    return run


async def shows(client: ReadingClient, tag: str, value: object, within_s: float = 10) -> None:
    expected = value if isinstance(value, tuple) else (value, "good")
    async with asyncio.timeout(within_s):
        await until(lambda: client.value(tag) == expected)


def good_values(client: ReadingClient, tag: str) -> list[float]:
    return [value for value, quality in client.shown.for_tag(tag) if quality == "good"]


async def count_up(server: LastingServer, values: range) -> None:
    for value in values:
        server.set("a", value)
        await asyncio.sleep(0.5)


# Nodes


def test_a_late_namespace_is_read_without_a_reconnect(play):
    async def script(client, server):
        await shows(client, "a", (None, "bad/no-such-address"))
        await asyncio.sleep(400)
        server.names = NAMES
        await shows(client, "a", 1.0, within_s=32)
        server.mute = set(server.subscriptions)
        assert server.opened == 1
        await shows(client, "a", LOST, within_s=10.1)  # the late subscription is supervised too

    play(tags("a"), script, names=NAMES[:1])


@pytest.mark.parametrize(
    ("status", "quality"),
    [
        (StatusCode.BadNodeIdUnknown, "bad/no-such-address"),
        (StatusCode.BadObjectDeleted, "bad/no-such-address"),
        (StatusCode.BadUserAccessDenied, "bad/config-fault"),
        (StatusCode.BadNotReadable, "bad/config-fault"),
    ],
)
def test_a_node_that_returns_is_monitored_again(play, status, quality):
    async def script(client, server):
        await shows(client, "a", 1.0)
        for value, away_s in ((2.0, 1), (3.0, 70)):
            server.delete("a", status)
            await shows(client, "a", (None, quality))
            assert status.name in next(iter(client.driver.report(0).devices)).reason
            await asyncio.sleep(away_s)
            server.refused.clear()
            server.set("a", value)
            await shows(client, "a", value, within_s=32)
        requests = server.count("CreateMonitoredItems")
        await asyncio.sleep(40)
        assert server.count("CreateMonitoredItems") == requests
        assert [len(subscription.items) for subscription in server.subscriptions.values()] == [2]
        assert client.shown.for_tag("b") == [(1.0, "good")]

    play(tags("a", "b"), script)


def test_unreadable_node_has_config_fault_quality(play):
    async def script(client, _server):
        await shows(client, "a", (None, "bad/config-fault"))
        await shows(client, "b", (None, "bad/config-fault"))
        assert (await client.write("b", 5)).outcome is Outcome.SENT, "it may be write-only"

    rejected = {"a": StatusCode.BadUserAccessDenied, "b": StatusCode.BadNotReadable}
    play(tags("a", "b", b=", write: {}"), script, refused=rejected)


def test_polling_ends_when_the_server_has_room_again(play):
    async def script(client, server):
        await shows(client, "a", 1.0)
        assert client.parts.findings.polled
        server.refused.clear()
        await asyncio.sleep(305)
        server.requests.clear()
        server.set("a", 2)
        await shows(client, "a", 2.0)
        await asyncio.sleep(5)
        assert server.count("Read") <= 3, "only the server's clock and condition"
        assert not client.parts.findings.polled

    play(tags("a"), script, refused={"a": StatusCode.BadOutOfMemory})


def test_tags_that_match_are_searched_again_until_the_program_is_loaded(monkeypatch):
    results, discovered = [[], [], [("a", {"at": "i=1"})]], []

    async def find(_session, _model):
        return results.pop(0)

    monkeypatch.setattr(tag_finder, "_discover", find)

    async def main():
        finder = tag_finder.TagFinder("press", [("d", SimpleNamespace(match=["/**"]))])
        finder.take_tags = lambda device, _tags: discovered.append(device)
        task = asyncio.create_task(finder.run(None))
        await asyncio.sleep(1000)
        assert (discovered, finder.warning, task.done()) == (["d"], "", False)
        task.cancel()

    virtual_time.run(main())


# Publish


@pytest.mark.parametrize("limit", [1, 2])
def test_fewer_publish_requests_are_queued_after_rejection(play, limit):
    async def script(client, server):
        await shows(client, "c", 1.0)
        await count_up(server, range(2, 22))
        await asyncio.sleep(1)
        assert client.shown.for_tag("a") == [(value, "good") for value in range(1, 22)]
        assert server.opened == 1
        assert server.count("Publish") < 40
        assert not any(subscription.sent for subscription in server.subscriptions.values()), (
            "all are acknowledged"
        )

    play(tags("a", "b", "c", b=NORMAL, c=", scan: slow"), script, publish_limit=limit)


def test_a_publish_request_that_times_out_at_the_server_is_sent_again(play):
    async def script(client, server):
        await shows(client, "a", 1.0)
        assert server.opened == 1

    play(tags("a"), script, publish_faults=[StatusCode.BadTimeout, StatusCode.BadServerTooBusy] * 2)


def test_a_link_is_not_up_before_its_subscription_delivers(play):
    async def script(client, server):
        for _ in range(350):
            await asyncio.sleep(0.1)
            assert not client.driver.report(0).is_up
        server.mute = set()
        await shows(client, "a", 1.0, within_s=15)
        assert client.driver.report(0).is_up

    play(tags("a"), script, mute=set(range(100)))


@pytest.mark.parametrize("scan", ["normal", "hourly"])
def test_unresponsive_server_is_detected_within_ten_seconds_at_any_scan(play, scan):
    async def script(client, server):
        await until(lambda: client.driver.report(0).is_up)
        await asyncio.sleep(3)
        server.is_silent = True
        await shows(client, "a", LOST, within_s=10.1)

    play(tags("a", a=f", scan: {scan}"), script)


def test_revised_parameters_are_in_the_status_and_logged_once(play, caplog):
    async def script(client, server):
        await shows(client, "a", 1.0)
        assert client.driver.report(0).warning == (
            "the server grants only a queue of 1 instead of 10000 for d/a, "
            "sampling every 100 ms instead of 0 ms for d/a, "
            "publishing every 1000 ms instead of 500 ms for d/a: changes may be missed or late"
        )
        for expected in (True, False):
            client.driver._connection.drop("restart")
            await shows(client, "a", LOST)
            await shows(client, "a", 1.0)
            assert bool(client.driver.report(0).warning) is expected
            server.queue_max, server.sampling_min_ms, server.publishing_min_ms = 10_000, 0, 0
        assert caplog.messages.count("server grants less than requested") == 1

    play(tags("a", a=", sampling: 0s"), script, queue_max=1, sampling_min_ms=100, publishing_min_ms=1000)


# Outages


@pytest.mark.parametrize("keeps_sessions", [True, False], ids=["same session", "transfer"])
@pytest.mark.parametrize("outage", ["cut", "silent"])
def test_subscriptions_continue_after_a_short_outage(play, keeps_sessions, outage):
    async def script(client, server):
        await shows(client, "a", 1.0)
        await shows(client, "missing", (None, "bad/no-such-address"))
        await count_up(server, range(2, 6))
        if outage == "cut":
            server.cut()
        server.is_there, server.is_silent = False, outage == "silent"
        await count_up(server, range(6, 30))
        assert client.value("still") == LOST
        server.is_there, server.is_silent = True, False
        start = len(client.shown.batches)
        await shows(client, "a", 29.0)
        live = [batch for batch in client.shown.batches[start:] if batch.cause is not BatchCause.HISTORY]
        assert [row[1] for batch in live for row in batch.rows() if row[0].tag == "a"] == [29.0]
        await count_up(server, range(30, 33))
        await asyncio.sleep(1)
        assert good_values(client, "a") == list(range(1, 33))
        assert client.shown.for_tag("still") == [(1.0, "good"), LOST, (1.0, "good")]
        assert client.value("missing") == (None, "bad/no-such-address")
        assert server.count("CreateSubscription") == 1
        assert bool(server.count("Republish")) is (outage == "silent")
        assert client.driver.report(0).warning == ""

    rejected = {"missing": StatusCode.BadNodeIdUnknown}
    play(tags("a", "still", "missing"), script, keeps_sessions=keeps_sessions, refused=rejected)


def test_a_backlog_in_several_messages_is_not_taken_for_the_current_value(play, monkeypatch):
    whole_message = ServerSubscription.message

    def message_with_one_value(subscription):
        subscription.queue, rest = subscription.queue[:1], subscription.queue[1:]
        message = whole_message(subscription)
        subscription.queue = rest
        return message

    monkeypatch.setattr(ServerSubscription, "message", message_with_one_value)

    async def script(client, server):
        await shows(client, "a", 1.0)
        server.cut()
        await shows(client, "a", LOST)
        first = len(client.shown.batches)
        await count_up(server, range(2, 6))
        server.is_there = True
        await shows(client, "a", 5.0)
        values = [(batch.values, batch.cause is BatchCause.HISTORY) for batch in client.shown.batches[first:]]
        assert values == [((2.0,), True), ((3.0,), True), ((4.0,), True), ((5.0,), False)]

    play(tags("a"), script)


def test_a_change_in_a_message_that_cannot_be_republished_is_read_and_reported(play):
    async def script(client, server):
        await shows(client, "a", 1.0)
        server.is_silent = True
        server.set("a", 2)
        await shows(client, "a", LOST, within_s=11)
        server.is_silent = False
        await shows(client, "a", 2.0)
        assert good_values(client, "a") == [1.0, 2.0]
        assert "values were lost" in client.driver.report(0).warning

    play(tags("a"), script, can_republish=False)


@pytest.mark.parametrize("change", ["expired", "no transfer", "restart", "namespaces"])
def test_subscriptions_that_cannot_continue_are_created_again(play, change):
    async def script(client, server):
        await shows(client, "a", 1.0)
        server.cut()
        await shows(client, "a", LOST)
        server.keeps_sessions = change in {"expired", "namespaces"}
        server.can_transfer = change != "no transfer"
        if change == "expired":
            server.subscriptions.clear()
        elif change == "restart":  # the same id now belongs to another client
            server.started_ns += 1
        elif change == "namespaces":
            server.names = [NAMES[0], "urn:new", NAMES[1]]
        server.set("a", 2)
        server.is_there = True
        await shows(client, "a", 2.0)
        assert server.count("CreateSubscription") == 2
        assert len(server.subscriptions) == (2 if change == "restart" else 1)
        assert server.count("TransferSubscriptions") == (change == "no transfer")

    play(tags("a"), script)


def test_a_subscription_that_stays_silent_is_replaced(play):
    async def script(client, server):
        await shows(client, "a", 1.0)
        server.mute = set(server.subscriptions)
        server.set("a", 2)
        await shows(client, "a", 2.0, within_s=25)
        assert good_values(client, "a") == [1.0, 2.0]

    play(tags("a"), script)


def test_sequence_numbers_wrap_around_to_one():
    subscription = Subscription(1, interval_ms=100, keep_alive_count=1)
    subscription.advance(0xFFFF_FFFD, has_data=True)
    assert subscription.skipped_before(2) == [0xFFFF_FFFE, 0xFFFF_FFFF, 1]
    assert subscription.skipped_before(0xFFFF_FFFC) == []
    subscription.advance(0xFFFF_FFFF, has_data=True)
    assert subscription.skipped_before(1) == []
    assert len(subscription.skipped_before(1 << 30)) == 1000


def test_the_status_warns_about_a_standby_and_an_expiring_certificate(play, monkeypatch):
    errors = ["BadSecurityChecksFailed", ""]

    async def try_address(url, _model, trust):
        if url != "opc.tcp://spare:4840":
            return ""
        trust.server_ends_ns = {url: LoopClock().wall_ns() + 86_400 * 10**9}
        return errors.pop(0)

    monkeypatch.setattr("drivers.opcua.client.driver.try_address", try_address)
    monkeypatch.setattr(scripted_server, "ReadingClient", partial(ReadingClient, waits="standby: [spare]"))

    async def script(client, _server):
        await shows(client, "a", 1.0)
        assert client.driver.report(0).warning.startswith(
            "opc.tcp://spare:4840 is not available for failover: BadSecurityChecksFailed; "
            "the certificate of opc.tcp://spare:4840 expires on 2023-11-"
        )
        await asyncio.sleep(61)
        assert client.driver.report(0).warning.startswith("the certificate of")

    play(tags("a"), script)


# Writes and values


def test_only_a_status_that_rules_out_a_change_is_rejected(play):
    outcomes = {
        Outcome.SENT: "Good GoodClamped",
        Outcome.REJECTED: "BadOutOfRange BadNotWritable BadUserAccessDenied BadSessionIdInvalid",
        Outcome.UNKNOWN: "BadTimeout BadRequestTimeout BadCommunicationError BadNoCommunication "
        "BadShutdown Bad "
        "BadInternalError BadDeviceFailure BadResponseTooLarge Uncertain GoodCompletesAsynchronously",
    }

    async def script(client, server):
        await shows(client, "a", 1.0)
        for outcome, names in outcomes.items():
            for name in names.split():
                for key in ("write_status", "write_fault") if "Bad" in name else ("write_status",):
                    vars(server).update({"write_status": 0, "write_fault": 0, key: StatusCode[name]})
                    result = await client.write("a", 5)
                    assert result.outcome is outcome, (name, key)
                    assert name == "Good" or name in result.reason
        server.write_status = 0x80FF_0000  # a vendor's own code
        assert (await client.write("a", 5)).outcome is Outcome.UNKNOWN

    play(tags("a", a=", write: {}"), script)


def test_a_method_call_has_the_same_outcomes(play, monkeypatch):
    async def find(_caller, _item, route):
        return items.Method(route.node, route.node, ())

    monkeypatch.setattr(MethodCaller, "find", find)  # the scripted server cannot be browsed

    async def script(client, server):
        await until(lambda: client.driver.report(0).is_up)
        for status, outcome in (
            (StatusCode.Good, Outcome.SENT),
            (StatusCode.BadNotExecutable, Outcome.REJECTED),
            (StatusCode.BadTimeout, Outcome.UNKNOWN),
            (StatusCode.BadUnexpectedError, Outcome.UNKNOWN),
            (StatusCode.Uncertain, Outcome.UNKNOWN),
        ):
            server.write_status = status
            assert (await client.write("start", True)).outcome is outcome

    play(tags("start", start=", type: bool, call: [], write: {}"), script)


def test_an_exception_in_one_conversion_affects_only_its_tag(play, monkeypatch):
    convert = items.to_tag_value

    def fail_for_13(kind, data, types):
        if data.value.value == 13:
            raise OverflowError("too large")
        return convert(kind, data, types)

    monkeypatch.setattr(items, "to_tag_value", fail_for_13)

    async def script(client, server):
        await shows(client, "a", (None, "bad/invalid"))
        assert client.value("b") == (1.0, "good")
        assert "OverflowError: too large" in next(iter(client.driver.report(0).devices)).reason
        server.set("a", 14)
        await shows(client, "a", 14.0)
        assert server.opened == 1

    play(tags("a", "b"), script, values={"a": number(13.0)})


@pytest.mark.parametrize("time_ns", [-11_644_473_599 * 10**9, 910_692_730_085 * 10**9], ids=["1601", "never"])
def test_a_timestamp_that_cannot_be_stored_is_dropped(play, time_ns):
    async def script(client, _server):
        await shows(client, "a", 5.0)
        assert client.shown.batches[-1].source_time_ns is None

    play(tags("a"), script, values={"a": DataValue(Variant(BuiltInType.DOUBLE, 5.0), 0, time_ns)})


def test_notifications_without_a_length_are_decoded():
    """Siemens panels write -1 as the length of each extension object."""
    parts = [
        structures.DataChangeNotification([structures.MonitoredItemNotification(7, number(1.5))]),
        structures.EventNotificationList([structures.EventFieldList(8, [Variant(BuiltInType.INT32, 3)])]),
    ]
    message = structures.NotificationMessage(sequence_number=4, notification_data=parts)
    correct = data = structures.encode(structures.PublishResponse(notification_message=message, results=[0]))
    for part in parts:
        body = structures.encode(part)[4:]
        data = data.replace(struct.pack("<i", len(body)) + body, struct.pack("<i", -1) + body)
    assert data.count(b"\1\xff\xff\xff\xff") >= 2
    assert structures.decode(data) == structures.decode(correct)
    for size in range(len(data)):
        with pytest.raises(RemoteProtocolError):
            structures.decode(data[:size])


async def write_unsampled(client, server, value):
    """Write a value that the server has not sampled yet, and request reads as the gateway does."""
    await shows(client, "a", 1.0)
    await client.write("a", value)
    server.values["a"] = number(value)
    for _ in range(3):
        client.driver.read_tags(next(iter(client.driver.report(0).devices)).name, ["a"])
        await asyncio.sleep(0.1)
    assert client.value("a") == (value, "good")


@pytest.mark.parametrize("has_deadbands", [True, False])
def test_written_value_is_published_once_and_before_its_sample(play, has_deadbands):
    async def script(client, server):
        await write_unsampled(client, server, 1.5)
        server.set("a", 1.5)
        await asyncio.sleep(10)
        assert good_values(client, "a") == [1.0, 1.5]

    play(tags("a", a=", scan: slow, deadband: 2, write: {}"), script, has_deadbands=has_deadbands)


def test_written_value_that_is_reset_between_samples_does_not_stay(play):
    async def script(client, server):
        await write_unsampled(client, server, 5.0)
        server.values["a"] = number(1.0)
        await shows(client, "a", 1.0, within_s=4)

    play(tags("a", a=", scan: slow, write: {}"), script)


@pytest.mark.parametrize("has_history", [False, True])
@pytest.mark.parametrize("prepared", [0, 2])
def test_the_first_message_after_an_outage_was_prepared_during_it(play, monkeypatch, prepared, has_history):
    message = ServerSubscription.message

    def earlier_message(subscription):
        monkeypatch.setattr(ServerSubscription, "message", message)
        subscription.queue, later = subscription.queue[:prepared], subscription.queue[prepared:]
        subscription.queue += subscription.queue[-1:]  # as node-opcua does
        result = message(subscription)
        subscription.queue = later
        return result

    async def script(client, server):
        await shows(client, "a", 1.0)
        server.set("a", 2)
        await shows(client, "a", 2.0)
        server.cut()
        await shows(client, "a", LOST)
        await count_up(server, range(3, 8))
        (subscription,) = server.subscriptions.values()
        server.history = [value for _, value in subscription.queue] if has_history else []
        monkeypatch.setattr(ServerSubscription, "message", earlier_message)
        server.is_there = True
        await asyncio.sleep(60)
        assert sorted(good_values(client, "a")) == [1, 2, 3, 4, 5, 6, 7]
        live = [batch for batch in client.shown.batches if batch.cause is not BatchCause.HISTORY]
        assert [*live[-1].values] == [7]

    play(tags("a"), script)


@pytest.mark.parametrize("has_outage", [False, True])
def test_a_value_that_a_record_read_between_samples_does_not_stay(play, has_outage):
    async def script(client, server):
        await shows(client, "a", 1.0)
        server.values["a"] = number(5.0)
        client.driver.read_named("d", ["a"])
        await shows(client, "a", 5.0, within_s=0.1)
        if has_outage:
            server.cut()
            await shows(client, "a", LOST)
            server.is_there = True
            await shows(client, "a", 5.0)
        server.values["a"] = number(1.0)
        await shows(client, "a", 1.0, within_s=4)
        assert (server.count("CreateSubscription"), good_values(client, "b")[1:]) == (1, [1.0] * has_outage)

    play(tags("a", "b", a=", scan: slow", b=", scan: slow"), script)


def test_a_value_that_was_read_after_an_outage_and_never_sampled_does_not_stay(play):
    async def script(client, server):
        await shows(client, "a", 1.0)
        server.cut()
        await shows(client, "a", LOST)
        server.values["a"], server.is_there = number(5.0), True
        await shows(client, "a", 5.0)
        server.values["a"] = number(1.0)
        await shows(client, "a", 1.0)

    play(tags("a"), script)


def test_polling_ends_when_the_subscription_has_caught_up(play):
    async def script(client, server):
        await shows(client, "a", 1.0)
        server.values["a"] = number(2.0)
        client.driver.read_now("d")
        await shows(client, "a", 2.0)
        reads = server.count("Read")
        for value in range(2, 20):
            server.set("a", value)
            await asyncio.sleep(0.3)
        await shows(client, "a", 19.0)
        assert good_values(client, "a") == [*range(1, 20)]
        assert server.count("Read") <= reads + 1  # the server's clock

    play(tags("a", a=", scan: slow"), script)


def test_a_named_read_gets_a_response_for_a_tag_that_is_polled(play):
    async def script(client, _server):
        await shows(client, "a", 1.0)
        client.driver.read_named("d", ["a"])
        await asyncio.sleep(0.1)
        assert good_values(client, "a") == [1.0, 1.0]
        assert client.shown.batches[-1].deadbands == {0: ONLY_CHANGES}, "the hub does not publish it again"

    play(tags("a"), script, refused={"a": StatusCode.BadTooManyMonitoredItems})
