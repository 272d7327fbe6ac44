"""Tests of the demo's MQTT client, against Mosquitto and against a broker that fails."""

from __future__ import annotations

import contextlib
import socket
import threading
from pathlib import Path

import pytest

from gateway.core.errors import LinkError, RemoteProtocolError
from gateway.features.demo import broker as brokers
from gateway.features.demo.mqtt_client import MqttClient
from gateway.features.demo.ports import free_port
from gateway.kit.mqtt.wire.events import Message
from gateway.kit.mqtt.wire.terms import Version
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout


@pytest.mark.interop
@pytest.mark.parametrize("version", list(Version))
def test_messages_round_trip_through_mosquitto(version: Version, tmp_path: Path) -> None:
    require("mosquitto")
    broker = brokers.start(brokers.BrokerKind.MOSQUITTO, directory=tmp_path, port=free_port())
    try:
        broker.wait_ready()
        reader = MqttClient(host="127.0.0.1", port=broker.port, client_id="reader", version=version)
        writer = MqttClient(host="127.0.0.1", port=broker.port, client_id="writer", version=version)
        for client in (reader, writer):
            client.connect()
        reader.subscribe("a/#")
        payloads = [b"", b"x", b"y" * 200, b"z" * 70_000]
        for payload in payloads:
            writer.publish("a/b", payload)
        received: list[Message] = []
        while len(received) < len(payloads):
            more = reader.messages(wait_s=scaled_timeout(5))
            assert more, "nothing came within 5 s"
            received += more
        assert [message.payload for message in received] == payloads
        assert {(message.topic, message.qos, message.retain) for message in received} == {("a/b", 1, False)}
        reader.close()
        writer.close()
    finally:
        assert broker.child.stop() == 0


def test_refused_connection_is_a_link_error() -> None:
    client = MqttClient(host="127.0.0.1", port=free_port(), client_id="x")
    with pytest.raises(LinkError, match=r"mqtt://127\.0\.0\.1:\d+: Connection refused"):
        client.connect()


@contextlib.contextmanager
def client_of_broker(*responses: str):
    """Yield a client and the packets that it sends. The broker sends one response, in hex, for each."""
    packets = []

    def serve() -> None:
        connection, _ = server.accept()
        with connection, contextlib.suppress(ConnectionResetError):
            for response in responses:
                packets.append(connection.recv(1024))
                connection.sendall(bytes.fromhex(response))
            packets.append(connection.recv(1024))

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=serve)
        thread.start()
        client = MqttClient(host="127.0.0.1", port=server.getsockname()[1], client_id="x")
        try:
            yield client, packets
        finally:
            client.close()
            thread.join(scaled_timeout(5))


CONNACK, SUBACK = "2003000000", "900400010001"


@pytest.mark.parametrize(
    ("responses", "error", "words"),
    [
        ([], LinkError, "closed the connection"),
        ([""], LinkError, "no response to CONNECT"),
        (["2003008700"], LinkError, r"rejected the connection: not authorized \(0x87\)"),
        ([SUBACK], RemoteProtocolError, "CONNACK"),
        ([CONNACK, "900400010087"], LinkError, "rejected a subscription: not authorized"),
        ([CONNACK, "e0018b"], LinkError, "disconnected by the broker: server shutting down"),
        (["20080000052700000040", SUBACK], LinkError, "a/b exceeds the broker's limit of 64 bytes"),
    ],
)
def test_failures_are_explained(responses: list[str], error: type[Exception], words: str) -> None:
    timeout_s = 0.1 if "no response" in words else scaled_timeout(5)

    def work() -> None:
        client.connect(timeout_s=timeout_s)
        client.subscribe("a/#", timeout_s=timeout_s)
        client.publish("a/b", bytes(100), timeout_s=timeout_s)

    with client_of_broker(*responses) as (client, _), pytest.raises(error, match=words):
        work()


def test_a_command_carries_its_expiry_and_a_rejection_is_an_error() -> None:
    with client_of_broker(CONNACK, "4003000187") as (client, packets):
        client.connect(timeout_s=scaled_timeout(5))
        with pytest.raises(LinkError, match="rejected the message to a: not authorized"):
            client.publish("a", b"1", expiry_s=10, timeout_s=scaled_timeout(5))
    assert packets[1:] == [bytes.fromhex("320c 000161 0001 05020000000a 31"), bytes.fromhex("e000")]


def test_a_message_is_acknowledged() -> None:
    with client_of_broker(CONNACK + "3207 000161 0005 00 31") as (client, packets):
        client.connect(timeout_s=scaled_timeout(5))
        assert client.messages(wait_s=scaled_timeout(5)) == [Message("a", b"1", 1, False, False, 5)]
    assert packets[1].startswith(bytes.fromhex("40020005"))
