"""One real gateway collects the values of another through mosquitto."""

from __future__ import annotations

import json
import shutil
import subprocess
import time
from collections import Counter
from itertools import groupby

import pytest

from drivers.mqtt.duplicates import REMEMBERED_MAX
from gateway.core.quality import describe, of_value, parse
from gateway.kit.mqtt.subscriber import UNCOMMITTED_MAX
from gateway.pipeline.flow.reporting.batch_rows import expand_column
from tests.support.peers import LOOPBACK, free_port, mosquitto, require
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway, dump_journal, no_tracebacks
from tests.system.waiting import READY_S, until

pytestmark = pytest.mark.interop
TAGS = {"count": {"type": "int"}, "fixed": {}}


@pytest.fixture
def broker(tmp_path):
    with mosquitto(tmp_path, "max_queued_messages 100000") as running:
        yield running


def site(broker, name, devices, **sections):
    links = {"in": {"driver": "mqtt", "url": f"mqtt://{LOOPBACK}:{broker.port}"}}
    head = {"version": 1, "gateway": {"name": name}, "http": {"listen": f"{LOOPBACK}:0"}, "links": links}
    return {**head, "devices": {key: {"link": "in", **keys} for key, keys in devices.items()}, **sections}


def sender_site(broker):
    pump = {"topic": "sensor", "tags": {name: {"at": name, **keys} for name, keys in TAGS.items()}}
    uplink = {"kind": "mqtt", "url": f"mqtt://{LOOPBACK}:{broker.port}", "status_every": "10s"}
    rules = [{"uplink": "broker", "topic": topic} for topic in ("scans/{device}", "values/{device}/{tag}")]
    return site(broker, "north", {"pump": pump}, uplinks={"broker": uplink}, publish=rules)


def collector_site(broker):
    keys = {"format": "gateway", "availability": "gateway/north/status", "tags": TAGS}
    devices = {name: {"topic": f"{name}/pump", **keys} for name in ("scans", "values")}
    return site(broker, "centre", devices, journal={"history": {"keep": "1d"}})


@pytest.fixture
def pair(broker, tmp_path):
    gateways = (
        Gateway(tmp_path / "north", sender_site(broker)),
        Gateway(tmp_path / "centre", collector_site(broker)),
    )
    try:
        for gateway in gateways:
            start(gateway)
        yield gateways
    finally:
        for gateway in gateways:
            gateway.kill()
    no_tracebacks(gateways)


def start(gateway):
    gateway.start()

    def is_subscribed():
        link = gateway.link("in")
        return link["state"] == "up" or link["reason"].startswith("connected, ")

    until(is_subscribed, lambda: f"the link is subscribed: {gateway.link('in')}")


def run_client(broker, program, *options, text=""):
    command = [require(program), "-h", LOOPBACK, "-p", str(broker.port), *options]
    timeout_s = scaled_timeout(READY_S)
    return subprocess.run(
        command, input=text, stdout=subprocess.PIPE, text=True, check=True, timeout=timeout_s
    ).stdout


def publish(broker, messages, topic="sensor"):
    lines = "".join(json.dumps(message) + "\n" for message in messages)
    run_client(broker, "mosquitto_pub", "-q", "1", "-t", topic, "-l", text=lines)


def without_clock(quality):
    """Remove the flag that values get if this machine's clock is not synchronised."""
    return describe(of_value(parse(quality)))


def await_tag(collector, tag, value, quality="good"):
    def shown():
        points = collector.points()
        return [
            (points[f"{name}/{tag}"]["value"], without_clock(points[f"{name}/{tag}"]["quality"]))
            for name in ("scans", "values")
        ]

    until(lambda: shown() == [(value, quality)] * 2, lambda: f"{tag} is {value}, {quality}: {shown()}")


def stored(gateway, name):
    """Return the history of a tag: value, quality and time in ms, for values that came with a time."""
    return [row for run in stored_by_run(gateway, name) for row in run]


