"""A site under load, and an account of every value that it delivered."""

from __future__ import annotations

from typing import Any, NamedTuple

import msgspec

from tests.system.listeners import Listener
from tests.system.plant import VALUES, Plant, counting_tags, wrong_values
from tests.system.process import Stored


def site(plant: Plant, broker_port: int, **changes: Any) -> dict[str, Any]:
    """Devices of one plant to one broker, every scan a message."""
    config: dict[str, Any] = {
        "version": 1,
        "gateway": {"name": "gw", "site": "test"},
        "http": {"listen": "127.0.0.1:0"},
        "journal": {"commit": "20ms"},
        "links": {
            "plc": {"driver": "modbus", "transport": "tcp", "host": f"127.0.0.1:{plant.port}",
                    "max_in_flight": 4, "reconnect": {"min": "50ms", "max": "200ms"}},
        },
        "scan": {"fast": "10ms"},
        "devices": {
            f"d{unit}": {"link": "plc", "unit": unit, "tags": counting_tags("fast")} for unit in plant.counts
        },
        "uplinks": {
            "broker": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{broker_port}", "connect_timeout": "2s",
                       "backoff": {"min": "20ms", "max": "100ms"}},
        },
        "publish": [
            {"uplink": "broker", "topic": "plant/{device}", "report": {"on": "scan"},
             "buffer": {"max": "500MB"}},
        ],
    }  # fmt: skip
    config.update(changes)
    return config


class Account(NamedTuple):
    """What a listener heard, by (topic, epoch, seq, part)."""

    payloads: dict[tuple[str, int, int, int], bytes]
    duplicates: int
    heard: int


def account(listener: Listener, *, in_order: bool) -> Account:
    """Duplicates counted; fails where one says something else, or where a device's order is broken."""
    payloads: dict[tuple[str, int, int, int], bytes] = {}
    newest: dict[str, tuple[int, int, int]] = {}
    duplicates = heard = 0
    for one in tuple(listener.heard):
        if not one.topic.startswith("plant/"):
            continue
        heard += 1
        said = one.json
        key = (one.topic, said["e"], said["n"], said.get("p", 0))
        if key in payloads:
            assert payloads[key] == one.payload, f"{key} came twice and says different things"
            duplicates += 1
            continue
        payloads[key] = one.payload
        if in_order:
            before = newest.get(one.topic, (0, 0, 0))
            assert key[1:] > before, f"{one.topic}: {key[1:]} came first after {before}"
            newest[one.topic] = key[1:]
    return Account(payloads, duplicates, heard)


def check_against(records: list[Stored], found: Account, plant: Plant) -> int:
    """Every committed record was heard, and says what the plant served; how many there are."""
    missing = []
    for record in records:
        device = record.batch.layout.device
        key = (f"plant/{device}", record.epoch, record.seq, 0)
        payload = found.payloads.get(key)
        if payload is None:
            missing.append(key)
    assert not missing, (
        f"{len(missing)} of {len(records)} committed records never arrived: {missing[:5]} … {missing[-5:]}"
    )
    check_values(found, plant)
    return len(records)


def check_values(found: Account, plant: Plant) -> None:
    """Each good row is one the plant served; a row without values says that it is bad."""
    for (topic, *_), payload in found.payloads.items():
        said = msgspec.json.decode(payload)
        device = topic.rpartition("/")[2]
        unit = int(device[1:])
        if "q" in said:
            assert set(said["q"]) == set(said["v"]), said
            assert all(value is None for value in said["v"].values()), said
            continue
        assert len(said["v"]) == VALUES + 1
        assert not wrong_values(device, said["v"], unit=unit, served=plant.counts[unit])
