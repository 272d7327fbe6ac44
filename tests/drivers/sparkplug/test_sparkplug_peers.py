"""The running gateway with mosquitto, Eclipse Tahu's client, and another gateway as an edge node."""

import asyncio
import json

import pytest

from drivers.sparkplug.models import SparkplugLink
from gateway.aio.clock import SystemClock
from gateway.core.command import Command, Outcome
from gateway.kit.mqtt.listen import listen
from gateway.kit.sparkplug.wire.payload import Metric, Payload, encode_payload
from tests.drivers.browse_rig import running_driver
from tests.drivers.sparkplug.host_rig import bd_seq, defined, load_site, site_config
from tests.support.line_peer import LinePeer, line_peer
from tests.support.peers import mosquitto, require
from tests.support.timeouts import scaled_timeout
from tests.system.conftest import background, plant  # noqa: F401 - fixtures
from tests.system.process import Gateway, counts_on_disk, dump_journal, no_tracebacks
from tests.system.publishing.sparkplug_site import site as node_config
from tests.system.waiting import until

pytestmark = pytest.mark.interop
SERVICES = {
    "http": {"listen": "127.0.0.1:0"},
    "journal": {"history": {"keep": "1d"}, "unsynchronised": "trust"},
}
TAHU = {  # name: datatype, value, type of the tag
    "small": ("Int16", -2, "int"),
    "count": ("UInt32", 7, "int"),
    "level": ("Float", 1.1, "float"),
    "on": ("Boolean", True, "bool"),
    "text": ("String", "größe", "string"),
    "empty": ("Int32", None, "int"),
    "table": (
        "DataSet",
        {"numOfColumns": 1, "columns": ["n"], "types": ["Int32"], "rows": [[-3]]},
        "structure",
    ),
}


@pytest.fixture
def broker(tmp_path):
    with mosquitto(tmp_path) as broker:
        broker.url = f"mqtt://127.0.0.1:{broker.port}"
        yield broker


@pytest.fixture
def make_gateway(tmp_path):
    gateways = []

    def make(config):
        gateways.append(Gateway(tmp_path / f"gateway{len(gateways)}", config | SERVICES))
        return gateways[-1]

    yield make
    for gateway in gateways:
        gateway.kill()
    no_tracebacks(gateways)


async def eventually(condition):
    async with asyncio.timeout(scaled_timeout(15)):
        while not condition():  # noqa: ASYNC110 - the peers are other processes
            await asyncio.sleep(0.01)


def client(broker, topic, on_message=lambda _: None):
    link = SparkplugLink.model_validate({"driver": "sparkplug", "url": broker.url})
    return listen(link, [topic], clock=SystemClock(), on_message=on_message)


def shown(gateway, name):
    point = gateway.points().get(name, {})
    return point.get("value"), point.get("quality")


