"""Messages that the broker rejects or cannot receive are buffered within limits, counted, reported and
delivered later.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

from tests.support.data_checks import data_check
from tests.support.peers import Broker, mosquitto, require
from tests.support.timeouts import scaled_timeout
from tests.system.listeners import PahoListener
from tests.system.plant import CountingUnits, wrong_values
from tests.system.process import Gateway
from tests.system.publishing.outage_site import site
from tests.system.waiting import Background, until
from tests.system.wire import Wire


def rows(listener: PahoListener, topic: str) -> list[Any]:
    """Return the rows with values on a topic, deduplicated by (epoch, seq)."""
    by_position = {
        (message.json["e"], message.json["n"]): message.json
        for message in listener.on(topic)
        if "q" not in message.json
    }
    return list(by_position.values())


@data_check()
def check_rows(received: list[Any], *, unit: int, plant: CountingUnits) -> None:
    """Check that the rows are correct, ordered and unique."""
    for row in received:
        assert not wrong_values(f"d{unit}", row["v"], unit=unit, served=plant.counts[unit])
    counts = [row["v"]["count"] for row in received]
    assert counts == sorted(set(counts)), "out of order, or twice"


# Broker outages


@pytest.mark.interop
@pytest.mark.kills
@pytest.mark.parametrize("live_first", [False, True])
def test_broker_retains_the_last_change_made_during_an_outage(
    tmp_path: Path,
    background: Background,
    plant: CountingUnits,
    make_gateway: Callable[..., Gateway],
    live_first: bool,
) -> None:
    """Other tags change constantly; this one changes only once."""
    require("paho")
    with mosquitto(tmp_path) as broker:
        wire = Wire(background, broker.port)
        wire.start()
        buffer = {"replay": {"live_first": live_first}}
        rule = {"uplink": "broker", "topic": "p/{tag}", "retain": True, "buffer": buffer}
        config = site(plant, wire.port, publish=[rule])
        config["devices"]["d1"]["tags"]["sp"] = {"at": "hr:100", "type": "uint16", "scan": "fast"}
        plant.setpoints[1, 100] = 1
        gateway = make_gateway(config)
        gateway.start()
        gateway.await_connected()
        until(lambda: gateway.uplink()["backlog"] == 0, "the first value to arrive")
        wire.stop()
        until(lambda: gateway.uplink()["backlog"] > 5, "a backlog")
        plant.setpoints[1, 100] = 2
        seen = gateway.uplink()["backlog"]
        until(lambda: gateway.uplink()["backlog"] > seen + 20, "more of it")
        wire.start()
        gateway.await_connected()
        until(lambda: gateway.uplink()["backlog"] < 5, "the backlog to go")
        late = PahoListener(broker.port, "p/sp", name="late")
        background.at_end.append(late.close)
        assert late.wait_for(lambda message: message.retain, "what is retained").json["v"] == 2


TEXT = 120  # text registers in addition to the counting block, to fill a buffer quickly


def wide_site(plant: CountingUnits, port: int, buffer: dict[str, Any]) -> dict[str, Any]:
    """Return a configuration with a text tag per device and one rule with a limited buffer."""
    rule = {"uplink": "broker", "topic": "plant/{device}", "report": {"on": "scan"}, "buffer": buffer}
    journal = {"commit": "20ms", "compression": "none"}  # to fill the buffer quickly
    config = site(plant, port, scan={"fast": "20ms"}, publish=[rule], journal=journal)
    for device in config["devices"].values():
        device["tags"]["text"] = {"at": "hr:100", "type": "string", "length": 2 * TEXT, "scan": "fast"}
    return config


def wide(background: Background) -> CountingUnits:
    """A plant whose scans fill a megabyte in seconds."""
    plant = CountingUnits(background, units=20)
    plant.setpoints.update({(unit, 100 + i): 0x4142 for unit in plant.counts for i in range(TEXT)})
    plant.start()
    return plant


@pytest.mark.interop
@pytest.mark.kills
def test_a_full_buffer_drops_the_oldest_and_counts_them(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    """eclipse-mosquitto/mosquitto#1593: a full queue drops the newest, silently. #2256: it stays stuck."""
    require("paho")
    plant = wide(background)
    with mosquitto(tmp_path) as broker:
        listener = PahoListener(broker.port, "plant/#")
        background.at_end.append(listener.close)
        wire = Wire(background, broker.port)
        wire.start()
        field = Wire(background, plant.port)
        field.start()
        config = wide_site(plant, wire.port, {"max": "1MB"})
        (link,) = config["links"].values()
        link["host"] = f"127.0.0.1:{field.port}"
        config["devices"]["d1"]["tags"]["sp"] = {"at": "hr:800", "type": "uint16", "scan": "fast"}
        rule = {"uplink": "broker", "topic": "seldom/{tag}", "match": "d1/sp", "buffer": {"max": "1MB"}}
        config["publish"].append(rule | {"retain": True})
        gateway = make_gateway(config)
        gateway.start()
        gateway.await_connected()
        wire.stop()
        until(lambda: gateway.uplink()["backlog"] > 50, "a backlog")
        plant.setpoints[1, 800] = 7
        until(lambda: gateway.uplink()["dropped_total"] > 3000, "values dropped", within_s=40)
        status = gateway.uplink()
        assert status["backlog_bytes"] <= 2_200_000, status  # the limit plus one increment
        assert gateway.get("/healthz").code == 200
        field.delay_s = 0.1  # slow down polling so that the backlog drains even on a busy machine
        wire.start()
        gateway.await_connected()
        seldom = PahoListener(broker.port, "seldom/#", name="seldom")
        background.at_end.append(seldom.close)
        seldom.wait_for(lambda message: message.json["v"] == 7, "the one change of a tag, in its own buffer")
        plant.stop()
        until(lambda: gateway.uplink()["backlog"] == 0, "the backlog to go", within_s=30)
        dropped = gateway.uplink()["dropped_total"]
        assert gateway.stop()[0] == 0
        listener.catch_up()
        lost = 0
        for unit in plant.counts:
            # some are repeated
            received = {row["v"]["count"]: row for row in rows(listener, f"plant/d{unit}")}
            check_rows(list(received.values()), unit=unit, plant=plant)
            lost += max(received) - len(received)  # counts start at 1
        assert dropped * 0.98 <= lost <= dropped, (lost, dropped)
        print(f"{dropped} dropped and counted, {lost} missing at the listener")


