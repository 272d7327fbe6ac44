"""The demo's MQTT broker: mosquitto if it is installed, otherwise an embedded broker.

Either runs as a separate process on loopback with a generated configuration. It counts as ready when it
responds to a CONNECT, not when its port is open. docs/development/mqtt.md explains the choice.
"""

from __future__ import annotations

import enum
import importlib.util
import os
import shutil
import time
from pathlib import Path
from typing import Final

from gateway.aio.host.children import python_command
from gateway.core.errors import GatewayError, LinkError, RemoteProtocolError
from gateway.features.demo.child import START_TIMEOUT_S, Child, ChildFailedError
from gateway.features.demo.mqtt_client import MqttClient

_POLL_S: Final = 0.02
_SYSTEM_DIRS: Final = ("/usr/sbin", "/usr/local/sbin", "/usr/local/bin")  # not on every user's PATH


class BrokerKind(enum.Enum):
    """The supported broker implementations."""

    MOSQUITTO = "mosquitto"
    EMBEDDED = "iotcore"


class NoBrokerError(GatewayError):
    """No MQTT broker is installed on this machine."""


class Broker:
    """An MQTT 5 broker running at mqtt://127.0.0.1:`port`."""

    def __init__(self, kind: BrokerKind, child: Child, *, port: int) -> None:
        self.kind: Final = kind
        self.child: Final = child
        self.port: Final = port

    @property
    def description(self) -> str:
        """The broker's kind and URL, for display."""
        return f"{self.kind.value} at mqtt://127.0.0.1:{self.port}"

    def wait_ready(self) -> None:
        """Wait until the broker accepts a CONNECT.

        Raises `ChildFailedError` with the end of its log if it does not.
        """
        deadline = time.monotonic() + START_TIMEOUT_S
        while True:
            self.child.require_running()
            client = MqttClient(host="127.0.0.1", port=self.port, client_id="ready")
            try:
                client.connect(timeout_s=1.0)
                return
            except (LinkError, RemoteProtocolError) as error:
                if time.monotonic() >= deadline:
                    log_tail = self.child.log_tail()
                    raise ChildFailedError(f"{self.description} is not ready: {error}\n{log_tail}") from error
            finally:
                client.close()
            time.sleep(_POLL_S)


def choose() -> BrokerKind:
    """Return the preferred installed broker.

    Raises `NoBrokerError`, with installation advice, if there is none.
    """
    if _mosquitto() is not None:
        return BrokerKind.MOSQUITTO
    if importlib.util.find_spec("iotcore") is not None:
        return BrokerKind.EMBEDDED
    raise NoBrokerError(
        "the demo needs an MQTT broker: found neither mosquitto nor the Python package iotcore "
        "(which has no wheel for this machine); install one, for example: apt-get install mosquitto"
    )


def start(kind: BrokerKind, *, directory: Path, port: int) -> Broker:
    """Start a broker with its configuration and log in `directory`. See `Broker.wait_ready`."""
    if kind is BrokerKind.MOSQUITTO:
        path = directory / "mosquitto.conf"
        path.write_text(_mosquitto_conf(port))
        command = [_mosquitto() or "mosquitto", "-c", str(path)]
    else:
        path = directory / "broker.toml"
        path.write_text(_rumqttd_toml(port))
        command = python_command("-m", "gateway.features.demo.embedded_broker", str(path))
    return Broker(kind, Child("broker", command, log=directory / "broker.log"), port=port)


def _mosquitto() -> str | None:
    return shutil.which("mosquitto", path=os.pathsep.join((os.environ.get("PATH", ""), *_SYSTEM_DIRS)))


def _mosquitto_conf(port: int) -> str:
    return f"""\
listener {port} 127.0.0.1
allow_anonymous true
persistence false
log_dest stderr
log_type error
log_type warning
# The default of 1000 drops QoS 1 messages silently when a subscriber is slow.
max_queued_messages 100000
"""


def _rumqttd_toml(port: int) -> str:
    """Return a configuration with a single MQTT 5 listener: rumqttd needs a separate port per protocol
    version.
    """
    return f"""\
id = 0
[router]
id = 0
max_connections = 64
max_outgoing_packet_count = 200
max_segment_size = 1048576
max_segment_count = 10
[v5.1]
name = "demo"
listen = "127.0.0.1:{port}"
next_connection_delay_ms = 1
[v5.1.connections]
connection_timeout_ms = 5000
max_payload_size = 1048576
max_inflight_count = 100
dynamic_filters = true
"""
