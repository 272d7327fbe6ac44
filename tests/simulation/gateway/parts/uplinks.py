"""The MQTT, Sparkplug and HTTP uplinks, each with one publish rule and its own receiver."""

from __future__ import annotations

import asyncio
import json
import re
from random import Random
from typing import Any, ClassVar

from gateway.kit.sparkplug.wire.payload import Metric, decode_payload
from tests.simulation.gateway.parts import queues
from tests.simulation.gateway.parts.device import DEVICES
from tests.simulation.gateway.parts.part import Config
from tests.simulation.gateway.parts.remote import Remote
from tests.simulation.gateway.peers.broker import SUBSCRIBE, BrokerConnection
from tests.simulation.gateway.story import Site
from tests.simulation.gateway.trace import Fault, Note


class Uplink(Remote):
    """An uplink with a rule for the traced tags. With `only`, the rule selects the tags `a` by that key."""

    weight = 1.5
    choices: ClassVar = {**queues.CHOICES, "only": ("where", "where", "match"), "no_bulk": (True,)}

    def add_uplink(self, config: Config, uplink: Config, rule: Config) -> None:
        config["uplinks"][self.name] = uplink | ({"backoff": {"max": "50s"}} if self.is_retuned else {})
        selection: Config = {"match": list(self.trace.receivers[self.name].tags)}
        if self.options.get("only") == "where":
            selection = {"where": {"group": "a"}}
        config["publish"].append({"uplink": self.name, **selection, **rule, **queues.keys(self.options)})

    async def start(self) -> None:
        tags = tuple(
            name
            for name, tag in self.trace.tags.items()
            if (name.endswith("/a") or "only" not in self.options)
            and (tag.device in DEVICES or "no_bulk" not in self.options)
        )
        self.trace.receivers[self.name] = queues.receiver("rule", tags, self.options)
        await super().start()

    def receive_scan(self, device: str, message: dict[str, Any]) -> None:
        """Record the values of a JSON message for one scan."""
        for tag, number in message["v"].items():
            time_ms, origin = (
                field[tag] if isinstance(field, dict) else field for field in (message["t"], message["ts"])
            )
            quality = message.get("q", {}).get(tag, "good")
            missing = message.get("m", {}).get(tag, 0)
            self.arrive(f"{device}/{tag}", number, quality, time_ms=time_ms, origin=origin, missing=missing)


class BrokerUplink(Uplink):
    choices: ClassVar = {**Uplink.choices, "version": ("3.1.1",)}
    connection: BrokerConnection | None = None

    def add_uplink(self, config: Config, uplink: Config, rule: Config) -> None:
        version = {"version": self.options["version"]} if "version" in self.options else {}
        super().add_uplink(config, {"url": f"mqtt://{self.address}", **version, **uplink}, rule)

    async def talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self.connection is not None:
            self.connection.writer.close()
        connection = self.connection = BrokerConnection(writer, self.on_message)
        connection.after_packet = self.after_packet
        while not writer.is_closing():
            await connection.serve_packet(reader)
            if self.mode == "hangup":
                return

    def after_packet(self, kind: int, body: bytes) -> None:
        """Let a subclass react to a packet."""

    def publish(self, topic: str, payload: bytes) -> bool:
        """Send a message to the gateway. Return whether it is connected and has subscribed."""
        return self.connection is not None and self.connection.publish(topic, payload)

    def on_message(self, topic: str, payload: bytes) -> bool:
        raise NotImplementedError


class Cloud(BrokerUplink):
    """An MQTT broker. It forbids `plant/` in the mode `reject`. Other topics become notes `message`."""

    name, port, share = "cloud", 1883, 0.65
    modes = (*Remote.modes, "reject")
    choices: ClassVar = {**BrokerUplink.choices, "per_scan": (True,), "retain": (True,)}

    def configure(self, config: Config) -> None:
        fields = {"v": "value", "q": "quality", "t": "time", "ts": "time_origin", "u": "unit", "m": "missing"}
        rule = {"topic": "plant/{device}/{tag}", "fields": fields}
        if "per_scan" in self.options:
            rule = {"topic": "plant/{device}"}
        self.add_uplink(config, {"kind": "mqtt"}, rule | {"retain": "retain" in self.options})

    def on_message(self, topic: str, payload: bytes) -> bool:
        root, _, name = topic.partition("/")
        if root != "plant":
            if root != "gateway":
                self.world.note(self.name, "message", (topic, payload))
            return True
        if self.mode == "reject":
            return False
        data = json.loads(payload)
        if "/" in name:
            fields = {"origin": data["ts"], "unit": data["u"], "missing": data.get("m", 0)}
            self.arrive(name, data["v"], data["q"], time_ms=data["t"], **fields)
        else:
            self.receive_scan(name, data)
        return True