def test_tahu_is_read_and_written(tmp_path, broker):
    tags = {name: {"at": name, "type": kind} for name, (_, _, kind) in TAHU.items()}
    for name in ("small", "count", "level"):
        tags[name]["write"] = {"verify": "readback", "within": "1m"}
    site = load_site(
        tmp_path, site_config(broker.url, {"pump": {"node": "tahu", "device": "pump", "tags": tags}})
    )
    metrics = [
        {"name": name, "alias": alias, "type": datatype, "value": value}
        for alias, (name, (datatype, value, _)) in enumerate(TAHU.items(), 1)
    ]

    async def main(peer):
        peer.send_request(json.dumps({"births": [[], metrics]}))  # sent only on request
        async with running_driver(site) as (driver, sink):

            def values():
                return {point.tag: value for batch in sink.batches for point, value, *_ in batch.rows()}

            async def write(tag, value):
                command = Command(
                    id=tag,
                    device="pump",
                    tag=tag,
                    value=value,
                    issuer="test",
                    received_ns=0,
                    deadline_monotonic_ns=2**62,
                )
                return (await driver.execute(command, lambda: None)).outcome

            await eventually(lambda: all(one.state == "ok" for one in driver.report(0).devices))
            assert values() == {name: value for name, (_, value, _) in TAHU.items()} | {"table": [{"n": -3}]}
            for value, algorithm in enumerate(("DEFLATE", "GZIP")):
                data = {"metrics": [{"alias": 1, "type": "Int16", "value": value}]}
                options = {"compress": True, "algorithm": algorithm}
                peer.send_request(json.dumps({"call": "publishDeviceData", **data, "options": options}))
                await eventually(lambda value=value: values()["small"] == value)
            assert await write("small", 40_000) is Outcome.REJECTED
            for tag, value in {"small": -300, "count": 9, "level": 0.1}.items():
                assert await write(tag, value) is Outcome.VERIFIED
            assert [one["value"] for one in peer.send_request("{}")] == [-300, 9, pytest.approx(0.1)]
            assert driver.report(0).counters["sequence gaps"] == 0
            peer._process.kill()
            await eventually(lambda: all(value is None for value in values().values()))
            assert "NDEATH" in driver.report(0).reason
            assert await write("small", 1) is Outcome.REJECTED

    with line_peer(LinePeer, ["node", "node.js", str(broker.port)], cwd=require("sparkplug-client")) as peer:
        asyncio.run(main(peer))


@pytest.mark.parametrize(("version", "topic"), [("3.0", "spBv1.0/STATE/scada"), ("2.2", "STATE/scada")])
def test_state_is_published_corrected_and_withdrawn(tmp_path, broker, version, topic):
    site = load_site(tmp_path, site_config(broker.url, {}, host_id="scada", host_version=version))
    states = []

    async def main():
        async with client(broker, topic, lambda delivery: states.append(delivery.payload)) as observer:
            async with running_driver(site):
                await eventually(lambda: states)
                offline = states[0].replace(b"true", b"false").replace(b"ONLINE", b"OFFLINE")
                await observer.publish(topic, offline, retain=True)  # the will of an earlier connection
                await eventually(lambda: len(states) == 3)
            await eventually(lambda: len(states) == 4)
        assert states == [states[0], offline] * 2
        assert states[0] == b"ONLINE" if version == "2.2" else json.loads(states[0])["online"]

    asyncio.run(main())


@pytest.mark.kills
def test_queued_data_is_resolved_after_a_kill(broker, make_gateway):
    tags = {name: {"at": name, "type": "int"} for name in ("a", "b")}
    gateway = make_gateway(site_config(broker.url, {"edge": {"node": "edge", "tags": tags}}))

    def publish(numbers, aliases, *, has_birth):
        """Send a = number and b = -number. The sequence number is the number modulo 1000."""

        async def main():
            async with client(broker, "unused") as node:
                for number in numbers:
                    values = zip("ab", aliases, (number, -number % 2**32), strict=True)
                    if is_birth := has_birth and number == numbers[0]:
                        metrics = [bd_seq(0), *(defined(*one) for one in values)]
                    else:
                        metrics = [Metric(alias=alias, int_value=value) for _, alias, value in values]
                    now_ms = SystemClock().wall_ns() // 10**6
                    payload = encode_payload(
                        Payload(timestamp=now_ms, seq=number % 1000 % 256, metrics=metrics)
                    )
                    await node.publish(f"spBv1.0/north/{'NBIRTH' if is_birth else 'NDATA'}/edge", payload)

        asyncio.run(main())

    def stored():
        rows = [row for record in dump_journal(gateway.state) for row in record.batch.rows()]
        return {(point.tag, value) for point, value, quality, _ in rows if not quality}

    gateway.start()
    until(lambda: gateway.link("line")["state"] == "up", "the subscription")
    publish(range(20), (1, 2), has_birth=True)
    until(lambda: shown(gateway, "edge/a") == (19, "good"), "live data")
    until((gateway.state / "sparkplug-births/line").exists, "the stored birth")
    gateway.kill()
    publish(range(20, 300), (1, 2), has_birth=False)
    publish(range(1000, 1300), (2, 1), has_birth=True)
    gateway.start()
    until(lambda: ("b", -1299) in stored(), "the queued data")
    numbers = [*range(300), *range(1000, 1300)]
    assert stored() == {("a", number) for number in numbers} | {("b", -number) for number in numbers}
    assert shown(gateway, "edge/a")[1] != "good"  # no live birth has arrived


