"""What servers in the field do, by script and in virtual time: they forget, refuse, and know nothing yet."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import partial
from random import Random

import pytest

from drivers.opcua.client.explain import read_steps
from drivers.opcua.wire.binary import write_data_value
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue, ExtensionObject, NodeId, Variant
from gateway.core.batch import Cause
from gateway.core.command import Outcome
from gateway.core.errors import LinkError
from tests.aio.memory import until
from tests.drivers.opcua.reading_client import ReadingClient
from tests.seeds import seeds
from tests.virtual_time import now_ns, run

pytest.importorskip("asyncua", reason="the client runs on it")

from asyncua import ua

from tests.drivers.opcua import scripted_server
from tests.drivers.opcua.scripted_server import NAMES, Server, number, tags

EVENTS = 'e: {at: "nsu=urn:acme;s=e", events: [Severity]}'


@pytest.fixture
def play(tmp_path, monkeypatch):
    """Run a client of `tags` against a scripted server."""
    return partial(scripted_server.play, monkeypatch, tmp_path)


def all_good(client: ReadingClient, count: int) -> bool:
    return len(client.shown.points) == count and all(
        quality == "good" for _, quality in client.shown.points.values()
    )


def test_too_long_requests_are_halved_and_there_is_one_subscription_for_each_interval(play):
    names = [f"t{number}" for number in range(1200)]
    slow = dict.fromkeys(names[:100], ", scan: normal")

    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: all_good(client, 1200))
        assert server.session is not None
        assert sorted(server.session.intervals.values()) == [100.0, 1000.0]
        sizes = [
            len(one.Parameters.ItemsToCreate)
            for one in server.requests
            if type(one).__name__ == "CreateMonitoredItemsRequest"
        ]
        assert sum(size for size in sizes if size <= 300) == 1200
        assert len(sizes) < 12

    play(tags(*names, **slow), script, request_max=300)


def test_a_session_is_not_left_idle_until_the_server_closes_it(play, monkeypatch):
    monkeypatch.setattr(scripted_server.Session, "keep_alive", lambda *_: None)  # reports are far apart
    monkeypatch.setattr(scripted_server.Session, "TIMEOUT_MS", 1000)

    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: all_good(client, 1))
        session = server.session
        await asyncio.sleep(0.2)
        before = len(server.requests)
        await asyncio.sleep(0.8)
        assert [type(one).__name__ for one in server.requests[before:]][:1] == ["ReadRequest"]
        assert server.session is session

    play(tags("a"), script)


def test_no_request_is_longer_than_the_server_says(play):
    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: all_good(client, 10))
        asked = [one.Parameters for one in server.requests]
        assert max(len(one.ItemsToCreate) for one in asked if hasattr(one, "ItemsToCreate")) == 3
        assert max(len(one.NodesToRead) for one in asked if hasattr(one, "NodesToRead")) == 4

    limits = {11705: 4, 11714: 3}  # MaxNodesPerRead, MaxMonitoredItemsPerCall
    play(tags(*"abcdefghij"), script, limits=limits, items_max=5)  # five are polled


def test_the_server_samples_and_leaves_out_small_changes(play):
    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: all_good(client, 2))
        (asked,) = [one.Parameters for one in server.requests if hasattr(one.Parameters, "ItemsToCreate")]
        a, b = [one.RequestedParameters for one in asked.ItemsToCreate]
        assert (a.SamplingInterval, b.SamplingInterval) == (250.0, 50.0), "else that of the scan"
        assert (a.Filter.DeadbandType, a.Filter.DeadbandValue) == (ua.DeadbandType.Absolute, 0.5)
        assert b.Filter is None

    play(tags("a", "b", a=", sampling: 250ms, deadband: 0.5"), script)


def test_what_is_refused_for_number_is_polled(play):
    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: all_good(client, 5))
        server.values["e"] = number(7.0)
        await until(lambda: client.value("e") == (7.0, "good"))
        assert client.value("a") == (1.0, "good")
        octets: list[bytes] = []
        write_data_value(number(7.0), octets.append)
        said = {name: read_steps(client.parts, "d", name, b"".join(octets)).steps[0].how for name in "ae"}
        assert said == {"a": "nsu=urn:acme;s=a", "e": "nsu=urn:acme;s=e, polled: BadTooManyMonitoredItems"}

    play(tags("a", "b", "c", "d", "e"), script, items_max=3)


def test_a_session_is_closed_before_the_next_one_and_no_crowd_of_them_comes(play):
    async def script(client: ReadingClient, server: Server) -> None:
        for _ in range(20):
            await until(lambda: all_good(client, 1))
            client.driver._connection.drop("the server restarts")
            await until(lambda: client.value("a") == (None, "bad/comm-lost"))
        server.is_there = False
        tries = server.tries
        await asyncio.sleep(100)
        assert server.tries - tries < 2500, "the longest wait is 0.1 s here"
        assert (server.opened, server.at_once) == (20, 1)

    play(tags("a"), script)


def test_a_value_is_written_alone(play):
    """Many servers refuse times and a status."""

    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: all_good(client, 1))
        assert (await client.write("a", 5)).outcome is Outcome.SENT
        (sent,) = server.requests[-1].Parameters.NodesToWrite
        value = sent.Value
        assert (value.Value.Value, value.Value.VariantType) == (5.0, ua.VariantType.Double)
        assert (value.StatusCode, value.SourceTimestamp, value.ServerTimestamp) == (None, None, None)

    play(tags("a", a=", write: {}"), script)


def test_a_forgotten_subscription_is_noticed_though_the_server_answers(play):
    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: all_good(client, 2))
        server.mute = {1}
        server.values["a"] = number(2.0)
        async with asyncio.timeout(2.5):  # keep_alive and timeout are 1.2 s
            await until(lambda: client.value("a") == (None, "bad/comm-lost"))
        server.mute = set()
        await until(lambda: client.value("a") == (2.0, "good"))
        assert server.opened == 2

    play(tags("a", "b", b=", scan: normal"), script)


def test_an_unknown_node_is_said_once_and_tried_again(play, caplog):
    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: client.value("a") == (1.0, "good"))
        await until(lambda: client.value("b") == (None, "bad/no-such-address"))
        await asyncio.sleep(60)
        said = [record for record in caplog.records if record.message == "tags cannot be read"]
        assert [record.tags for record in said] == ["b: nsu=urn:acme;s=b: BadNodeIdUnknown"]
        server.unknown = set()
        await until(lambda: client.value("b") == (1.0, "good"))
        (device,) = client.driver.report(0).devices
        assert (device.state, device.reason) == ("ok", "")
        assert server.opened == 1

    play(tags("a", "b"), script, unknown={"b"})


def test_a_server_that_knows_no_node_yet_is_said_in_one_line(play, caplog):
    names = [f"t{number}" for number in range(3000)]

    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: len(client.shown.points) == 3000)
        server.unknown = set()
        await until(lambda: all_good(client, 3000))
        (line,) = [record for record in caplog.records if record.message == "tags cannot be read"]
        assert line.tags.endswith("and 2990 more tags")

    play(tags(*names), script, unknown=set(names))


def test_without_a_server_the_gateway_starts_and_goes_on_trying(play):
    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: client.value("a") == (None, "bad/comm-lost"))
        await asyncio.sleep(100)
        (device,) = client.driver.report(0).devices
        assert (device.state, device.reason) == ("demoted", "refused")
        assert client.shown.of("a") == [(None, "bad/comm-lost")], "told once"
        server.is_there = True
        async with asyncio.timeout(10):
            await until(lambda: all_good(client, 1))
        (device,) = client.driver.report(0).devices
        assert (device.state, device.reason) == ("ok", "")

    play(tags("a"), script, is_there=False)


def test_one_structure_that_cannot_be_read_harms_no_other(play):
    own = Variant(BuiltInType.EXTENSION_OBJECT, ExtensionObject(NodeId(1, 5001), b"\1\2"))

    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: len(client.shown.points) == 3)
        assert client.value("a") == (None, "bad/config-fault")
        assert client.value("b") == (1.0, "good")
        assert client.value("c") == (None, "bad/device-failure"), "though it has a value"
        (device,) = client.driver.report(0).devices
        assert "a: a structure of the type" in device.reason
        assert "5001" in device.reason

    values = {"a": DataValue(own), "c": number(5.0, StatusCode.BadSensorFailure)}
    play(tags("a", "b", "c", a=", type: structure"), script, values=values)


def test_lost_samples_are_said_counted_and_shown(play, caplog):
    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: all_good(client, 1))
        assert "server lost values: its queue was too short" in caplog.messages
        report = client.driver.report(now_ns())
        assert report.counters == {"overflows of the server's queues": 1}
        assert report.warning == "the server's queues were too short 1 time: values are lost"
        report = client.driver.report(now_ns() + 700 * 10**9)
        assert (report.warning, [*report.counters.values()]) == ("", [1])

    play(tags("a"), script, values={"a": number(1.0, 0x480)})


def test_after_an_update_namespaces_may_have_other_numbers(play):
    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: all_good(client, 1))
        server.names = [NAMES[0], "urn:new", "urn:acme"]
        server.values["a"] = number(2.0)
        client.driver._connection.drop("the server restarts")
        await until(lambda: client.value("a") == (2.0, "good"))
        assert server.opened == 2

    play(tags("a"), script)


@pytest.mark.parametrize(
    ("now", "past", "live"),
    [(3, [2, 3, 4], [5]), (5, [2, 3, 4], [5]), (6, [2, 3, 4, 5], [6])],
    ids=["older", "the last one", "newer"],
)
def test_each_value_comes_once_and_what_is_true_now_comes_live(play, now, past, live):
    """The history ends with 5, and its pages repeat. `now`: what the server reports first."""

    def at(second: int) -> DataValue:
        return DataValue(Variant(BuiltInType.DOUBLE, float(second)), 0, second * 10**9, None)

    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: all_good(client, 1))
        server.page = [at(second) for second in range(1, 6)]
        server.values["a"] = at(now)
        count = len(client.shown.batches)
        client.driver._connection.drop("cut")
        await until(lambda: client.value("a") == (live[-1], "good"))
        await asyncio.sleep(5)
        _lost, *batches = client.shown.batches[count:]
        told = [(batch.cause is Cause.HISTORY, value) for batch in batches for value in batch.values]
        assert told == [(True, value) for value in past] + [(False, value) for value in live]

    play(tags("a"), script, values={"a": at(1)})


def test_a_long_past_does_not_hold_up_the_present(play):
    """Its end comes beside live values, which it does not repeat."""

    def at(second: int) -> DataValue:
        return DataValue(Variant(BuiltInType.DOUBLE, float(second)), 0, second * 10**9, None)

    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: all_good(client, 2))
        server.history = [at(second) for second in range(1, 12_001)]
        server.values["a"] = server.values["b"] = at(12_000)
        client.driver._connection.drop("cut")
        async with asyncio.timeout(8):
            await until(lambda: client.value("a") == (12_000.0, "good"))
        assert 3000 < len(client.shown.of("a")) < 8000
        assert server.session is not None
        server.session.report(1, [(0, at(12_001))])
        await asyncio.sleep(20)
        for tag, newest in (("a", 12_001), ("b", 12_000)):
            values = [value for value, quality in client.shown.of(tag) if quality == "good"]
            assert sorted(values) == [*range(1, newest + 1)]

    play(tags("a", "b"), script, values={"a": at(1), "b": at(1)})


def test_values_of_the_history_have_a_deadband_too(play):
    """What is polled is shown, also where it is what the history said last."""

    def at(second: int, value: float) -> DataValue:
        return DataValue(Variant(BuiltInType.DOUBLE, value), 0, second * 10**9, None)

    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: all_good(client, 1))
        server.page = [at(1, 1.0), at(2, 2.0), at(3, 2.2), at(4, 2.9), at(5, 2.9)]
        server.values["a"] = at(5, 2.9)
        client.driver._connection.drop("cut")
        await until(lambda: client.shown.batches[-1].cause is Cause.CYCLIC and client.value("a")[0] == 2.9)
        assert [value for value, _ in client.shown.of("a")] == [1.0, None, 2.0, 2.9, 2.9]
        assert [batch.cause for batch in client.shown.batches][-1] is not Cause.HISTORY

    play(tags("a", a=", deadband: 0.5"), script, values={"a": at(1, 1.0)}, items_max=0)


@seeds(2, of=20)
def test_spoiled_answers_cost_the_connection_and_nothing_else(play, caplog, seed):
    own = Variant(BuiltInType.EXTENSION_OBJECT, ExtensionObject(NodeId(1, 5001), b"\1\2"))

    async def script(client: ReadingClient, server: Server) -> None:
        for _ in range(20):
            await asyncio.sleep(1)
            with suppress(LinkError):
                await client.write("a", 5)
        server.dice = None
        server.values["a"] = number(9.0)
        client.driver._connection.drop("enough")
        await until(lambda: client.value("a") == (9.0, "good"))
        assert not [record for record in caplog.records if record.exc_info]

    more = tags("a", "b", "c", a=", write: {}", b=", type: structure") + ", " + EVENTS
    play(more, script, values={"b": DataValue(own)}, dice=Random(seed))


def test_a_server_without_deadbands_has_them_applied_here(play):
    async def script(client: ReadingClient, server: Server) -> None:
        await until(lambda: all_good(client, 1))
        assert server.session is not None
        ((handle, _),) = server.session.items[1]
        for value in (1.2, 1.4, 2.0):
            server.session.report(1, [(handle, number(value))])
        await until(lambda: client.value("a") == (2.0, "good"))
        assert [value for value, _ in client.shown.of("a")] == [1.0, 2.0]

    play(tags("a", a=", deadband: 0.5"), script, has_deadbands=False)


def test_who_is_cancelled_while_an_answer_comes_is_no_fault():
    """As asyncua waits for answers. A TaskGroup takes a subclass of CancelledError for a fault."""
    from asyncua.client import ua_client

    async def main() -> None:
        answer = asyncio.get_running_loop().create_future()
        task = asyncio.current_task()
        asyncio.get_running_loop().call_soon(lambda: (answer.set_result(b""), task.cancel()))
        with pytest.raises(asyncio.CancelledError) as caught:
            await ua_client.wait_for(answer, 1)
        assert caught.type is asyncio.CancelledError

    run(main())
