"""The gateway as a Sparkplug edge node, observed by a host built on `sparkplug-payload`."""

from __future__ import annotations

import random
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest
from click.testing import CliRunner

from gateway.cli.uplinks import uplinks
from gateway.features.demo.ports import free_port
from tests.kit.simulate.simulator import simulator
from tests.support.peers import Broker, mosquitto, require
from tests.support.timeouts import slowness
from tests.system.listeners import PahoListener
from tests.system.plant import VALUES, CountingUnits, wrong_values
from tests.system.process import Gateway, dump_journal
from tests.system.publishing.sparkplug_site import site
from tests.system.waiting import LOOPBACK, ROOT, Background, until
from tests.system.wire import Wire, seeded_cuts
from tests.uplink.sparkplug.node_peer import NodePeer, node_peer

pytestmark = [pytest.mark.interop, pytest.mark.kills, pytest.mark.timeout(120)]

BROKER: Final = "max_inflight_messages 0"
STATE: Final = "spBv1.0/STATE/scada"
REBIRTH: Final = {"name": "Node Control/Rebirth", "type": "Boolean", "value": True}


class Host:
    """A host that subscribes to everything. `reports` holds its interpretation of each message."""

    def __init__(self, port: int, program: NodePeer, codec: NodePeer) -> None:
        self.mqtt: Final = PahoListener(port, "spBv1.0/#", name="host")
        self.reports: Final[list[dict[str, Any]]] = []
        self._program = program
        self._codec = codec
        self._fed = 0

    def follow(self) -> list[dict[str, Any]]:
        """Process only the messages received so far, because on a slow machine more may arrive than the host
        can read.
        """
        start, self._fed = self._fed, len(self.mqtt.heard)
        for topic, payload, _ in self.mqtt.heard[start : self._fed]:
            if not topic.startswith("spBv1.0/STATE/"):
                self.reports.append(self._program.send_request(f"{topic} {payload.hex()}"))
        return self.reports

    def kinds(self, since: int = 0, *, without: str = "") -> list[str]:
        """Return the message types from index `since` on, without consecutive duplicates."""
        kinds = [message["kind"] for message in self.follow()[since:] if message["kind"] != without]
        return [kind for at, kind in enumerate(kinds) if not at or kind != kinds[at - 1]]

    def data(self, device: str, since: int = 0) -> list[dict[str, Any]]:
        """Return a device's DDATA messages from index `since` on."""
        return [
            message
            for message in self.follow()[since:]
            if message["kind"] == "DDATA" and message["device"] == device
        ]

    def await_kind(self, kind: str, *, since: int = 0, count: int = 1) -> None:
        """Wait for `count` messages of a type."""
        until(
            lambda: sum(message["kind"] == kind for message in self.follow()[since:]) >= count,
            f"{count} {kind} after message {since}",
            within_s=40,
        )

    def command(self, topic: str, *metrics: dict[str, Any]) -> None:
        """Publish an NCMD or DCMD encoded by `sparkplug-payload`."""
        data = self._codec.request(op="encode", payload={"timestamp": 1, "metrics": list(metrics)})
        self.mqtt.publish(f"spBv1.0/{topic}", bytes.fromhex(data), qos=0)

    @property
    def faults(self) -> list[str]:
        """The protocol errors that the host reported."""
        return [fault for message in self.follow() for fault in message["faults"]]


@contextmanager
def broker_with_host(folder: Path) -> Iterator[tuple[Broker, Host]]:
    """Run a broker with a connected host."""
    require("paho")
    with (
        mosquitto(folder, BROKER) as broker,
        node_peer("host.js") as program,
        node_peer("peer.js") as codec,
    ):
        host = Host(broker.port, program, codec)
        try:
            yield broker, host
        finally:
            host.mqtt.close()


def received_rows(host: Host, device: str) -> dict[int, dict[str, Any]]:
    """Return a device's rows in births and data by count, checking that duplicates are identical."""
    rows: dict[int, dict[str, Any]] = {}
    for message in host.follow():
        if message["kind"] in {"DBIRTH", "DDATA"} and message["device"] == device:
            row = {value["name"]: value["value"] for value in message["values"]}
            if row.get("count") is not None:
                assert rows.setdefault(row["count"], row) == row
    return rows