@pytest.mark.kills
def test_another_gateway_is_discovered_and_its_backlog_arrives(broker, make_gateway, plant):  # noqa: F811

    host = make_gateway(
        site_config(broker.url, {"d1": {"node": "gw", "device": "d1", "match": "*"}}, host_id="scada")
    )
    config = node_config(plant, broker.port, primary_host="scada", host_silence="1s")
    config["uplinks"]["broker"]["group"] = "north"
    node = make_gateway(config)
    node.start()
    host.start()
    until(lambda: shown(host, "d1/count")[1] == "good", "the discovered tag")
    first = shown(host, "d1/count")[0]
    host.kill()
    until(lambda: plant.counts[1] > first + 40, "values while the host is down")
    missed = set(range(first + 1, plant.counts[1]))
    host.start()
    until(lambda: missed <= counts_on_disk(host.state), "the backlog")
    node.kill()
    until(lambda: shown(host, "d1/count") == (None, "bad/comm-lost"), "the death")


def test_discovery_and_a_reload_lose_nothing_and_keep_the_connection(broker, make_gateway):
    devices = {
        "a": {"node": "a", "match": "*", "tags": {"omitted": None}},
        "b": {"node": "b", "tags": {"x": {"at": "x", "type": "int"}}},
    }
    gateway = make_gateway(site_config(broker.url, devices, host_id="scada"))
    states, seqs = [], {}

    def stored(name):
        rows = [row for record in dump_journal(gateway.state) for row in record.batch.rows()]
        return [(value, quality) for point, value, quality, _ in rows if point.name == name]

    async def main():
        async with client(broker, "spBv1.0/STATE/scada", states.append) as peer:

            async def send(kind, node, *metrics):
                seqs[node] = (seqs.get(node, -1) + 1) % 256
                now_ms = SystemClock().wall_ns() // 10**6
                payload = Payload(timestamp=now_ms, seq=seqs[node], metrics=list(metrics))
                await peer.publish(f"spBv1.0/north/{kind}/{node}", encode_payload(payload), qos=0)

            async def count():
                while True:
                    sent.append(len(sent))
                    await send("NDATA", "b", Metric(alias=1, int_value=sent[-1]))
                    await asyncio.sleep(0.01)

            await asyncio.to_thread(gateway.start)
            await eventually(lambda: states)
            await send("NBIRTH", "b", defined("x", 1, 0))
            counting = asyncio.create_task(count())
            await send("NBIRTH", "a", defined("x", 1, 100), defined("omitted", 2, 0))
            for value in range(20):
                old_ms = SystemClock().wall_ns() // 10**6 - 60_000
                await send(
                    "NDATA", "a", Metric(alias=1, int_value=value, is_historical=True, timestamp=old_ms)
                )
            await eventually(lambda: shown(gateway, "a/x") == (100, "good"))
            devices["c"] = devices["b"] | {"node": "c"}
            gateway.configure(site_config(broker.url, devices, host_id="scada") | SERVICES)
            async with client(broker, "spBv1.0/north/NCMD/c", (requests := []).append):
                await asyncio.to_thread(gateway.reload)
                await eventually(lambda: requests)
            await send("NBIRTH", "c", defined("x", 1, 7))
            await eventually(lambda: shown(gateway, "c/x") == (7, "good"))
            counting.cancel()
            await eventually(lambda: {(value, 0) for value in sent[:-1]} <= set(stored("b/x")))
            assert len(states) == 1
            assert {quality for _, quality in stored("b/x")} == {0}
            assert stored("a/x") == [(value, 0) for value in (*range(20), 100)]
            await eventually(lambda: not (gateway.state / "sparkplug-held/line").exists())

    sent = [0]
    asyncio.run(main())
