"""Documents translated by maps in a real gateway that is killed repeatedly."""

from __future__ import annotations

import json
import random
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.support.peers import mosquitto, require
from tests.system.documents import document_rig
from tests.system.documents.document_rig import command, count_delivered_files, drop
from tests.system.listeners import PahoListener
from tests.system.process import Gateway
from tests.system.waiting import until

KILLS = 3
RESULTS = 4  # in each report
MAP = """
map: {title: Results, sources: [{title: ours, address: "https://lab.example"}]}
read:
  type: hl7v2
  when: {MSH-9.1: ORU}
  each: OBX
  fields:
    report: MSH-10
    number: OBX-1
    status: {at: OBX-11, values: {F: final%s}}
write:
  - topic: "lab/{number}"
cases:
  - {name: none, example: computed, given: ["MSH|^~\\\\&|||||||ADT^A01"], expect: {}}
"""


def report(number: int, *, status: str = "F") -> bytes:
    """Return a report with several results. Only its PID segment identifies the patient."""
    results = "".join(f"OBX|{index}|NM|K||4.1||||||{status}\r" for index in range(1, RESULTS + 1))
    return (
        f"MSH|^~\\&|LAB||GW||20260101||ORU^R01|C{number}|P|2.5\rPID|||886420133||DOE^JANE\r{results}".encode()
    )


def results_of(number: int, *, status: str = "final") -> Counter[bytes]:
    """Return the map's expected output for a report."""
    return Counter(
        json.dumps(
            {"report": f"C{number}", "number": str(index), "status": status}, separators=(",", ":")
        ).encode()
        for index in range(1, RESULTS + 1)
    )


def site(folder: Path) -> dict[str, Any]:
    """Return a configuration with one source. `lab` gets results, and `archive` gets complete documents."""
    config = document_rig.site(folder)
    config["documents"]["routes"] = [{"to": "archive"}, {"to": "lab", "map": "results"}]
    return config


def write_map(gateway: Gateway, *, more: str = "") -> None:
    """Write a site-specific map to the configuration directory."""
    file = gateway.config_dir / "maps" / "documents" / "lab" / "results.yaml"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(MAP % more)