@pytest.mark.interop
@pytest.mark.kills
@pytest.mark.parametrize("fails_while_sending", [pytest.param(False, marks=pytest.mark.long), True])
def test_thinned_buffer_covers_the_outage_and_reports_each_gap(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway], fails_while_sending: bool
) -> None:
    require("paho")
    plant = wide(background)
    with mosquitto(tmp_path) as broker:
        listener = PahoListener(broker.port, "plant/#")
        background.at_end.append(listener.close)
        wire = Wire(background, broker.port)
        wire.start()
        config = wide_site(plant, wire.port, {"max": "2MB", "full": "thin"})
        config["uplinks"]["broker"] |= {"version": "3.1.1", "max_in_flight": 100}  # several for each device
        gateway = make_gateway(config)
        if fails_while_sending:
            gateway.start()
            until(lambda: len(listener.on("plant/d1")) > 5, "a working line")
            wire.hold()  # messages arrive, but their acknowledgements do not
            until(lambda: gateway.uplink()["backlog"] > 200, "unacknowledged messages")
            wire.stop()
            wire.release()
        else:
            wire.stop()
            gateway.start()
        until(lambda: gateway.uplink()["thinned_values_total"] > 20_000, "values thinned", within_s=40)
        status = gateway.uplink()
        assert status["backlog_bytes"] <= 2_200_000, status
        assert status["dropped_total"] == 0
        wire.start()
        gateway.await_connected()
        plant.stop()
        until(lambda: gateway.uplink()["backlog"] == 0, "the backlog to go", within_s=30)
        thinned = gateway.uplink()["thinned_values_total"]
        assert gateway.stop()[0] == 0
        listener.catch_up()
        reported = removed = 0
        for unit in plant.counts:
            received = rows(listener, f"plant/d{unit}")
            check_rows(received, unit=unit, plant=plant)
            counts = [row["v"]["count"] for row in received]
            missing = [row.get("m", {}).get("count", 0) for row in received]
            gaps = [count - before - 1 for before, count in pairwise([0, *counts])]
            assert missing == gaps  # the exact positions and numbers
            reported += sum(sum(row.get("m", {}).values()) for row in received)
            removed += counts[-1] - len(counts)
        assert reported == thinned
        print(f"{removed} scans thinned out, {reported} values counted at the gaps")


