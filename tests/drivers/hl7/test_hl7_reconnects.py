"""Reused control ids, and receivers that close the connection without acknowledging."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import pytest

from gateway.core.contracts.document_transport import ConfirmationFollows
from gateway.core.errors import LinkError
from tests.drivers.hl7.receivers import Caller, destination, message, outgoing, receiving
from tests.support.timeouts import scaled_timeout
from tests.support.virtual_time import run_with_real_waits


@pytest.fixture(autouse=True)
def long_silence(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("drivers.hl7.connection.SILENCE_S", scaled_timeout(10))


@pytest.mark.parametrize(("mode", "application"), [("commit", "AL"), ("auto", "NE"), ("original", "")])
def test_ack_does_not_apply_to_next_message_with_same_id(mode: str, application: str) -> None:
    committed: set[Caller] = set()

    async def answers_late(caller: Caller, data: bytes) -> None:
        if caller in committed:
            caller.acknowledge(data, "AA")  # for the previous message
        committed.add(caller)
        caller.acknowledge(data, "CE" if b"BAD" in data else "CA")

    async def work() -> list[str | None]:
        async with (
            receiving(answers_late) as lab,
            destination(lab.port, ack_mode=mode, timeout="1h") as sender,
        ):
            sent = [message(1, accept="AL", application=application, rest=rest) for rest in ("", "BAD")]
            return [await sender.send(outgoing(data, number)) for number, data in enumerate(sent, 1)]

    assert run_with_real_waits(work()) == [None, "the receiver responded with CE"]


def test_constant_id_keeps_the_connection_if_each_ack_is_final() -> None:
    async def accepts(caller: Caller, data: bytes) -> None:
        caller.acknowledge(data)

    async def work() -> None:
        async with receiving(accepts) as lab, destination(lab.port, timeout="1h") as sender:
            for number in (1, 2, 3):
                assert await sender.send(outgoing(message(1), number)) is None
            assert lab.connections == 1

    run_with_real_waits(work())


@pytest.mark.parametrize("application", ["NE", "ER"])
def test_receiver_that_closes_without_ack_gets_each_message_once(
    application: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("drivers.hl7.connection.ADMISSION_S", 0.001)
    sent = [message(number, accept="NE", application=application) for number in (1, 2, 3)]

    async def closes(caller: Caller, _data: bytes) -> None:
        caller.writer.close()

    async def work() -> None:
        async with receiving(closes) as lab, destination(lab.port, timeout="1h") as sender:
            for data in sent:
                with suppress(ConfirmationFollows):
                    assert await sender.send(outgoing(data)) is None
            assert lab.messages == sent

    run_with_real_waits(work())


def test_a_peer_that_closes_without_reading_has_not_received_the_message(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("drivers.hl7.connection.ADMISSION_S", scaled_timeout(10))

    async def work() -> None:
        server = await asyncio.start_server(lambda _reader, writer: writer.close(), "127.0.0.1", 0)
        async with server, destination(server.sockets[0].getsockname()[1]) as sender:
            with pytest.raises(LinkError):
                await sender.send(outgoing(message(1, accept="NE", application="NE")))

    run_with_real_waits(work())


def test_ack_for_skipped_message_does_not_apply_to_next_with_same_id() -> None:
    async def work() -> None:
        unanswered: asyncio.Future[Caller] = asyncio.get_running_loop().create_future()

        async def answers_late(caller: Caller, data: bytes) -> None:
            if not unanswered.done():
                unanswered.set_result(caller)
            else:
                caller.acknowledge(data, "AA" if caller is unanswered.result() else "AE")

        async with receiving(answers_late) as lab, destination(lab.port, timeout="1h") as sender:
            skipped = asyncio.create_task(sender.send(outgoing(message(1), 1)))
            await unanswered
            skipped.cancel()
            await asyncio.gather(skipped, return_exceptions=True)
            assert await sender.send(outgoing(message(1), 2)) == "the receiver responded with AE"

    run_with_real_waits(work())