@pytest.mark.never_repeated
def test_10_000_metrics_have_no_gap_across_rebirth_and_kill(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    plant = CountingUnits(background, units=50)
    plant.start()
    with broker_with_host(tmp_path) as (broker, host):
        config = site(plant, broker.port)
        config["scan"]["fast"] = f"{slowness():.1f}s"  # a slow machine may not keep up
        tags = {f"r{n}": {"at": f"hr:{n}", "type": "uint16", "scan": "fast"} for n in range(200)}
        config["templates"] = {"block": {"tags": tags}}
        for device in config["devices"].values():
            device["use"] = "block"
            del device["tags"]
        gateway = make_gateway(config)
        gateway.start()
        host.await_kind("DDATA", count=60)
        mark = len(host.reports)
        host.command("north/NCMD/gw", REBIRTH)
        host.await_kind("NBIRTH", since=mark)
        host.await_kind("DDATA", since=mark, count=60)
        gateway.kill()
        host.await_kind("NDEATH")
        gateway.start()
        host.await_kind("DDATA", since=len(host.reports), count=60)
        assert gateway.stop()[0] == 0
        host.await_kind("NDEATH", count=3)  # an orderly stop sends one, and the broker adds the will
        assert host.faults == []
        births = [message for message in host.reports if message["kind"] == "NBIRTH"]
        assert [message["bdSeq"] for message in births] == [0, 0, 1]
        assert [message.get("bdSeq") for message in host.reports if message["kind"] == "NDEATH"] == [
            0,
            1,
            None,
        ]
        start = host.reports.index(births[-1])
        last = [message for message in host.reports[start:] if message["kind"] == "DBIRTH"][:50]
        assert sum(len(message["values"]) for message in last) == 10_000
        names = {value["name"]: value["value"] for value in births[-1]["values"]}
        assert names["Gateway/Name"] == "gw"


@pytest.mark.never_repeated
def test_cuts_and_kills_lose_nothing_that_was_committed(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    chance = random.Random(3)
    plant = CountingUnits(background, units=8)
    plant.start()
    with broker_with_host(tmp_path) as (broker, host):
        wire = Wire(background, broker.port)
        wire.cut_after = seeded_cuts(5, low=3_000, high=30_000)
        wire.start()
        gateway = make_gateway(site(plant, wire.port))
        gateway.start()
        for _ in range(2):
            host.await_kind("DDATA", since=len(host.follow()), count=chance.randint(100, 250))
            gateway.kill()
            gateway.start()
        host.await_kind("DDATA", since=len(host.follow()), count=150)
        wire.cut_after = lambda: None
        # Repeated cuts can look like a forbidden device, which is rarely retried until a restart. Its records
        # must be sent while it responds, because those of a dead device wait for its next birth.
        assert gateway.stop()[0] == 0
        gateway.start()

        def resend() -> bool:
            if not gateway.get("/v1/uplinks/refused").json["topics"]:
                return True
            result = CliRunner().invoke(uplinks, ["resend", "broker", "--state", str(gateway.state)])
            assert result.exit_code == 0, result.output
            return False

        until(lambda: gateway.uplink()["state"] == "up", "the uplink up")
        host.await_kind("DDATA", since=len(host.follow()), count=20)
        until(resend, "the delivery of records that were set aside", within_s=40)
        plant.stop()
        until(lambda: gateway.uplink()["backlog"] == 0, "the backlog to go", within_s=30)
        seen = len(host.follow())
        assert gateway.stop()[0] == 0
        assert wire.cuts >= 3
        host.await_kind("NDEATH", since=seen)
        assert host.faults == []
        records = [record for record in dump_journal(gateway.state) if record.batch.quality == 0]
        assert len(records) > 300
        counts = {unit: received_rows(host, f"d{unit}") for unit in plant.counts}
        missing = [
            (record.batch.layout.device, record.batch.values[0])
            for record in records
            if record.batch.values[0] not in counts[int(record.batch.layout.device[1:])]
        ]
        assert not missing, f"{len(missing)} of {len(records)} committed records never arrived: {missing[:5]}"
        for unit, rows in counts.items():
            for row in rows.values():
                assert len(row) == VALUES + 1
                assert not wrong_values(f"d{unit}", row, unit=unit, served=plant.counts[unit])


def test_values_wait_for_primary_host_and_survive_host_and_broker_outages(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    plant = CountingUnits(background, units=2)
    plant.start()
    with broker_with_host(tmp_path) as (broker, host):
        gateway = make_gateway(site(plant, broker.port, primary_host="scada", version="3.1.1"))
        gateway.start()
        until(lambda: "scada" in gateway.uplink()["reason"], "the reason in the status")
        assert (
            gateway.uplink()["reason"]
            == "waiting for primary host scada, which has not reported that it is online"
        )
        until(lambda: gateway.uplink()["backlog"] > 40, "a backlog")
        assert host.follow() == []
        host.mqtt.publish(STATE, {"online": True, "timestamp": 5}, retain=True)
        until(lambda: gateway.uplink()["backlog"] < 10, "the backlog to go")
        host.await_kind("DDATA", count=60)
        host.mqtt.client.unsubscribe("spBv1.0/#")  # the host is dead, but the broker has not noticed yet
        delivered = gateway.uplink()["acknowledged_total"]
        until(lambda: gateway.uplink()["acknowledged_total"] > delivered + 40, "data to nobody")
        host.mqtt.publish(STATE, {"online": False, "timestamp": 5}, retain=True)
        offline = "waiting for primary host scada, which is offline"
        until(lambda: gateway.uplink()["reason"] == offline, "the node to leave, and to come again")
        host.mqtt.subscribed.clear()
        host.mqtt.client.subscribe("spBv1.0/#", 1)
        host.mqtt.await_subscription()
        mark = len(host.follow())
        until(lambda: gateway.uplink()["backlog"] > 40, "a backlog again")
        assert gateway.uplink()["reason"] == offline
        assert host.kinds(mark) == []
        host.mqtt.publish(STATE, {"online": True, "timestamp": 7}, retain=True)
        host.await_kind("DDATA", since=mark, count=60)
        host.mqtt.subscribed.clear()
        broker.restart()  # the killed broker sends no will, and the host announces itself again
        host.mqtt.await_subscription()
        host.mqtt.publish(STATE, {"online": True, "timestamp": 8}, retain=True)
        host.await_kind("NBIRTH", count=3)  # data from before the restart may still be unread
        after = len(host.reports)
        host.await_kind("DDATA", since=after, count=20)
        until(
            lambda: not all(message["values"][0]["historical"] for message in host.data("d1", after)),
            "values of now",
        )
        assert gateway.stop()[0] == 0
        host.await_kind("NDEATH")
        assert host.faults == []
        kinds = host.kinds(without="NDATA")  # the node's own metrics are sent once a minute
        assert kinds == [*["NBIRTH", "DBIRTH", "DDATA"] * 3, "NDEATH"]
        assert host.data("d1")[0]["values"][0]["historical"]
        counts = sorted(received_rows(host, "d1"))
        assert counts == list(range(counts[0], counts[-1] + 1))


def test_node_selects_the_broker_with_the_primary_host(
    tmp_path: Path, make_gateway: Callable[..., Gateway], plant: CountingUnits
) -> None:
    with mosquitto(tmp_path / "first", BROKER) as empty, broker_with_host(tmp_path) as (broker, host):
        host.mqtt.publish(STATE, {"online": True, "timestamp": 5}, retain=True)
        others = [f"mqtt://{LOOPBACK}:{port}" for port in (empty.port, broker.port)]
        config = site(plant, free_port(), primary_host="scada", more_brokers=others)
        gateway = make_gateway(config)
        gateway.start()
        host.await_kind("DDATA", count=5)
        assert gateway.log.count("link is") == 3  # plant link up; uplink down once, then restored
        assert gateway.stop()[0] == 0
        assert host.faults == []
        assert host.reports[0]["bdSeq"] == 1  # one connection was abandoned


def test_host_writes_permitted_tags_and_sees_device_deaths_and_births(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    plant = CountingUnits(background, units=1)
    plant.start()
    with broker_with_host(tmp_path) as (broker, host):
        config = site(plant, broker.port)
        tags = config["devices"]["d1"]["tags"]
        tags["valve"] = {"at": "hr:100", "type": "uint16", "write": {"max": 10}}
        tags["pump"] = {"at": "hr:101", "type": "uint16", "write": {}}
        config["devices"]["d1"]["demote"] = {"after": 1, "retry": "100ms"}
        # never offline, because it has no link
        config["devices"]["sums"] = {"tags": {"more": {"expr": "d1/count + 1"}}}
        config["commands"] = [{"match": "d1/valve", "uplink": "broker"}]
        gateway = make_gateway(config)
        gateway.start()
        host.await_kind("DDATA")
        for name, value in (("valve", 7), ("valve", 11), ("pump", 1), ("nothing", 1)):
            host.command("north/DCMD/gw/d1", {"name": name, "type": "Int32", "value": value})
        until(lambda: plant.writes and len(gateway.audit("refused")) == 3, "the commands in the audit")
        assert plant.writes == [(1, 100, 7)]
        reasons = " ".join(str(line) for line in gateway.audit("refused"))
        assert re.search("no rule of `commands` covers d1/pump", reasons)
        assert "expected a metric of d1" in reasons
        until(
            lambda: any(
                (metric["name"], str(metric["value"])) == ("Gateway/Failed Commands", "3")
                for message in host.follow()
                if message["kind"] == "NDATA"
                for metric in message["values"]
            ),
            "the count of failures in an NDATA",
        )
        mark = len(host.reports)
        plant.stop()
        host.await_kind("DDEATH", since=mark)
        assert {message["device"] for message in host.reports[mark:] if message["kind"] == "DDEATH"} == {"d1"}
        assert any(message["kind"] == "DDATA" and message["device"] == "sums" for message in host.reports)
        plant.start()
        host.await_kind("DBIRTH", since=mark)
        host.await_kind("DDATA", since=len(host.reports), count=5)
        del tags["pump"]
        config["publish"][0] |= {"nest": True, "rename": {"tag": {"valve": "outlet.valve"}}}
        gateway.configure(config)
        mark = len(host.follow())
        assert "configuration applied" in gateway.reload()
        host.await_kind("DBIRTH", since=mark)
        birth = next(message for message in host.reports[mark:] if message["kind"] == "DBIRTH")
        assert {value["name"] for value in birth["values"]} == {*tags, "outlet/valve"} - {"valve"}
        host.await_kind("DDATA", since=len(host.reports), count=5)
        assert gateway.stop()[0] == 0
        assert host.faults == []


def test_backlog_of_a_renamed_tag_is_set_aside_until_the_name_is_restored(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    plant = CountingUnits(background, units=2)
    plant.start()
    with broker_with_host(tmp_path) as (broker, host):
        config = site(plant, broker.port, primary_host="scada", host_silence="0s")
        gateway = make_gateway(config)

        def rename(entries, old, new):
            entries[new] = entries.pop(old)
            gateway.configure(config)
            assert "configuration applied" in gateway.reload()

        def counts():
            values = [value for message in host.data("d1") for value in message["values"]]
            return [value["value"] for value in values if value["name"] == "count" and value["value"]]

        tags = config["devices"]["d1"]["tags"]
        gateway.start()
        until(lambda: gateway.uplink()["backlog"] > 40, "a backlog")
        rename(tags, "count", "total")
        host.mqtt.publish(STATE, {"online": True, "timestamp": 5}, retain=True)
        until(lambda: "no rule of this uplink publishes d1/count" in gateway.log, "the reason in the log")
        until(lambda: "publishes d1/count" in str(gateway.status()), "the reason in the health status")
        until(lambda: gateway.uplink()["backlog"] < 5, "the backlog to drain")
        assert counts() == []
        assert b"spBv1.0/north/DDATA/gw/d1/count" in gateway.get("/v1/uplinks/refused").body
        rename(tags, "total", "count")
        until(lambda: b"d1/count" not in gateway.get("/v1/uplinks/refused").body, "an empty store")
        until(lambda: set(range(2, 12)) <= set(counts()), "the oldest values")
        received = counts()
        assert len(received) == len(set(received))
        stored = gateway.uplink()["quarantined_total"]
        for entries, old, new in ((tags, "count", "total"), (config["devices"], "d2", "d3")):  # no backlog
            rename(entries, old, new)
            host.await_kind("DDATA", since=len(host.follow()), count=10)
        assert gateway.uplink()["quarantined_total"] == stored
        assert gateway.stop()[0] == 0
        assert host.faults == []


def test_example_configuration_runs_and_accepts_a_command(
    tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    """Only the ports are changed."""
    example = (ROOT / "configs/sparkplug/gateway.yaml").read_text()
    with (
        broker_with_host(tmp_path) as (broker, host),
        simulator("--map", str(ROOT / "configs/sparkplug"), "--listen", f"{LOOPBACK}:0") as plant,
    ):
        gateway = make_gateway()
        for before, port in ((":5020", plant.port), (":18830", broker.port), (":18081", 0)):
            assert before in example
            example = example.replace(f"{LOOPBACK}{before}", f"{LOOPBACK}:{port}")
        (gateway.config_dir / "gateway.yaml").write_text(example)
        gateway.start()
        host.await_kind("DBIRTH", count=2)
        host.command("north/DCMD/gw1/bay-01", {"name": "limit", "type": "UInt16", "value": 222})
        until(lambda: gateway.points()["bay-01/limit"]["value"] == 222, "the value read back")
        host.await_kind("DDATA")
        assert gateway.stop()[0] == 0
        assert host.faults == []
