"""Documents that maps translate on their way, through a real gateway that is killed again and again."""

from __future__ import annotations

import json
import random
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.peers import mosquitto, require
from tests.system import document_rig
from tests.system.document_rig import arrived, command, drop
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
    """One with several results, of a patient who is in none of them."""
    results = "".join(f"OBX|{one}|NM|K||4.1||||||{status}\r" for one in range(1, RESULTS + 1))
    return (
        f"MSH|^~\\&|LAB||GW||20260101||ORU^R01|C{number}|P|2.5\rPID|||886420133||DOE^JANE\r{results}".encode()
    )


def results_of(number: int, *, status: str = "final") -> Counter[bytes]:
    """What the map writes of a report."""
    return Counter(
        json.dumps(
            {"report": f"C{number}", "number": str(one), "status": status}, separators=(",", ":")
        ).encode()
        for one in range(1, RESULTS + 1)
    )


def site(folder: Path) -> dict[str, Any]:
    """One source; `lab` gets results, `archive` whole documents."""
    found = document_rig.site(folder)
    found["documents"]["routes"] = [{"to": "archive"}, {"to": "lab", "map": "results"}]
    return found


def write_map(gateway: Gateway, *, more: str = "") -> None:
    """The site's own, as people keep them."""
    file = gateway.config_dir / "maps" / "documents" / "lab" / "results.yaml"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(MAP % more)


@pytest.mark.long
@pytest.mark.kills
def test_each_result_arrives_once_however_often_the_gateway_is_killed(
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
        wanted = len(arrived(tmp_path / "lab")) + chance.randrange(1, 10 * RESULTS)  # fewer than come
        gateway.start()
        until(lambda wanted=wanted: len(arrived(tmp_path / "lab")) >= wanted, "some deliveries")
        gateway.kill()
    gateway.start()
    until(lambda: len(arrived(tmp_path / "lab")) == count * RESULTS, "all results")
    until(lambda: len(arrived(tmp_path / "archive")) == count, "all reports")
    assert arrived(tmp_path / "lab") == sum((results_of(number) for number in range(count)), Counter())
    assert arrived(tmp_path / "archive") == Counter(report(number) for number in range(count))
    assert gateway.stop()[0] == 0
    assert "DOE" not in gateway.logs()


@pytest.mark.kills
def test_what_a_map_cannot_translate_is_put_aside_until_the_map_can(
    tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    gateway = make_gateway(site(tmp_path))
    write_map(gateway)
    gateway.start()
    drop(tmp_path / "in", "1.hl7", report(1, status="P"))
    drop(tmp_path / "in", "2.hl7", report(2))
    drop(tmp_path / "in", "3.hl7", report(3).replace(b"ORU^R01", b"ADT^A01"))  # the map is not for it
    until(lambda: len(arrived(tmp_path / "archive")) == 3, "all in the archive")
    until(lambda: arrived(tmp_path / "lab") == results_of(2), "the good one")

    def outcomes() -> list[dict[str, Any]]:
        return [json.loads(line)["outcomes"] for line in command(gateway, "list", "--json").splitlines()]

    def is_all_noted() -> bool:
        return all(one["state"] != "waiting" for each in outcomes() for one in each.values())

    until(is_all_noted, "what became of each")
    listed = outcomes()
    assert listed[0]["lab"] == {
        "state": "refused",
        "reason": "map results: OBX-11: expected one of F",
        "maps": ["results"],
    }
    assert [("lab" in one, one["archive"]) for one in listed] == [
        (True, {"state": "delivered"}),
        (True, {"state": "delivered"}),
        (False, {"state": "delivered"}),
    ]
    assert "lab: delivered by results" in command(gateway, "list")

    write_map(gateway, more=", P: preliminary")
    assert "taken over" in gateway.reload()
    command(gateway, "retry", "lab")
    both = results_of(1, status="preliminary") + results_of(2)
    until(lambda: arrived(tmp_path / "lab") == both, "the one that was put aside")

    command(gateway, "replay", "lab", "--where", "MSH-10=C2")  # translated anew, under names of its own
    until(lambda: arrived(tmp_path / "lab") == both + results_of(2), "it again")
    command(gateway, "replay", "lab", "--where", "MSH-10=C3")  # never whole where only results go
    until(lambda: "no route takes it there" in command(gateway, "list", "--for", "lab"), "a refusal")
    assert arrived(tmp_path / "lab") == both + results_of(2)

    write_map(gateway, more=", P: preliminary, [")
    assert "results.yaml:" in gateway.reload()
    assert "the old one stays" in gateway.log
    assert gateway.stop()[0] == 0
    assert "DOE" not in gateway.logs()


@pytest.mark.long
@pytest.mark.interop
@pytest.mark.kills
def test_what_a_map_writes_reaches_a_broker_that_was_away_and_a_gateway_that_was_killed(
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
            until(lambda: heard(listener) == messages_of(0), "the first report")
            until(lambda: queue(gateway, "cloud")["waiting"] == 0, "its acknowledgement")

            broker.stop()
            for number in (1, 2, 3):
                drop(tmp_path / "in", f"{number}.hl7", report(number))
            until(lambda: len(arrived(tmp_path / "archive")) == 4, "all in the archive")
            until(lambda: queue(gateway, "cloud")["state"] == "waiting", "a reason")
            assert queue(gateway, "cloud")["waiting"] == 3
            gateway.kill()
            gateway.start()
            broker.start()
            wanted = messages_of(0, 1, 2, 3)
            until(lambda: heard(listener).keys() == wanted.keys(), "the others")
            until(lambda: queue(gateway, "cloud")["waiting"] == 0, "an empty queue")
            # The kill may take back the last acknowledgements on disk: only what they were for comes again
            assert (heard(listener) - wanted).keys() <= messages_of(0).keys()
        finally:
            listener.close()


def heard(listener: PahoListener) -> Counter[tuple[str, bytes]]:
    """What came so far."""
    return Counter((one.topic, one.payload) for one in tuple(listener.heard))


def messages_of(*reports: int) -> Counter[tuple[str, bytes]]:
    """What the map writes of them, with its topics."""
    found = [one for number in reports for one in results_of(number)]
    return Counter((f"lab/{json.loads(one)['number']}", one) for one in found)


def queue(gateway: Gateway, name: str) -> Any:
    """One destination of the status."""
    queues = gateway.status()["services"]["documents"]["destinations"]
    return next(one for one in queues if one["name"] == name)
