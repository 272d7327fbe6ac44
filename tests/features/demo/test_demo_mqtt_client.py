"""Tests of the demo's MQTT client, against Mosquitto and against malformed input."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core.errors import LinkError, RemoteProtocolError
from gateway.features.demo import broker as brokers
from gateway.features.demo.mqtt_client import Level, Message, MqttClient, _variable_length
from gateway.features.demo.ports import free_port
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout


def client_with(data: bytes) -> tuple[MqttClient, socket.socket]:
    """Return a client whose socket has already received `data`, and the peer socket."""
    client_socket, peer = socket.socketpair()
    peer.sendall(data)
    client = MqttClient(host="127.0.0.1", port=1, client_id="x", level=Level.V5)
    client._socket = client_socket
    client._last_sent_ns = time.monotonic_ns()
    return client, peer


@pytest.mark.interop
@pytest.mark.parametrize("level", list(Level))
def test_messages_round_trip_through_mosquitto(level: Level, tmp_path: Path) -> None:
    require("mosquitto")
    broker = brokers.start(brokers.BrokerKind.MOSQUITTO, directory=tmp_path, port=free_port())
    try:
        broker.wait_ready()
        reader = MqttClient(host="127.0.0.1", port=broker.port, client_id="reader", level=level)
        writer = MqttClient(host="127.0.0.1", port=broker.port, client_id="writer", level=level)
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
        assert {(message.topic, message.qos, message.retained) for message in received} == {("a/b", 1, False)}
        reader.close()
        writer.close()
    finally:
        assert broker.child.stop() == 0


def test_refused_connection_is_a_link_error() -> None:
    client = MqttClient(host="127.0.0.1", port=free_port(), client_id="x")
    with pytest.raises(LinkError, match=r"mqtt://127\.0\.0\.1:\d+: Connection refused"):
        client.connect()


@pytest.mark.parametrize(
    ("answer", "error", "words"),
    [
        (bytes.fromhex("2003008700"), LinkError, "rejected the connection, reason 0x87"),  # not authorized
        (bytes.fromhex("d000"), LinkError, "no response"),  # a PINGRESP is not a CONNACK
        (bytes.fromhex("90030001 00".replace(" ", "")), RemoteProtocolError, "expected CONNACK"),
        (b"\x20\xff\xff\xff\xff\x7f", RemoteProtocolError, "remaining length"),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", LinkError, "no response|closed"),
        (b"", LinkError, "closed the connection"),
    ],
)
def test_connect_fails_without_a_successful_connack(
    answer: bytes, error: type[Exception], words: str
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:

        def welcome() -> None:
            connection, _ = server.accept()
            with connection:
                connection.recv(1024)
                connection.sendall(answer)
                if answer:
                    connection.recv(1024)  # wait until the client closes the connection

        thread = threading.Thread(target=welcome)
        thread.start()
        client = MqttClient(host="127.0.0.1", port=server.getsockname()[1], client_id="x")
        with pytest.raises(error, match=words):
            client.connect(timeout_s=0.3 if "no response" in words else scaled_timeout(5))
        client.close()
        thread.join(scaled_timeout(5))


@given(st.binary(max_size=200))
def test_arbitrary_bytes_yield_messages_or_a_gateway_error(data: bytes) -> None:
    client, peer = client_with(data)
    with contextlib.suppress(LinkError, RemoteProtocolError):
        for message in client.messages(wait_s=0):
            assert isinstance(message.topic, str)
    client.close()
    peer.close()


@given(
    st.text(max_size=20).filter(lambda text: "\x00" not in text), st.binary(max_size=300), st.integers(1, 7)
)
def test_publish_is_parsed_however_it_is_fragmented(topic: str, payload: bytes, piece: int) -> None:
    name = topic.encode()
    body = len(name).to_bytes(2, "big") + name + b"\x00\x05" + b"\x00" + payload  # packet id 5, no properties
    packet = b"\x32" + _variable_length(len(body)) + body
    client, peer = client_with(b"")
    received: list[Message] = []
    for start in range(0, len(packet), piece * 50):
        peer.sendall(packet[start : start + piece * 50])
        received += client.messages(wait_s=0)
    assert received == [Message(topic, payload, 1, False, False)]
    assert peer.recv(10) == bytes.fromhex("40020005"), "MQTT 5.0 §3.4: PUBACK with its packet identifier"
    client.close()
    peer.close()


def test_truncated_publish_is_rejected() -> None:
    client, peer = client_with(bytes.fromhex("3204 0008 6162".replace(" ", "")))
    with pytest.raises(RemoteProtocolError, match="malformed PUBLISH"):
        client.messages(wait_s=0)
    client.close()
    peer.close()


def test_oversized_packet_is_rejected_before_it_is_buffered() -> None:
    client, peer = client_with(b"\x30\xff\xff\xff\x7f" + b"x" * 100)
    with pytest.raises(RemoteProtocolError, match="expected at most 1048576"):
        client.messages(wait_s=0)
    client.close()
    peer.close()
