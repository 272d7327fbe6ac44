"""Conformance rigs of the MQTT and Sparkplug uplinks: mosquitto, and a subscriber that is not ours."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from gateway.kit.sparkplug.wire.payload import decode_payload
from tests.support.peers import Broker, mosquitto, require
from tests.system.listeners import PahoListener
from tests.system.waiting import until
from tests.uplink.conformance.rig import Rig

EVERYTHING = "topic readwrite #\n"


class MosquittoRig(Rig):
    """A broker whose access rules can change. The subscriber is anonymous, and the gateway is `node`."""

    keeps_order = True

    def __init__(self, broker: Broker, rules: Path, listener: PahoListener) -> None:
        self.port = broker.port
        self._broker, self._rules, self._listener = broker, rules, listener
        self._settings = (broker.folder / "mosquitto.conf").read_text()

    def _reload(self, *, rules: str = "", settings: str = "") -> None:
        self._rules.write_text(f"{EVERYTHING}user node\n{rules}{EVERYTHING}")
        (self._broker.folder / "mosquitto.conf").write_text(self._settings + settings)
        reloads = self._broker.log.count("Reloading config")
        os.kill(self._broker.pid, signal.SIGHUP)
        until(lambda: self._broker.log.count("Reloading config") > reloads, "the broker's reload")

    def _uplink(self, port):
        url = f"mqtt://127.0.0.1:{port}"
        return {"url": url, "username": "node", "connect_timeout": "2s", "keep_alive": "5s"}

    def refuse_everything(self):
        (passwords := self._broker.folder / "passwords").write_text("")
        self._reload(settings=f"password_file {passwords}\n")
        return "not authorized"

    def accept_everything(self):
        self._reload()


class MqttRig(MosquittoRig):
    def uplink(self, port, folder):
        return {"kind": "mqtt", **self._uplink(port)}

    def rule(self):
        return {"topic": "plant/{device}"}

    def received(self, device):
        counts = [message.json["v"].get("count") for message in self._listener.on(f"plant/{device}")]
        return [count for count in counts if count is not None]

    def refuse_device(self, device):
        self._reload(rules=f"topic deny plant/{device}\n")
        return "not authorized"


class SparkplugRig(MosquittoRig):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._decoded = 0
        self._births, self._counts = {}, {}

    def uplink(self, port, folder):
        return {"kind": "sparkplug", "group": "g", "echo": True, **self._uplink(port)}

    def received(self, device):
        for topic, payload, _ in self._listener.heard[self._decoded :]:
            self._decoded += 1
            _, _, kind, _, *devices = topic.split("/")
            for metric in decode_payload(payload).metrics if kind in {"DBIRTH", "DDATA"} else ():
                if metric.name != "count" or metric.is_null:
                    continue
                if kind == "DBIRTH":
                    self._births[devices[0]] = metric.long_value
                    continue
                counts, born = self._counts.setdefault(devices[0], []), self._births.pop(devices[0], None)
                if not metric.is_historical and born not in {None, metric.long_value, *counts}:
                    counts.append(born)  # a first reading is only in the birth
                counts.append(metric.long_value)
        return list(self._counts.get(device, ()))

    def refuse_device(self, device):
        self._reload(
            rules=f"topic deny spBv1.0/g/DBIRTH/gw/{device}\ntopic deny spBv1.0/g/DDATA/gw/{device}\n"
        )
        return "the broker closes the connection"


@contextmanager
def mosquitto_rig(kind: type[MosquittoRig], folder: Path) -> Iterator[MosquittoRig]:
    """Run a broker and a subscriber, and yield the rig."""
    require("paho")
    rules = folder / "acl"
    rules.write_text(f"{EVERYTHING}user node\n{EVERYTHING}")
    with mosquitto(folder, f"acl_file {rules}") as broker:
        listener = PahoListener(broker.port, "plant/#", "spBv1.0/g/#")
        try:
            yield kind(broker, rules, listener)
        finally:
            listener.close()
