"""Exchange HL7 messages between third-party peers through a real gateway."""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, TypeAlias

from gateway.features.demo.ports import free_port
from tests.drivers.hl7.peer_programs import RECEIVERS, SENDERS, PeerProgram, peer_program
from tests.drivers.opcua.broken_cable import Cable, proxy_to
from tests.system.process import Gateway
from tests.system.waiting import Background, until

MESSAGES = 10  # per sender
KILLS = 2
FAULTS = ["cut", "delay", "swallow"] * 3
Disturb: TypeAlias = Callable[[Gateway, list[Cable], Callable[[], int], int], None]
"""A fault injector. It receives a function that counts the responses so far, and the expected total."""


def site(port: int, receivers: dict[str, int], protocol: str = "mllp") -> dict[str, Any]:
    """Return a configuration that forwards messages from `port` to all receivers."""
    key, scheme = ("url", "http://") if protocol == "http" else ("host", "")
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "documents": {
            "sources": {"his": {"driver": "hl7", "listen": f"127.0.0.1:{port}", "protocol": protocol}},
            "destinations": {
                name: {
                    "driver": "hl7",
                    key: f"{scheme}127.0.0.1:{receiver_port}",
                    "timeout": "1s",
                    "copies": 0,
                }
                for name, receiver_port in receivers.items()
            },
        },
    }


def near(cable: Cable) -> int:
    """Return the port on which the cable listens."""
    return int(cable.url.rpartition(":")[2])


def ids(sender: PeerProgram) -> list[str]:
    return [f"{sender.library}{number}" for number in range(MESSAGES)]


def count_acks(senders: list[PeerProgram]) -> int:
    """Count the senders' acknowledgements. Fail if one does not match the message in flight."""
    count = 0
    for sender in senders:
        lines = sender.lines
        if sender.library == "hapi-enhanced":  # reads one acknowledgement, which may be the first of two
            lines = [line.replace(" CA", " AA") for line in lines]
        assert lines == [f"{control_id} AA" for control_id in ids(sender)][: len(lines)]
        count += len(lines)
    return count


def received_messages(receiver: PeerProgram, sender: PeerProgram) -> list[str]:
    """Return the sender's messages in order of first arrival, without duplicates."""
    sent_ids = set(ids(sender))
    return [control_id for control_id in dict.fromkeys(receiver.lines) if control_id in sent_ids]


def exchange(
    folder: Path,
    background: Background,
    make_gateway: Callable[..., Gateway],
    disturb: Disturb | None = None,
    *,
    sending: Sequence[str] = SENDERS,
    receiving: Sequence[str] = RECEIVERS,
    protocol: str = "mllp",
) -> None:
    """Run all senders concurrently until every message is acknowledged and has reached each receiver in
    order.
    """

    def cable(port: int) -> Cable:
        laid = proxy_to(port)
        background.at_end.append(lambda: background.call(laid.__aexit__(None, None, None)))
        return background.call(laid.__aenter__())

    with ExitStack() as ends:
        port, ports = free_port(), {name: free_port() for name in receiving}
        receivers = [
            ends.enter_context(peer_program(folder, "receive", *name_and_port))
            for name_and_port in ports.items()
        ]
        for receiver in receivers:
            until(lambda peer=receiver: "READY" in peer.lines, f"{receiver.library} listens")
        to_gateway, to_receivers = (
            cable(port),
            {name: cable(receiver_port) for name, receiver_port in ports.items()},
        )
        gateway = make_gateway(
            site(
                port, {name: near(receiver_cable) for name, receiver_cable in to_receivers.items()}, protocol
            )
        )
        gateway.start()
        senders = [
            ends.enter_context(peer_program(folder, "send", name, near(to_gateway), name, str(MESSAGES)))
            for name in sending
        ]
        total = MESSAGES * len(senders)
        if disturb is not None:
            disturb(gateway, [to_gateway, *to_receivers.values()], lambda: count_acks(senders), total)
        until(lambda: count_acks(senders) == total, "an answer to each message", within_s=30)
        for receiver in receivers:
            for sender in senders:
                description = f"everything from {sender.library} at {receiver.library}, in order"
                until(
                    lambda to=receiver, by=sender: received_messages(to, by) == ids(by),
                    description,
                    within_s=30,
                )
        assert gateway.stop()[0] == 0
        assert "DOE" not in gateway.logs()


def bad_lines_and_kills(background: Background) -> Disturb:
    """Return a fault injector that cuts, delays and drops traffic and kills the gateway."""
    chance = random.Random(19)

    def disturb(
        gateway: Gateway, cables: list[Cable], count_responses: Callable[[], int], total: int
    ) -> None:
        faults = ["kill"] * KILLS + FAULTS
        chance.shuffle(faults)
        moments = sorted(chance.sample(range(total * 3 // 4), len(faults)))
        for moment, fault in zip(moments, faults, strict=True):
            until(lambda count=moment: count_responses() >= count, f"{moment} answers")
            cable = chance.choice(cables)
            if fault == "kill":
                gateway.kill()
                gateway.start()
            elif fault == "cut":
                background.do(cable.cut)
            else:
                cable.swallows, cable.delay_s = fault == "swallow", chance.uniform(0.01, 0.1)
                time.sleep(chance.uniform(0.02, 0.1))  # duration of the fault
                cable.swallows, cable.delay_s = False, 0.0

    return disturb
