"""Acknowledgements for messages that were not written, or that share their control id."""

from __future__ import annotations

import asyncio

import pytest

from drivers.hl7.destination import Hl7Destination
from gateway.core.contracts.document_transport import ConfirmationFollows
from gateway.core.errors import LinkError
from gateway.features.demo.ports import free_port
from tests.drivers.hl7.receivers import Caller, destination, message, outgoing, receiving
from tests.support.timeouts import scaled_timeout

ORDER = message(1, accept="AL", application="AL")
AA = b"MSH|^~\\&|LAB||GW||20260101||ACK|X1|P|2.5\rMSA|AA|C1\r"


async def send_deferred(sender: Hl7Destination, data: bytes, number: int) -> asyncio.Future[str | None]:
    with pytest.raises(ConfirmationFollows) as later:
        async with asyncio.timeout(scaled_timeout(10)):
            await sender.send(outgoing(data, number))
    return asyncio.ensure_future(later.value.answer)


def test_an_unwritten_message_matches_no_acknowledgement() -> None:
    async def work() -> None:
        async with destination(free_port()) as sender:
            with pytest.raises(LinkError):
                await sender.send(outgoing(ORDER))
            assert sender.match_acknowledgement(AA, sender="127.0.0.1") is None

    asyncio.run(work())


def test_late_aa_at_source_applies_to_earlier_message_to_named_host() -> None:
    async def work() -> None:
        second: asyncio.Future[Caller] = asyncio.get_running_loop().create_future()

        async def commits_first(caller: Caller, data: bytes) -> None:
            if len(lab.messages) == 1:
                caller.acknowledge(data, "CA")
            else:
                second.set_result(caller)

        async with (
            receiving(commits_first) as lab,
            destination(0, host=f"localhost:{lab.port}", ack_mode="commit", timeout="1h") as sender,
        ):
            assert await sender.send(outgoing(ORDER, 1)) is None
            sending = asyncio.create_task(sender.send(outgoing(ORDER, 2)))
            caller = await second
            match = sender.match_acknowledgement(AA, sender="127.0.0.1")
            assert match is not None
            assert match.is_same_host
            match.apply()
            caller.acknowledge(ORDER, "CE")
            assert await sending == "the receiver responded with CE"

    asyncio.run(work())


def test_constant_id_does_not_stall_after_ca_or_lose_rejections() -> None:
    data = message(1, accept="AL", application="ER")
    callers: list[Caller] = []

    async def commits(caller: Caller, data: bytes) -> None:
        callers.append(caller)
        caller.acknowledge(data, "CE" if b"BAD" in data else "CA")

    async def work() -> None:
        async with receiving(commits) as lab, destination(lab.port, timeout="1h") as sender:
            results = [await send_deferred(sender, data, number) for number in (1, 2)]
            assert await sender.send(outgoing(data + b"BAD", 3)) == "the receiver responded with CE"
            results.append(await send_deferred(sender, data, 4))
            assert not any(result.done() for result in results)
            callers[0].acknowledge(data, "AE")
            assert all("same control ID" in str(reason) for reason in await asyncio.gather(*results))

    asyncio.run(work())