class Scada(BrokerUplink):
    """A broker with a Sparkplug host, which announces its STATE and knows metrics only from current births.

    A host that `fails` is reported as offline only when its keep-alive expires. It requests no rebirth.
    """

    name, port = "scada", 1884
    choices: ClassVar = {**BrokerUplink.choices, "aliases": (True,)}
    WILL_S = 80
    is_listening = is_announced = True
    session = 1
    _data_s = 0.0  # when the last DDATA arrived
    _is_known = False  # whether the gateway has had time to store that this host exists

    @classmethod
    def episodes(cls, dice: Random, site: Site) -> list[list[str]]:
        if site["scada"].keys() & {"spill", "full", "max", "keep"}:  # the oracle models one queue's limits
            return super().episodes(dice, site)
        absences = [[f"scada host {how}", "scada host returns"] for how in ("stops", "fails")]
        return [*super().episodes(dice, site), *absences]

    def configure(self, config: Config) -> None:
        aliases = {"aliases": True} if "aliases" in self.options else {}
        self.add_uplink(config, {"kind": "sparkplug", "group": "plant", **aliases}, {})

    async def do_host(self, change: str) -> None:
        if change == "returns" and not self.is_listening:
            self.is_listening, self.session, self._births = True, self.session + 1, {}
            self.trace.faults.append(Fault(self.name, "absent", self._left_s, self.world.now_s()))
            self._announce(is_online=True)
        elif change != "returns" and self.is_listening and self._is_known:
            self.is_listening, self._left_s = False, self.world.now_s()
            self.world.spawn(self._send_will(self.session, self.WILL_S if change == "fails" else 0))

    async def _send_will(self, session: int, after_s: float) -> None:
        await asyncio.sleep(after_s)
        if session == self.session:
            self._announce(is_online=False)

    def _announce(self, *, is_online: bool, retain: bool = False) -> None:
        self.is_announced = is_online
        state = json.dumps({"online": is_online, "timestamp": self.session})
        if self.connection is not None:
            self.connection.publish("spBv1.0/STATE/scada", state.encode(), retain=retain)

    def after_packet(self, kind: int, body: bytes) -> None:
        if kind == SUBSCRIBE and b"/STATE/" in body:
            self._announce(is_online=self.is_announced, retain=True)
            self.world.spawn(self._become_known(self.connection))

    async def _become_known(self, connection: BrokerConnection) -> None:
        await asyncio.sleep(3)
        is_disturbed = any(fault.to_s > self.world.now_s() - 3 for fault in self.trace.faults)
        self._is_known |= not (is_disturbed or connection.writer.is_closing())

    async def heal(self) -> None:
        await super().heal()
        await self.do_host("returns")

    def on_message(self, topic: str, payload: bytes) -> bool:
        levels = topic.split("/")
        kind, device = levels[2], levels[-1]
        if kind == "DDATA":
            self._data_s = self.world.now_s()
        if not self.is_listening or (kind == "DDATA" and self.session > 1 and device not in self._births):
            return True
        if kind == "NBIRTH":
            self._first_readings: dict[str, Note] = {}
            self._births: dict[str, dict[int | str, tuple[str, str]]] = {}
        elif kind == "DDEATH":
            for tag, _ in self._births.pop(device, {}).values():
                self.arrive(tag, None, "bad")
        elif kind in {"DBIRTH", "DDATA"} and device != "actuator":  # its values cannot be traced
            if kind == "DBIRTH":
                self._births[device] = {}
            for metric in decode_payload(payload).metrics:
                self._receive(device, metric, is_birth=kind == "DBIRTH")
        return True

    def _receive(self, device: str, metric: Metric, *, is_birth: bool) -> None:
        pairs = (
            zip(metric.properties.keys, metric.properties.values, strict=True) if metric.properties else ()
        )
        properties = {key: value.string_value or value.int_value for key, value in pairs}
        if is_birth:
            self._births[device][metric.alias or metric.name] = (
                f"{device}/{metric.name}",
                properties.get("engUnit", ""),
            )
        tag, unit = self._births.get(device, {}).get(
            metric.alias or metric.name, ("a metric without a birth", "")
        )
        signed = metric.long_value and (metric.long_value + 2**63) % 2**64 - 2**63
        values = (signed, metric.double_value, metric.string_value)
        number = next((value for value in values if value is not None), None)
        self.arrive(
            tag,
            number,
            properties.get("Detail")
            or {192: "good", 500: "uncertain", 0: "bad"}[properties.get("Quality", 192)],
            time_ms=metric.timestamp,
            origin=properties.get("TimeOrigin", "gateway"),
            unit=unit,
            is_response=is_birth,
            is_historical=bool(metric.is_historical),
        )
        if (
            is_birth
            and self._is_new_node()
            and self._has_original_time(self.trace.arrivals[-1].number, metric.timestamp)
        ):
            self.world.note(self.name, "first reading", self.trace.arrivals[-1])
            self._first_readings[tag] = self.trace.notes[-1]
        elif not is_birth and tag in self._first_readings and not self._is_overtaken():
            note = self._first_readings.pop(tag)
            if metric.is_historical:
                self.trace.notes.remove(note)  # a backlog follows the birth, and must have that reading too

    def _is_overtaken(self) -> bool:
        """Return whether the last arrival is older than an earlier one, like a value that was set aside."""
        *earlier, last = (
            self.trace.values.get(arrival.number)
            for arrival in self.trace.arrivals
            if arrival.receiver == self.name and not arrival.is_response
        )
        return bool(last) and any(
            item and item.tag == last.tag and item.number > last.number for item in earlier
        )

    def _is_new_node(self) -> bool:
        """Return whether the uplink has sent no DDATA since its last start."""
        steps = (
            at_s for at_s, step in self.trace.steps if step == "scada retune" or step.startswith("engineer")
        )
        return self._data_s <= max(self.trace.runs[-1].from_s, *steps, 0)

    def _has_original_time(self, number: object, time_ms: int) -> bool:
        """Return whether a birth has a value with the time of its first reading, so that no DDATA is owed."""
        value = self.trace.values.get(number)
        if value is None or not value.sent_s:
            return False
        offsets_s = {0, *(clock.offset_s for clock in self.trace.clock)}
        return not self.trace.tags[value.tag].scan_s or any(
            abs(time_ms - self.world.to_ms(at_s + offset_s)) < 10
            for at_s in (value.made_s, value.sent_s[0])
            for offset_s in offsets_s
        )


class Rest(Uplink):
    """An HTTP receiver of batches. It responds with 503 if `busy`, and with 422 to tags `b` if `reject`."""

    name, port, share = "rest", 8086, 0.25
    modes = (*Remote.modes, "busy", "reject")

    def configure(self, config: Config) -> None:
        self.add_uplink(config, {"kind": "http", "url": f"http://{self.address}/values"}, {})

    async def talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while True:
            length = re.search(rb"(?i)content-length: *(\d+)", await reader.readuntil(b"\r\n\r\n"))
            body = await reader.readexactly(int(length[1]) if length else 0)
            status = self._store(json.loads(body or "[]"))
            writer.write(b"HTTP/1.1 %d Status\r\nContent-Length: 0\r\n\r\n" % status)
            if self.mode == "hangup":
                return

    def _store(self, messages: list[dict[str, Any]]) -> int:
        if self.mode == "busy":
            return 503
        if self.mode == "reject" and (rejected := [item["v"] for item in messages if "b" in item["v"]]):
            self.world.note(
                self.name, "rejected values", [value for row in rejected for value in row.values()]
            )
            return 422
        for message in messages:
            self.receive_scan(message["device"], message)
        return 200
