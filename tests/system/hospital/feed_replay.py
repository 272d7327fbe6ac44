"""Sends a feed through a running gateway to a FHIR server."""

from __future__ import annotations

import socket
from pathlib import Path
from typing import Any

from gateway.features.demo.ports import free_port
from tests.drivers.fhir.rest.fhir_servers import BASE
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway, no_tracebacks
from tests.system.waiting import LOOPBACK, until


def replay(
    folder: Path,
    messages: list[str],
    server_port: int,
    declared: tuple[str, ...] = ("complete_lists",),
    **options: Any,
) -> None:
    """Send the messages through a new `Gateway` with these options, and wait until it has delivered all."""
    port = free_port()
    documents = {
        "sources": {"his": {"driver": "hl7", "listen": f"{LOOPBACK}:{port}", "time_zone": "Europe/London"}},
        "destinations": {
            "ehr": {"driver": "fhir", "url": f"http://{LOOPBACK}:{server_port}{BASE}", "timeout": "60s"}
        },
        "routes": [{"to": "ehr", "map": "hl7-to-fhir", **dict.fromkeys(declared, True)}],
    }
    config = {"version": 1, "gateway": {"name": "gw"}, "http": {"listen": f"{LOOPBACK}:0"}}
    gateway = Gateway(folder, {**config, "documents": documents}, **options)

    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((LOOPBACK, port)) == 0

    def queue() -> dict[str, int]:
        return gateway.status()["services"]["documents"]["destinations"][0]

    try:
        gateway.start()
        until(listens, "the HL7 source listens")
        with socket.create_connection((LOOPBACK, port), timeout=scaled_timeout(20)) as sender:
            for message in messages:
                sender.sendall(b"\x0b" + message.encode() + b"\x1c\r")
                ack = b""
                while not ack.endswith(b"\x1c\r") and (data := sender.recv(4096)):
                    ack += data
                assert b"MSA|AA|" in ack or b"MSA|CA|" in ack, ack
        until(lambda: not queue()["waiting"], lambda: f"an empty queue: {queue()}", within_s=400)
        assert (queue()["delivered_total"], queue()["refused"]) == (len(messages), 0), queue()
    finally:
        gateway.kill()
    no_tracebacks([gateway])
