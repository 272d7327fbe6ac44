"""A broker hands a whole burst to an uplink, so none of it waits or is dropped there."""

from __future__ import annotations

import socket
import subprocess

import pytest

from gateway.kit.mqtt.credentials import Credentials
from gateway.kit.mqtt.wire.events import Connected, Message, Subscribed
from gateway.kit.mqtt.wire.packets import Subscription
from gateway.pipeline.commands.point_queue import IN_FLIGHT_MAX
from gateway.uplink.mqtt.broker import create_session
from gateway.uplink.mqtt.config import MqttUplink
from tests.support.peers import mosquitto, require


@pytest.mark.interop
def test_mosquitto_delivers_all_commands_that_can_wait_before_any_is_acknowledged(tmp_path):
    def receive(kind, count=1):
        while count:
            line.sendall(b"".join(session.to_send(0)))
            data = line.recv(65_536)
            assert data
            count -= sum(isinstance(event, kind) for event in session.receive(data, 0))

    with mosquitto(tmp_path) as broker, socket.create_connection((broker.host, broker.port), 10) as line:
        url = f"mqtt://{broker.host}:{broker.port}"
        model = MqttUplink.model_validate({"kind": "mqtt", "url": url})
        session = create_session(model, Credentials(None, None, ""), client_id="gw")
        session.connect(0)
        receive(Connected)
        session.subscribe([Subscription(filter="c", qos=1)], 0)
        receive(Subscribed)
        sender = [require("mosquitto_pub"), "-L", f"{url}/c", "-q", "1", "-l"]
        subprocess.run(sender, input=b"1\n" * IN_FLIGHT_MAX, check=True, timeout=30)
        receive(Message, IN_FLIGHT_MAX)