@pytest.mark.interop
@pytest.mark.kills
def test_spill_rule_writes_only_unacknowledged_messages_to_disk(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    plant = CountingUnits(background)
    plant.start()
    with mosquitto(tmp_path) as broker:
        listener = PahoListener(broker.port, "plant/#")
        background.at_end.append(listener.close)
        wire = Wire(background, broker.port)
        wire.start()
        rule = {"uplink": "broker", "topic": "plant/{device}", "report": {"on": "scan"}}
        config = site(plant, wire.port, publish=[{**rule, "buffer": {"durability": "spill"}}])
        gateway = make_gateway(config)
        gateway.start()
        gateway.await_connected()

        def spilled() -> float:
            return gateway.metric("gateway_spool_held_spilled_records_total")

        def is_disk_at_rest() -> bool:
            """Return whether nothing is spilled during the next forty values."""
            before, seen = spilled(), len(listener.on("plant/d1"))
            until(lambda: len(listener.on("plant/d1")) > seen + 40, "values")
            return spilled() == before

        until(is_disk_at_rest, "the disk to rest while the broker keeps up")
        before = spilled()
        wire.stop()
        until(lambda: spilled() > before + 20, "values on disk")
        received_count = len(listener.on("plant/d1"))
        assert gateway.status()["journal"]["spilled_records_total"] > 20
        gateway.kill()  # spilled records survive, those in memory do not
        wire.start()
        gateway.start()
        gateway.await_connected()
        until(lambda: gateway.uplink()["backlog"] == 0, "the backlog to go")
        wire.stop()
        until(lambda: gateway.uplink()["backlog"] > 5, "a backlog in memory")
        assert gateway.stop()[0] == 0  # SIGTERM loses nothing
        wire.start()
        gateway.start()
        gateway.await_connected()
        plant.stop()
        until(lambda: gateway.uplink()["backlog"] == 0, "the backlog to go")
        assert gateway.stop()[0] == 0
        listener.catch_up()
        received = rows(listener, "plant/d1")
        check_rows(received, unit=1, plant=plant)
        epochs = sorted({row["e"] for row in received})
        for epoch in epochs[1:]:  # these runs ended cleanly, so nothing is missing
            numbers = sorted(row["n"] for row in received if row["e"] == epoch)
            assert numbers == list(range(numbers[0], numbers[0] + len(numbers)))
        assert len(epochs) >= 2
        first = {row["n"] for row in received if row["e"] == epochs[0]}
        assert (
            len(first) > received_count + 10
        )  # some of the twenty may have been received without being acknowledged


@pytest.mark.interop
@pytest.mark.kills
def test_full_blocking_buffer_pauses_reading_and_resumes_automatically(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    plant = wide(background)
    with mosquitto(tmp_path) as broker:
        listener = PahoListener(broker.port, "plant/#")
        background.at_end.append(listener.close)
        wire = Wire(background, broker.port)
        wire.start()
        gateway = make_gateway(wide_site(plant, wire.port, {"max": "1MB", "full": "block"}))
        gateway.start()
        gateway.await_connected()
        wire.stop()
        until(lambda: gateway.get("/healthz").code == 503, "reading to pause", within_s=40)
        assert (
            "a buffer has reached its limit, reading is paused" in gateway.get("/healthz").json["reasons"][0]
        )
        gateway.await_log("reading paused without data loss")
        until(lambda: not plant_reads(plant, gateway), "the plant to be left alone")
        wire.start()
        until(lambda: gateway.get("/healthz").code == 200, "reading to go on")
        gateway.await_log("reading resumed: space is available again")
        until(lambda: plant_reads(plant, gateway), "the plant to be read again")
        plant.stop()
        until(lambda: gateway.uplink()["backlog"] == 0, "the backlog to go", within_s=30)
        assert gateway.uplink()["dropped_total"] == 0
        assert gateway.stop()[0] == 0
        listener.catch_up()
        for unit in plant.counts:
            received = rows(listener, f"plant/d{unit}")
            check_rows(received, unit=unit, plant=plant)
            counts = [row["v"]["count"] for row in received]
            assert counts == list(range(1, len(counts) + 1)), "a scan that was read is missing"


def plant_reads(plant: CountingUnits, gateway: Gateway) -> int:
    """Return the number of scans served while the gateway handles three requests."""
    before = sum(plant.counts.values())
    for _ in range(3):
        gateway.status()
    return sum(plant.counts.values()) - before


# Rejected messages


@pytest.mark.interop
@pytest.mark.kills
def test_rejected_topic_is_quarantined_and_other_topics_flow(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    plant = CountingUnits(background, units=2)
    plant.start()
    rules = tmp_path / "acl"
    rules.write_text("topic readwrite plant/#\ntopic readwrite gateway/#\ntopic deny plant/d1\n")
    with mosquitto(tmp_path, f"acl_file {rules}") as broker:
        listener = PahoListener(broker.port, "plant/#", "gateway/#")
        background.at_end.append(listener.close)
        gateway = make_gateway(site(plant, broker.port))
        gateway.start()
        until(lambda: len(listener.on("plant/d2")) > 20, "values of the other device")
        until(lambda: gateway.uplink()["quarantined_total"] > 20, "refusals")
        until(lambda: gateway.uplink()["backlog"] < 10, "what is refused to leave the backlog")
        assert not listener.on("plant/d1")
        check_rows(rows(listener, "plant/d2"), unit=2, plant=plant)
        assert gateway.stop()[0] == 0
        assert gateway.log.count("messages on a topic were rejected") == 1
        assert "not authorized" in gateway.log.lower()


@pytest.mark.interop
@pytest.mark.kills
@pytest.mark.parametrize("version", ["5", "3.1.1"])
def test_oversized_message_is_quarantined_and_others_flow(
    version: str, tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    plant = CountingUnits(background, units=2)
    plant.start()
    # both payloads fit in 300 bytes, but the first rule's long topic does not
    rules = [
        {
            "match": "d1/*",
            "uplink": "broker",
            "topic": "plant/" + "long/" * 40 + "{device}",
            "report": {"on": "scan"},
        },
        {"match": "d2/*", "uplink": "broker", "topic": "plant/{device}", "report": {"on": "scan"}},
    ]
    with mosquitto(tmp_path, "max_packet_size 300") as broker:
        listener = PahoListener(broker.port, "plant/#")
        background.at_end.append(listener.close)
        config = site(plant, broker.port, publish=rules)
        config["uplinks"]["broker"]["version"] = version
        config["uplinks"]["broker"]["status"] = "s"
        gateway = make_gateway(config)
        gateway.start()
        until(lambda: len(rows(listener, "plant/d2")) > 20, "values of the other device", within_s=60)
        until(lambda: gateway.uplink()["quarantined_total"] > 5, "refusals")
        until(lambda: gateway.uplink()["backlog"] < 50, "a short backlog")
        assert gateway.log.count("messages on a topic were rejected") == 1
        # 3.1.1 cannot announce the limit, so the gateway finds the message that makes the broker disconnect
        assert ("payload too large" if version == "5" else "closes the connection each time") in gateway.log
        check_rows(rows(listener, "plant/d2"), unit=2, plant=plant)
        assert gateway.stop()[0] == 0


# Authentication


def set_password(file: Path, user: str, password: str) -> None:
    """Set a password in the broker's password file."""
    program = shutil.which("mosquitto_passwd")
    if program is None:
        pytest.skip("mosquitto_passwd is not installed")
    subprocess.run([program, "-c", "-b", str(file), user, password], check=True, capture_output=True)


@pytest.mark.interop
@pytest.mark.kills
def test_rejected_credentials_are_logged_once_and_nothing_is_lost(
    tmp_path: Path, background: Background, plant: CountingUnits, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    passwords = tmp_path / "passwords"
    set_password(passwords, "gw", "old")
    with mosquitto(tmp_path) as broker:
        listener = PahoListener(broker.port, "plant/#", version=4)  # stays connected while the rules change
        background.at_end.append(listener.close)
        with_password = broker.folder / "mosquitto.conf"
        text = with_password.read_text().replace(
            "allow_anonymous true", f"allow_anonymous false\npassword_file {passwords}"
        )
        with_password.write_text(text)
        os.kill(broker.pid, signal.SIGHUP)
        until(lambda: not accepts_anonymous(broker), "the broker to ask for a password")
        config = site(plant, broker.port)
        config["uplinks"]["broker"] |= {"username": "gw", "password_file": "password"}
        gateway = make_gateway(config)
        (gateway.config_dir / "password").write_text("new\n")
        (gateway.config_dir / "password").chmod(0o600)
        gateway.start()
        gateway.await_log("broker rejected the connection")
        until(lambda: gateway.uplink()["reconnects_total"] > 8, "attempts")
        status = gateway.uplink()
        assert status["state"] != "up"
        assert "not authorized" in status["reason"].lower()
        assert gateway.log.count("broker rejected the connection; buffering") == 1
        assert gateway.log.count(" link=broker") == 1, gateway.log  # down, once
        assert until(lambda: gateway.uplink()["backlog"] > 20, "values kept")
        set_password(passwords, "gw", "new")
        os.kill(broker.pid, signal.SIGHUP)
        gateway.await_log("broker now accepts the connection")
        until(lambda: gateway.uplink()["backlog"] < 5, "the backlog to go")
        assert gateway.stop()[0] == 0
        listener.client.username_pw_set("gw", "new")
        until(lambda: len(rows(listener, "plant/d1")) >= plant.counts[1] - 1, "all values")
        received = rows(listener, "plant/d1")
        check_rows(received, unit=1, plant=plant)
        assert [row["v"]["count"] for row in received] == list(range(1, len(received) + 1))


def accepts_anonymous(broker: Broker) -> bool:
    """Return whether the broker accepts a client without a password."""
    import socket

    with socket.create_connection((broker.host, broker.port), timeout=scaled_timeout(2)) as link:
        link.sendall(bytes.fromhex("10 11 0004 4d515454 04 02 003c 0005") + b"peer2")
        return link.recv(4) == bytes.fromhex("20 02 00 00")
