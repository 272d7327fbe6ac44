"""Sends commands sequentially while the plant is polled, and records when each was sent.

Between commands it publishes an echo to itself, to measure the broker's own latency under the same load.
"""

from __future__ import annotations

import json
import socket
import time

import msgspec

from bench.harness.checker import split_packets

PAUSE_S = 0.02  # pause between commands, so that each hits a different phase of the polling
REPLY_WAIT_S = 1.0
COMMANDS_MAX = 30_000  # keeps the packet identifiers of commands and echoes distinct


class CommandFigures(msgspec.Struct):
    """The replies to the commands: the count and the latencies for each outcome."""

    sent: int
    answers: dict[str, int]
    answers_ms: dict[str, list[float]]


class SentCommands(msgspec.Struct):
    """The send time of each command, as (unit, value) → CLOCK_MONOTONIC ns, and the latency of each echo."""

    sent_ns: dict[tuple[int, int], int]
    echoes_ms: list[float]
    figures: CommandFigures


def send_commands(mqtt_port: int, *, devices: int, count: int) -> SentCommands:
    """Send `count` commands with QoS 1 to the devices' set-points in rotation, each with a unique value."""
    sent_ns: dict[tuple[int, int], int] = {}
    answers_ms: dict[str, list[float]] = {}
    echoes_ms: list[float] = []
    with socket.create_connection(("127.0.0.1", mqtt_port)) as link:
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        link.sendall(b"\x10\x15\0\4MQTT\4\2\0\0\0\x09commander")
        link.sendall(b"\x82\x11\0\1\0\5ack/#\0\0\4echo\0")
        link.settimeout(PAUSE_S)
        rest = b""

        def receive_replies(until: float) -> None:
            nonlocal rest
            while time.monotonic() < until:
                try:
                    received, rest = split_packets(rest + link.recv(65536))
                except TimeoutError:
                    continue
                for first, body in received:
                    topic, payload = body[2:6], body[2 + int.from_bytes(body[:2]) :]
                    if first & 0xF0 == 0x30 and topic == b"echo":
                        echoes_ms.append((time.monotonic_ns() - int(payload)) / 1e6)
                    elif first & 0xF0 == 0x30:
                        status, number = _parse_reply(payload)
                        unit = (number - 1) % devices + 1
                        took_ms = (time.monotonic_ns() - sent_ns[unit, number]) / 1e6
                        answers_ms.setdefault(status, []).append(took_ms)

        receive_replies(time.monotonic() + 0.2)
        for number in range(1, count + 1):
            unit = (number - 1) % devices + 1
            command = {"id": f"b{number}", "v": number, "t": time.time_ns() // 1_000_000}
            sent_ns[unit, number] = time.monotonic_ns()
            _send_publish_packet(
                link, f"set/dev{unit:03d}/sp".encode(), json.dumps(command).encode(), number=number
            )
            receive_replies(time.monotonic() + PAUSE_S)
            _send_publish_packet(
                link, b"echo", str(time.monotonic_ns()).encode(), number=COMMANDS_MAX + number
            )
            receive_replies(time.monotonic() + PAUSE_S)
        receive_replies(time.monotonic() + REPLY_WAIT_S)
        link.sendall(b"\xe0\0")
    counts = {status: len(latencies) for status, latencies in answers_ms.items()}
    figures = CommandFigures(sent=count, answers=counts, answers_ms=answers_ms)
    return SentCommands(sent_ns=sent_ns, echoes_ms=echoes_ms, figures=figures)


def _send_publish_packet(link: socket.socket, topic: bytes, payload: bytes, *, number: int) -> None:
    """Send one PUBLISH with QoS 1. It must be shorter than 128 bytes (MQTT 3.1.1 §3.3)."""
    body = len(topic).to_bytes(2) + topic + number.to_bytes(2) + payload
    link.sendall(bytes((0x32, len(body))) + body)


def _parse_reply(payload: bytes) -> tuple[str, int]:
    """Return the outcome in a reply and the number of its command."""
    reply = json.loads(payload)
    status = str(next((reply[key] for key in ("status", "result", "outcome", "s") if key in reply), "?"))
    return status, int(str(reply.get("id", "b0"))[1:])
