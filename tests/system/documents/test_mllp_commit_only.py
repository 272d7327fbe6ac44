"""Messages that a receiver has committed with CA, while the gateway stops and starts again."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from gateway.features.demo.ports import free_port
from tests.drivers.hl7.receivers import Caller, message, receiving
from tests.system.documents.mllp_rig import exchange, site
from tests.system.process import Gateway
from tests.system.waiting import Background, until


@pytest.mark.integration
def test_a_restart_does_not_repeat_committed_messages(
    background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    async def commit(caller: Caller, data: bytes) -> None:
        caller.acknowledge(data, "CA")

    def send(data: bytes) -> None:
        until(lambda: gateway.log.count("listening"), "the source")
        assert b"MSA|CA|" in exchange(port, b"\x0b" + data + b"\x1c\r")

    def delivered() -> int:
        (status,) = gateway.status()["services"]["documents"]["destinations"]
        return int(status["delivered_total"])

    server, port = receiving(commit), free_port()
    lab = background.call(server.__aenter__())
    background.at_end.append(lambda: background.call(server.__aexit__(None, None, None)))
    sent = [
        message(number, accept="AL", application=ack_type)
        for number, ack_type in enumerate(["ER", "ER", "NE"])
    ]
    gateway = make_gateway(site(port, lab.port, timeout="1h"))
    gateway.start()
    for data in sent:
        send(data)
    until(lambda: delivered() == 1, "the last message; the others can still be refused")
    assert gateway.stop()[0] == 0
    gateway.start()
    send(last := message(9, accept="AL"))
    until(lambda: last in lab.messages, "the message after the restart")
    assert lab.messages == [*sent, last]
    assert gateway.stop()[0] == 0