@pytest.mark.kills
@pytest.mark.never_repeated
def test_each_result_arrives_exactly_once_despite_kills(
    tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    gateway = make_gateway(site(tmp_path))
    write_map(gateway)
    chance = random.Random(8)
    count = 0
    for _ in range(KILLS):
        for _ in range(12):
            drop(tmp_path / "in", f"{count}.hl7", report(count))
            count += 1
        target = len(count_delivered_files(tmp_path / "lab")) + chance.randrange(
            1, 10 * RESULTS
        )  # fewer than will arrive
        gateway.start()
        until(lambda wanted=target: len(count_delivered_files(tmp_path / "lab")) >= wanted, "some deliveries")
        gateway.kill()
    gateway.start()
    until(lambda: len(count_delivered_files(tmp_path / "lab")) == count * RESULTS, "all results")
    until(lambda: len(count_delivered_files(tmp_path / "archive")) == count, "all reports")
    assert count_delivered_files(tmp_path / "lab") == sum(
        (results_of(number) for number in range(count)), Counter()
    )
    assert count_delivered_files(tmp_path / "archive") == Counter(report(number) for number in range(count))
    assert gateway.stop()[0] == 0
    assert "DOE" not in gateway.logs()


@pytest.mark.kills
def test_untranslatable_document_is_dead_lettered_and_can_be_retried(
    tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    gateway = make_gateway(site(tmp_path))
    write_map(gateway)
    gateway.start()
    drop(tmp_path / "in", "1.hl7", report(1, status="P"))
    drop(tmp_path / "in", "2.hl7", report(2))
    drop(tmp_path / "in", "3.hl7", report(3).replace(b"ORU^R01", b"ADT^A01"))  # the map does not apply to it
    until(lambda: len(count_delivered_files(tmp_path / "archive")) == 3, "all in the archive")
    until(lambda: count_delivered_files(tmp_path / "lab") == results_of(2), "the good one")

    def outcomes() -> list[dict[str, Any]]:
        return [json.loads(line)["outcomes"] for line in command(gateway, "list", "--json").splitlines()]

    def is_all_noted() -> bool:
        return all(outcome["state"] != "waiting" for document in outcomes() for outcome in document.values())

    until(is_all_noted, "what became of each")
    listed = outcomes()
    assert listed[0]["lab"] == {
        "state": "refused",
        "reason": "map results: OBX-11: expected one of F",
        "maps": ["results"],
    }
    assert [("lab" in document, document["archive"]) for document in listed] == [
        (True, {"state": "delivered"}),
        (True, {"state": "delivered"}),
        (False, {"state": "delivered"}),
    ]
    assert "lab: delivered by results" in command(gateway, "list")

    write_map(gateway, more=", P: preliminary")
    assert "configuration applied" in gateway.reload()
    command(gateway, "retry", "lab")
    expected = results_of(1, status="preliminary") + results_of(2)
    until(lambda: count_delivered_files(tmp_path / "lab") == expected, "the one that was put aside")

    command(gateway, "replay", "lab", "--where", "MSH-10=C2")  # translated again, under new file names
    until(lambda: count_delivered_files(tmp_path / "lab") == expected + results_of(2), "it again")
    # the complete document is never sent to a destination for results
    command(gateway, "replay", "lab", "--where", "MSH-10=C3", "--ignore-routes")
    until(
        lambda: (
            "no route sends this document to this destination" in command(gateway, "list", "--for", "lab")
        ),
        "a refusal",
    )
    assert count_delivered_files(tmp_path / "lab") == expected + results_of(2)

    write_map(gateway, more=", P: preliminary, [")
    assert "results.yaml:" in gateway.reload()
    assert "the previous one stays active" in gateway.log
    assert gateway.stop()[0] == 0
    assert "DOE" not in gateway.logs()


@pytest.mark.interop
@pytest.mark.kills
def test_map_output_survives_broker_outage_and_gateway_kill(
    tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    with mosquitto(tmp_path, "persistence true\n") as broker:
        config = site(tmp_path)
        url = f"mqtt://127.0.0.1:{broker.port}"
        config["uplinks"] = {
            "cloud": {"kind": "mqtt", "url": url, "backoff": {"min": "20ms", "max": "100ms"}}
        }
        config["documents"]["routes"] = [{"to": "archive"}, {"to": "cloud", "map": "results"}]
        del config["documents"]["destinations"]["lab"]
        gateway = make_gateway(config)
        write_map(gateway)
        listener = PahoListener(broker.port, "lab/#")
        try:
            gateway.start()
            gateway.await_connected("cloud")
            drop(tmp_path / "in", "0.hl7", report(0))
            until(lambda: count_received(listener) == messages_of(0), "the first report")
            until(lambda: queue(gateway, "cloud")["waiting"] == 0, "its acknowledgement")

            broker.stop()
            for number in (1, 2, 3):
                drop(tmp_path / "in", f"{number}.hl7", report(number))
            until(lambda: len(count_delivered_files(tmp_path / "archive")) == 4, "all in the archive")
            until(lambda: queue(gateway, "cloud")["state"] == "waiting", "a reason")
            assert queue(gateway, "cloud")["waiting"] == 3
            gateway.kill()
            gateway.start()
            broker.start()
            expected = messages_of(0, 1, 2, 3)
            until(lambda: count_received(listener).keys() == expected.keys(), "the others")
            until(lambda: queue(gateway, "cloud")["waiting"] == 0, "an empty queue")
            # The kill may lose the last acknowledgements on disk; only those messages are resent.
            assert (count_received(listener) - expected).keys() <= messages_of(0).keys()
        finally:
            listener.close()


def count_received(listener: PahoListener) -> Counter[tuple[str, bytes]]:
    """Count the messages received so far."""
    return Counter((message.topic, message.payload) for message in tuple(listener.heard))


def messages_of(*reports: int) -> Counter[tuple[str, bytes]]:
    """Return the map's expected (topic, payload) pairs for these reports."""
    payloads = [payload for number in reports for payload in results_of(number)]
    return Counter((f"lab/{json.loads(payload)['number']}", payload) for payload in payloads)


def queue(gateway: Gateway, name: str) -> Any:
    """Return the status of a destination."""
    queues = gateway.status()["services"]["documents"]["destinations"]
    return next(destination for destination in queues if destination["name"] == name)
