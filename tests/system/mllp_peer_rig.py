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
from tests.drivers.opcua.broken_cable import Cable, cable_to
from tests.system.process import Gateway
from tests.system.waiting import Background, until

MESSAGES = 10  # of each sender
KILLS = 2
FAULTS = ["cut", "delay", "swallow"] * 3
Disturb: TypeAlias = Callable[[Gateway, list[Cable], Callable[[], int], int], None]
"""Is given the number of answers so far, to be asked again, and how many there will be."""


def site(port: int, receivers: dict[str, int]) -> dict[str, Any]:
    """What comes at `port` goes to all of them."""
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "documents": {
            "sources": {"his": {"driver": "hl7", "listen": f"127.0.0.1:{port}"}},
            "destinations": {
                name: {"driver": "hl7", "host": f"127.0.0.1:{one}", "timeout": "1s", "copies": 0}
                for name, one in receivers.items()
            },
        },
    }


def near(cable: Cable) -> int:
    """The port at which it begins."""
    return int(cable.url.rpartition(":")[2])


def ids(sender: PeerProgram) -> list[str]:
    return [f"{sender.library}{number}" for number in range(MESSAGES)]


def answers(senders: list[PeerProgram]) -> int:
    """How many they have. Fails at one that is not for the message under way."""
    count = 0
    for sender in senders:
        lines = sender.lines
        if sender.library == "hapi-enhanced":  # takes one answer, which may be the first of two
            lines = [line.replace(" CA", " AA") for line in lines]
        assert lines == [f"{one} AA" for one in ids(sender)][: len(lines)]
        count += len(lines)
    return count


def arrived(receiver: PeerProgram, sender: PeerProgram) -> list[str]:
    """Messages of the sender, each once, in the order in which they came first."""
    own = set(ids(sender))
    return [one for one in dict.fromkeys(receiver.lines) if one in own]


def exchange(
    folder: Path,
    background: Background,
    make_gateway: Callable[..., Gateway],
    disturb: Disturb | None = None,
    *,
    sending: Sequence[str] = SENDERS,
    receiving: Sequence[str] = RECEIVERS,
) -> None:
    """All senders at once, until they have all answers and each receiver has everything, in order."""

    def cable(port: int) -> Cable:
        laid = cable_to(port)
        background.at_end.append(lambda: background.call(laid.__aexit__(None, None, None)))
        return background.call(laid.__aenter__())

    with ExitStack() as ends:
        port, ports = free_port(), {name: free_port() for name in receiving}
        receivers = [ends.enter_context(peer_program(folder, "receive", *one)) for one in ports.items()]
        for receiver in receivers:
            until(lambda one=receiver: "READY" in one.lines, f"{receiver.library} listens")
        to_gateway, to_receivers = cable(port), {name: cable(one) for name, one in ports.items()}
        gateway = make_gateway(site(port, {name: near(one) for name, one in to_receivers.items()}))
        gateway.start()
        senders = [
            ends.enter_context(peer_program(folder, "send", name, near(to_gateway), name, str(MESSAGES)))
            for name in sending
        ]
        total = MESSAGES * len(senders)
        if disturb is not None:
            disturb(gateway, [to_gateway, *to_receivers.values()], lambda: answers(senders), total)
        until(lambda: answers(senders) == total, "an answer to each message", within_s=30)
        for receiver in receivers:
            for sender in senders:
                what = f"everything from {sender.library} at {receiver.library}, in order"
                until(lambda to=receiver, by=sender: arrived(to, by) == ids(by), what, within_s=30)
        assert gateway.stop()[0] == 0
        assert "DOE" not in gateway.logs()


def bad_lines_and_kills(background: Background) -> Disturb:
    """Lines are cut, delay and swallow, and the gateway is killed, while messages go through."""
    chance = random.Random(19)

    def disturb(gateway: Gateway, cables: list[Cable], answered: Callable[[], int], total: int) -> None:
        faults = ["kill"] * KILLS + FAULTS
        chance.shuffle(faults)
        moments = sorted(chance.sample(range(total * 3 // 4), len(faults)))
        for moment, fault in zip(moments, faults, strict=True):
            until(lambda count=moment: answered() >= count, f"{moment} answers")
            cable = chance.choice(cables)
            if fault == "kill":
                gateway.kill()
                gateway.start()
            elif fault == "cut":
                background.do(cable.cut)
            else:
                cable.swallows, cable.delay_s = fault == "swallow", chance.uniform(0.01, 0.1)
                time.sleep(chance.uniform(0.02, 0.1))  # so long the line is bad
                cable.swallows, cable.delay_s = False, 0.0

    return disturb