def stored_by_run(gateway, name):
    records = dump_journal(gateway.state)
    records = [record for record in records if record.stream == records[0].stream]
    return [
        [
            (value, without_clock(describe(quality)), (time_ns or record.batch.received_ns) // 10**6)
            for record in run
            for point, value, quality, time_ns in record.batch.rows()
            if point.name == name and (time_ns or point.device == "pump")
        ]
        for _, run in groupby(records, key=lambda record: record.epoch)
    ]


def test_values_arrive_with_quality_and_time(broker, pair):
    sender, collector = pair
    publish(broker, [{"count": 1, "fixed": 2.5}, {"count": "x"}, {"count": 3}])
    await_tag(collector, "count", 3)
    await_tag(collector, "fixed", 2.5)
    sender.kill()
    await_tag(collector, "fixed", None, "bad/comm-lost")
    looping = {
        "uplinks": sender_site(broker)["uplinks"],
        "publish": [{"uplink": "broker", "topic": "{device}/pump"}],
    }
    collector.configure({**collector_site(broker), **looping})
    assert "a loop in which the gateway reads its own messages" in collector.reload()
    collector.stop()
    sent = stored(sender, "pump/count")
    assert [row[:2] for row in sent] == [(1, "good"), (None, "bad/invalid"), (3, "good")]
    assert stored(collector, "scans/count") == stored(collector, "values/count") == sent


@pytest.mark.kills
def test_a_restored_sender_repeats_its_backlog_and_reuses_its_epoch(broker, pair, tmp_path):
    sender, collector = pair
    config = sender_site(broker)
    sender.stop()
    sender.configure(
        {**config, "uplinks": {"broker": {"kind": "mqtt", "url": f"mqtt://{LOOPBACK}:{free_port()}"}}}
    )
    start(sender)
    publish(broker, [{"count": number} for number in range(100)])
    until(lambda: sender.points()["pump/count"]["value"] == 99, "the sender has a backlog")
    sender.stop()
    sender.configure(config)
    shutil.copytree(sender.state, tmp_path / "image", ignore=shutil.ignore_patterns("*.sock"))
    for number in (100, 101):  # both get the same epoch and sequence number
        start(sender)
        publish(broker, [{"count": number}])
        until(lambda: collector.points()["values/count"]["value"] == number, "the new value")  # noqa: B023
        until(lambda: collector.points()["scans/count"]["value"] == number, "the new value")  # noqa: B023
        if number == 101:  # the backlog may arrive after the new value
            until(lambda: dropped(collector) >= 200, "the repeated backlog is dropped")
        else:
            until(lambda: has_backlog_arrived(sender, collector), "the backlog")
        sender.stop()
        collector.stop()
        shutil.rmtree(sender.state)
        shutil.copytree(tmp_path / "image", sender.state)
        start(collector)
    for name in ("scans", "values"):
        assert sorted(value for value, *_ in stored(collector, f"{name}/count")) == [*range(102)]


def dropped(collector):
    return collector.link("in")["counters"].get("duplicates dropped", 0)


def test_unchanged_values_return_when_the_sender_reconnects(broker, pair):
    _, collector = pair
    publish(broker, [{"count": 1, "fixed": 2.5}])
    await_tag(collector, "fixed", 2.5)
    # Taking over the uplink's client ID closes its connection, and the broker publishes its will.
    run_client(broker, "mosquitto_pub", "-i", "gateway-north", "-t", "x", "-n")
    until(lambda: "bad/comm-lost" in qualities(collector), "the loss is stored")
    await_tag(collector, "fixed", 2.5)


def qualities(gateway):
    return {describe(row[2]) for record in dump_journal(gateway.state) for row in record.batch.rows()}


def test_a_gap_that_the_sender_declares_is_counted_stored_and_published(broker, tmp_path):
    rule = {"uplink": "broker", "topic": "onward/{device}/{tag}", "retain": True}
    config = {**collector_site(broker), "uplinks": sender_site(broker)["uplinks"], "publish": [rule]}
    collector = Gateway(tmp_path / "centre", config)
    now_ms = time.time_ns() // 10**6
    message = {"v": {"count": 8, "fixed": 2.5}, "t": now_ms, "e": 1, "n": 8, "m": {"fixed": 3}}
    older = {
        **message,
        "t": {"count": now_ms + 1, "fixed": now_ms - 1000},
        "n": 4,
        "m": {"fixed": 2, "count": 1},
    }
    try:
        start(collector)
        publish(broker, [message, message], "scans/pump")
        onward = run_client(broker, "mosquitto_sub", "-t", "onward/scans/fixed", "-C", "1")
        assert json.loads(onward)["m"] == 3
        publish(broker, [older], "scans/pump")  # the hub splits it into an older and a current value
        until(lambda: collector.link("in")["counters"].get("values that senders removed") == 6, "the count")
        collector.stop()
    finally:
        collector.kill()
    gaps = [
        (point.tag, count)
        for record in dump_journal(collector.state)
        for (point, *_), count in zip(
            record.batch.rows(), expand_column(record.batch.missing, len(record.batch.values)), strict=True
        )
        if count
    ]
    assert sorted(gaps) == [("count", 1), ("fixed", 2), ("fixed", 3)]
    no_tracebacks([collector])


def has_backlog_arrived(sender, collector):
    sent = set(stored(sender, "pump/count"))
    return all(sent <= set(stored(collector, f"{name}/count")) for name in ("scans", "values"))


@pytest.mark.kills
@pytest.mark.timeout(300)
@pytest.mark.never_repeated
@pytest.mark.parametrize("kills", [2, pytest.param(5, marks=pytest.mark.long)])
def test_kills_of_both_gateways_lose_nothing_and_repeat_almost_nothing(broker, pair, kills):
    sender, collector = pair
    total = 0
    for victim in [collector, sender] * kills:
        publish(broker, [{"count": number} for number in range(total, total + 1500)])
        total += 1500
        victim.kill()
        start(victim)
    publish(broker, [{"count": total}])
    until(
        lambda: {collector.points()[f"{name}/count"]["value"] for name in ("scans", "values")} == {total},
        "the last value",
        within_s=60,
    )
    # The last value may overtake a backlog.
    until(lambda: has_backlog_arrived(sender, collector), "the collector has all of the sender's values")
    sender.stop()
    collector.stop()
    sent = Counter(stored(sender, "pump/count"))
    assert {value for value, *_ in sent} >= set(range(total + 1))
    for name in ("scans", "values"):
        runs = stored_by_run(collector, f"{name}/count")
        assert not sent - Counter(row for run in runs for row in run)
        assert not unexplained_repeats(runs), [len(run) for run in runs]


def unexplained_repeats(runs):
    """Return the rows that were stored again outside the manual's two limits, each with its two places.

    The limits are the messages that were being written at a kill, and those that are no longer remembered.
    A sender that is killed several times before it saves its cursor repeats such old messages.
    """
    remembered = REMEMBERED_MAX - 2 * len(runs)  # a start or stop can add a message without a count
    places, repeats = {}, []
    rows = [
        (row, number, len(run) - index) for number, run in enumerate(runs) for index, row in enumerate(run)
    ]
    for place, (row, number, from_end) in enumerate(rows):
        if (earlier := places.get(row)) is not None:
            _, earlier_number, earlier_from_end = rows[earlier]
            was_being_written = earlier_number < number and earlier_from_end <= UNCOMMITTED_MAX
            if not was_being_written and place - earlier <= remembered:
                repeats.append((rows[earlier], (number, from_end)))
        places[row] = place
    return repeats
