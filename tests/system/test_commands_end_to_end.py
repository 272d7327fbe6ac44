"""Commands over MQTT from an operator station to the plant, verified by the writes that the
plant receives.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import pytest

from tests.support.peers import Broker, mosquitto, require
from tests.system.command_site import WRITABLE, await_values, site
from tests.system.listeners import PahoListener, ReceivedMessage
from tests.system.plant import CountingUnits
from tests.system.process import Gateway, no_tracebacks
from tests.system.waiting import Background, until


class Rig(NamedTuple):
    """All components that a command passes through."""

    plant: CountingUnits
    broker: Broker
    gateway: Gateway
    station: PahoListener
    device: str = "d1"

    def send(self, tag: str, payload: object, *, prefix: str = "plant", **options: Any) -> None:
        """Publish a command."""
        self.station.publish(f"{prefix}/{self.device}/{tag}/set", payload, **options)

    def send_at_once(self, *commands: tuple[str, object]) -> None:
        """Publish several commands without waiting for acknowledgements."""
        for tag, payload in commands:
            self.station.client.publish(f"plant/{self.device}/{tag}/set", msgspec.json.encode(payload), qos=1)

    def replies_to(self, tag: str, identity: str, *, prefix: str = "plant") -> list[Any]:
        """Return the replies to a command ID so far."""
        replies = [message.json for message in self.station.on(f"{prefix}/{self.device}/{tag}/ack")]
        return [reply for reply in replies if reply["id"] == identity]

    def final(self, tag: str, identity: str, *, prefix: str = "plant", count: int = 1) -> Any:
        """Wait for the `count`th final reply and return it."""

        def find_reply() -> Any:
            replies = [
                reply for reply in self.replies_to(tag, identity, prefix=prefix) if reply["outcome"] in FINAL
            ]
            return replies[count - 1] if len(replies) >= count else None

        return until(find_reply, f"answer {count} to {identity}\n{self.gateway.log}")

    def await_verified(self, tag: str, identity: str, *, prefix: str = "plant") -> None:
        """Wait for the "verified" reply, after which the next command to the tag is not queued."""

        def is_verified() -> bool:
            return any(
                reply["outcome"] == "verified" for reply in self.replies_to(tag, identity, prefix=prefix)
            )

        until(is_verified, f"{identity} verified")
        assert self.audited_outcomes(identity) == ["accepted", "verified"]

    def written(self, register: int) -> list[int]:
        """Return the values written to a register."""
        return [value for _unit, number, value in self.plant.writes if number == register]

    def audited_outcomes(self, identity: str, stem: str = "commands") -> list[str]:
        """Return the audited outcomes of a command ID."""
        return [line["outcome"] for line in self.gateway.audit(stem) if line["id"] == identity]


FINAL = {"verified", "rejected", "expired", "unknown", "sent"}


@pytest.fixture(scope="module")
def rig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Rig]:
    """One gateway for all the tests that do not stop it."""
    require("paho")
    background = Background()
    folder = tmp_path_factory.mktemp("commands")
    plant = CountingUnits(background)
    plant.start()
    with mosquitto(folder) as broker:
        config = site(plant, broker.port)
        config["links"]["hasty"] = {**config["links"]["plc"], "timeout": "400ms", "socket": 2}
        tags = {name: WRITABLE[name] for name in ("plain", "pump")}
        config["devices"]["hasty"] = {"link": "hasty", "unit": 1, "tags": tags}
        gateway = Gateway(folder, config)
        station = PahoListener(
            broker.port, "plant/+/+/ack", "strict/+/+/ack", "stricter/+/+/ack", "gateway/#", name="station"
        )
        try:
            gateway.start()
            await_values(gateway)
            gateway.await_good()
            yield Rig(plant, broker, gateway, station)
        finally:
            gateway.kill()
            station.close()
            background.close()
    no_tracebacks([gateway])


pytestmark = [pytest.mark.interop, pytest.mark.kills]


def test_a_good_command_is_accepted_sent_and_verified(rig: Rig) -> None:
    rig.send("sp", {"id": "good-1", "v": 1234})
    reply = rig.final("sp", "good-1")
    until(lambda: len(rig.replies_to("sp", "good-1")) == 3, "three replies")
    assert [answer["outcome"] for answer in rig.replies_to("sp", "good-1")] == [
        "accepted",
        "sent",
        "verified",
    ], reply
    assert rig.written(100)[-1:] == [1234]
    assert rig.audited_outcomes("good-1") == ["accepted", "verified"]
    until(lambda: rig.gateway.points()["d1/sp"]["value"] == 1234, "the value to be read")


def test_zero_is_written_and_a_float_is_one_write(rig: Rig) -> None:
    rig.send("plain", {"id": "zero", "v": 0})
    assert rig.final("plain", "zero")["outcome"] == "sent"
    assert rig.written(101)[-1:] == [0]
    before = len(rig.plant.writes)
    rig.send("wide", {"id": "wide", "v": 1.5})
    assert rig.final("wide", "wide")["outcome"] in {"sent", "verified"}
    rig.await_verified("wide", "wide")
    assert rig.plant.writes[before:] == [(1, 102, 0x3FC0), (1, 103, 0)]
    rig.send("pump", {"id": "pump", "v": True})
    assert rig.final("pump", "pump")["outcome"] == "sent"
    assert rig.written(10_000)[-1:] == [1]


def test_calculated_tag_is_inverted_validated_and_read_back_in_its_unit(rig: Rig) -> None:
    rig.send("hz", {"id": "hz-1", "v": 20.5})
    reply = rig.final("hz", "hz-1")
    rig.await_verified("hz", "hz-1")
    assert rig.written(106)[-1:] == [245]
    until(lambda: ("verified", 20.5) in [(r["outcome"], r.get("v")) for r in rig.replies_to("hz", "hz-1")],
          f"the value read back, after {reply}")  # fmt: skip
    until(lambda: rig.gateway.points()["d1/hz"]["value"] == 20.5, "the value to be read")
    rig.send("hz", {"id": "hz-2", "v": 50.5})
    assert "above 50" in rig.final("hz", "hz-2")["reason"]
    rig.send("hz", {"id": "hz-3", "v": -4.5})  # -5 in the register
    assert rig.final("hz", "hz-3")["outcome"] == "rejected"
    assert rig.written(106)[-1:] == [245]


@pytest.mark.parametrize(
    ("identity", "tag", "payload", "reason"),
    [
        ("range", "sp", {"id": "range", "v": 3001}, "above 3000"),
        ("type", "sp", {"id": "type", "v": "fast"}, "expected an integer"),
        ("bool", "plain", {"id": "bool", "v": True}, "expected an integer"),
        ("fraction", "plain", {"id": "fraction", "v": 1.5}, "expected an integer"),
        ("huge", "plain", {"id": "huge", "v": 70_000}, "70000"),
        ("readonly", "count", {"id": "readonly", "v": 1}, "read-only"),
        ("novalue", "sp", {"id": "novalue"}, "v"),
    ],
)
def test_invalid_command_is_rejected_with_a_reason(
    rig: Rig, identity: str, tag: str, payload: dict[str, Any], reason: str
) -> None:
    before = len(rig.plant.writes)
    rig.send(tag, payload)
    reply = rig.final(tag, identity)
    assert reply["outcome"] == "rejected"
    assert reason in reply["reason"], reply
    assert len(rig.plant.writes) == before
    until(
        lambda: "rejected" in rig.audited_outcomes(identity, "refused") + rig.audited_outcomes(identity),
        "an audit line",
    )


def test_an_unknown_tag_is_rejected_on_its_own_topic(rig: Rig) -> None:
    rig.send("nosuch", {"id": "nothing", "v": 1})
    reply = rig.station.wait_for(lambda message: message.topic == "plant/d1/nosuch/ack", "an answer").json
    assert reply["outcome"] == "rejected"
    assert "nosuch" in reply["reason"]
    until(lambda: rig.gateway.audit("refused")[-1]["target"] == "d1/nosuch", "an audit line")


def test_malformed_json_is_rejected_and_audited(rig: Rig) -> None:
    before = len(rig.plant.writes)
    reply_count = len(rig.station.on("plant/d1/sp/ack"))
    rig.send("sp", b'{"id": "broken", "v": ')
    reply = until(lambda: rig.station.on("plant/d1/sp/ack")[reply_count:], "an answer")[0].json
    assert reply["outcome"] == "rejected"
    assert "JSON" in reply["reason"]
    assert len(rig.plant.writes) == before
    until(lambda: rig.gateway.audit("refused")[-1]["target"] == "d1/sp", "an audit line")


@pytest.mark.parametrize(
    ("payload", "reason"),
    [
        (b"stop", "not JSON"),
        (b'{"v": "\xff"}', "not UTF-8"),
        (b'{"v": 1e999}', "expected an integer"),
        (b'{"v": NaN}', "found NaN, which is not JSON"),
        (b'{"v": Infinity}', "found Infinity, which is not JSON"),
        (b"[" * 60_000, "nested too deeply"),
        (b'{"v":' * 9_000 + b"1" + b"}" * 9_000, "nested too deeply"),
        (b'{"v": ' + b"1" * 60_000 + b"}", "with too many digits"),
        (b"1" * 1_000_000, "1000000 bytes, expected at most 65536"),
        (b"", "not JSON"),
    ],
    ids=["text", "bytes", "beyond", "nan", "infinity", "lists", "objects", "digits", "megabyte", "nothing"],
)
def test_malformed_payload_is_rejected_counted_and_writes_nothing(
    rig: Rig, payload: bytes, reason: str
) -> None:
    writes, reply_count = len(rig.plant.writes), len(rig.station.on("plant/d1/sp/ack"))
    rejected = rig.gateway.status()["commands"]["rejected_total"]
    rig.send("sp", payload)
    reply = until(lambda: rig.station.on("plant/d1/sp/ack")[reply_count:], "an answer")[0].json
    assert (reply["outcome"], reason in reply["reason"]) == ("rejected", True), reply
    assert len(reply["reason"]) < 300
    until(lambda: rig.gateway.status()["commands"]["rejected_total"] == rejected + 1, "it to be counted")
    assert len(rig.plant.writes) == writes
    assert rig.gateway.uplink()["state"] == "up"


def test_age_is_verified_if_the_rule_requires_it(rig: Rig) -> None:
    before = len(rig.plant.writes)
    now_ms = time.time_ns() // 1_000_000
    rig.send("sp", {"id": "no-age", "v": 1}, prefix="strict")
    reply = rig.final("sp", "no-age", prefix="strict")
    assert reply["outcome"] == "rejected"
    assert "age cannot be verified" in reply["reason"]
    rig.send("sp", {"id": "long-expiry", "v": 1}, prefix="strict", expiry_s=3600)
    assert rig.final("sp", "long-expiry", prefix="strict")["outcome"] == "rejected"
    # without age_proof: live_delivery an expiry proves nothing
    rig.send("sp", {"id": "expiry-only", "v": 1}, prefix="stricter", expiry_s=30)
    assert "age cannot be verified" in rig.final("sp", "expiry-only", prefix="stricter")["reason"]
    rig.send("sp", {"id": "old", "v": 1, "t": now_ms - 60_000}, prefix="strict")
    reply = rig.final("sp", "old", prefix="strict")
    # with an unsynchronised clock the age is unknown, so the command is rejected
    synchronised = rig.gateway.status()["time_synchronised"]
    assert reply["outcome"] == ("expired" if synchronised else "rejected"), reply
    assert len(rig.plant.writes) == before
    rig.send("sp", {"id": "live", "v": 77}, prefix="strict", expiry_s=30)
    rig.final("sp", "live", prefix="strict")
    rig.await_verified("sp", "live", prefix="strict")
    assert rig.written(100)[-1:] == [77]


def test_duplicate_id_gets_the_same_reply_and_is_not_executed(rig: Rig) -> None:
    rig.send("sp", {"id": "once", "v": 500})
    until(lambda: len(rig.replies_to("sp", "once")) == 3, "three replies")
    assert rig.audited_outcomes("once") == ["accepted", "verified"]
    before = len(rig.plant.writes)
    reply_count = len(rig.replies_to("sp", "once"))
    rig.send("sp", {"id": "once", "v": 500})
    until(lambda: len(rig.replies_to("sp", "once")) > reply_count, "the answer again")
    assert rig.replies_to("sp", "once")[-1]["outcome"] == "verified"
    rig.send("sp", {"id": "once", "v": 600})
    until(lambda: "was already used" in rig.replies_to("sp", "once")[-1].get("reason", ""), "a refusal")
    assert len(rig.plant.writes) == before


def test_device_exception_is_rejected_and_timeout_is_unknown(rig: Rig) -> None:
    rig.plant.refuses_writes = True
    rig.send("plain", {"id": "refused", "v": 5})
    assert rig.final("plain", "refused")["outcome"] == "rejected"
    rig.plant.refuses_writes = False
    rig = rig._replace(device="hasty")
    rig.plant.is_silent_on_write = True
    before = len(rig.written(101))
    rig.send("plain", {"id": "silent", "v": 6})
    assert rig.final("plain", "silent")["outcome"] == "unknown"
    until(lambda: len(rig.written(101)) > before, "the write at the plant")
    assert len(rig.written(101)) == before + 1, "a command is never tried twice"
    rig.plant.is_silent_on_write = False
    assert rig.audited_outcomes("silent") == ["accepted", "unknown"]


def test_rapid_set_points_are_queued_in_order_and_switch_is_busy(rig: Rig) -> None:
    rig = rig._replace(device="hasty")
    rig.plant.is_silent_on_write = True  # each write takes the full timeout
    before = len(rig.written(101))
    rig.send_at_once(
        *(("plain", {"id": f"quick-{value}", "v": value}) for value in (11, 12, 13)),
        ("pump", {"id": "on", "v": True}),
        ("pump", {"id": "again", "v": True}),
    )
    assert "is busy with the command on" in rig.final("pump", "again")["reason"]
    assert rig.final("pump", "on")["outcome"] == "unknown"
    assert rig.final("plain", "quick-13")["outcome"] == "unknown"
    until(lambda: rig.written(101)[before:] == [11, 12, 13], lambda: f"three writes: {rig.written(101)}")
    rig.plant.is_silent_on_write = False
    assert rig.audited_outcomes("quick-13") == ["accepted", "accepted", "unknown"], (
        "waiting, sent, unanswered"
    )


def test_a_command_while_its_link_is_down_is_rejected(rig: Rig) -> None:
    rig.plant.stop()
    until(lambda: rig.gateway.link("plc")["state"] != "up", "the link to go")
    rig.send("plain", {"id": "down", "v": 5})
    reply = rig.final("plain", "down")
    assert reply["outcome"] == "rejected"
    assert "offline" in reply["reason"], reply
    rig.plant.start()
    rig.gateway.await_good("d1/*")
    assert 5 not in rig.written(101)[-1:]


def test_counts_and_the_last_command_are_in_the_status(rig: Rig) -> None:
    rig.send("sp", {"id": "counted", "v": 9})
    before = rig.gateway.status()["commands"]
    rig.await_verified("sp", "counted")
    until(lambda: rig.gateway.status()["commands"]["last"] == "d1/sp = 9 verified", "the last command")
    assert rig.gateway.status()["commands"]["verified_total"] >= before["verified_total"]


# Tests that stop the gateway


@pytest.fixture
def own(
    tmp_path: Path, background: Background, plant: CountingUnits, make_gateway: Callable[..., Gateway]
) -> Iterator[Callable[..., Rig]]:
    """A factory for a dedicated rig whose gateway is not yet started."""
    require("paho")
    with mosquitto(tmp_path, "persistence true") as broker:

        def make(**link: Any) -> Rig:
            gateway = make_gateway(site(plant, broker.port, **link))
            station = PahoListener(broker.port, "plant/+/+/ack", "strict/+/+/ack", name="station")
            background.at_end.append(station.close)
            return Rig(plant, broker, gateway, station)

        yield make


def test_retained_and_queued_commands_are_not_executed_at_startup(own: Callable[..., Rig]) -> None:
    rig = own()
    rig.send("sp", {"id": "kept", "v": 11}, retain=True)
    rig.gateway.start()
    await_values(rig.gateway)
    rig.send("sp", {"id": "kept-live", "v": 12}, retain=True)  # delivered live, with the retain flag set
    reply = rig.final("sp", "kept-live")
    assert reply["outcome"] == "rejected"
    assert "retained" in reply["reason"]
    assert rig.gateway.stop()[0] == 0
    rig.send("sp", {"id": "away", "v": 13})  # published while the gateway is stopped
    rig.gateway.start()
    await_values(rig.gateway)
    rig.send("sp", {"id": "now", "v": 14})
    rig.await_verified("sp", "now")
    assert rig.written(100) == [14]
    assert not rig.replies_to("sp", "kept")
    assert not rig.replies_to("sp", "away")


def test_oversized_payload_is_rejected_without_disconnecting(own: Callable[..., Rig]) -> None:
    """MQTT 3.1.1 has no maximum packet size, so the broker sends the whole payload."""
    rig = own()
    config = site(rig.plant, rig.broker.port)
    config["uplinks"]["broker"]["version"] = "3.1.1"
    rig.gateway.configure(config)
    rig.gateway.start()
    await_values(rig.gateway)
    rig.send("plain", b"1" * 3_000_000)
    reply = rig.station.wait_for(lambda message: message.topic == "plant/d1/plain/ack", "an answer").json
    assert (reply["outcome"], "3000000 bytes" in reply["reason"]) == ("rejected", True), reply
    rig.send("plain", {"id": "next", "v": 7})
    assert rig.final("plain", "next")["outcome"] == "sent"
    assert rig.written(101) == [7]
    assert rig.gateway.log.count("link is up") <= 2, "one to the device and one to the broker"


@pytest.mark.never_repeated
def test_command_interrupted_by_kill_is_unknown_and_not_repeated(
    own: Callable[..., Rig],
) -> None:
    rig = own(timeout="30s")
    rig.gateway.start()
    await_values(rig.gateway)
    rig.plant.is_silent_on_write = True
    rig.send("plain", {"id": "interrupted", "v": 42})
    until(lambda: rig.written(101) == [42], "the write at the plant")
    rig.gateway.kill()
    assert rig.audited_outcomes("interrupted") == ["accepted"]
    rig.plant.is_silent_on_write = False
    rig.gateway.start()
    await_values(rig.gateway)
    rig.send("plain", {"id": "interrupted", "v": 42})
    reply: ReceivedMessage | Any = rig.final("plain", "interrupted")
    assert reply["outcome"] == "unknown"
    assert "when the gateway stopped" in reply["reason"]
    assert rig.written(101) == [42]
    assert rig.audited_outcomes("interrupted") == ["accepted", "unknown"]


def test_stop_during_a_command_replies_and_exits_promptly(own: Callable[..., Rig]) -> None:
    rig = own(timeout="30s")
    rig.gateway.start()
    await_values(rig.gateway)
    rig.plant.is_silent_on_write = True
    rig.send("plain", {"id": "stopped", "v": 43})
    until(lambda: rig.written(101) == [43], "the write at the plant")
    assert rig.gateway.stop()[0] == 0
    assert rig.audited_outcomes("stopped") == ["accepted", "unknown"]
    assert rig.final("plain", "stopped")["outcome"] == "unknown"
