"""Delivery to slow, faulty or absent receivers: every message arrives and is matched to its own ACK."""

from __future__ import annotations

import asyncio

import pytest

from gateway.core.contracts.document_transport import HoldQueue
from gateway.core.errors import LinkError
from tests.drivers.hl7.receivers import Caller, destination, message, outgoing, receiving
from tests.support.dead_port import dead_port
from tests.support.virtual_time import run_with_real_waits

pytestmark = pytest.mark.slow


async def accepts(caller: Caller, data: bytes) -> None:
    caller.acknowledge(data)


def test_messages_arrive_in_order_over_one_connection() -> None:
    async def work() -> None:
        async with receiving(accepts) as lab, destination(lab.port) as sender:
            for number in range(50):
                assert await sender.send(outgoing(message(number))) is None
            assert lab.messages == [message(number) for number in range(50)]
            assert lab.connections == 1

    run_with_real_waits(work())


def test_each_connection_has_its_own_message_in_flight() -> None:
    """Other messages overtake an unacknowledged one, which is resent on the same connection."""

    async def stuck(caller: Caller, data: bytes) -> None:
        callers.setdefault(caller, []).append(data)
        if b"|C1|" not in data or lab.messages.count(data) == 2:
            caller.acknowledge(data)

    async def work() -> None:
        nonlocal lab
        async with receiving(stuck) as lab, destination(lab.port, connections=2, timeout="1s") as sender:
            first = asyncio.create_task(sender.send(outgoing(message(1))))
            for number in (2, 3, 4):
                assert await sender.send(outgoing(message(number))) is None
            with pytest.raises(TimeoutError):
                await first
            sends = sender.send(outgoing(message(5))), sender.send(outgoing(message(1)))
            assert await asyncio.gather(*sends) == [None, None]
            assert sorted(callers.values()) == [[message(1)] * 2, [message(index) for index in (2, 3, 4, 5)]]
            assert (lab.connections, sender.unmatched_acks) == (2, 0)

    lab, callers = None, {}
    run_with_real_waits(work())


def test_reconnects_immediately_if_receiver_closes_after_each_message() -> None:
    """The next message is sent before the close is detected."""

    async def closes(caller: Caller, data: bytes) -> None:
        if caller in greeted:
            caller.writer.transport.abort()
            return
        greeted.append(caller)
        caller.acknowledge(data)

    async def work() -> None:
        nonlocal lab
        async with receiving(closes) as lab, destination(lab.port) as sender:
            for number in range(3):
                assert await sender.send(outgoing(message(number))) is None
            assert lab.connections == 3

    lab, greeted = None, []
    run_with_real_waits(work())


def test_late_ack_applies_only_to_its_own_message() -> None:
    """The receiver acknowledges the first message only after the second has arrived."""

    async def late(caller: Caller, data: bytes) -> None:
        if lab.messages.count(data) == 1 and b"|C1|" in data:
            return
        if b"|C2|" in data:
            caller.acknowledge(data, to="C1")
            caller.acknowledge(data, "AE")
        else:
            caller.acknowledge(data)

    async def work() -> None:
        nonlocal lab
        async with receiving(late) as lab, destination(lab.port, timeout="200ms") as sender:
            with pytest.raises(TimeoutError):
                await sender.send(outgoing(message(1)))
            assert await sender.send(outgoing(message(1))) is None
            assert "AE" in str(await sender.send(outgoing(message(2))))
            assert sender.unmatched_acks == 1
            assert lab.connections == 1

    lab = None
    run_with_real_waits(work())


def test_ack_before_retry_prevents_resend() -> None:
    async def slow(caller: Caller, data: bytes) -> None:
        await asyncio.sleep(0.3)
        caller.acknowledge(data)

    async def work() -> None:
        async with receiving(slow) as lab, destination(lab.port, timeout="100ms") as sender:
            with pytest.raises(TimeoutError):
                await sender.send(outgoing(message(1)))
            await asyncio.sleep(0.5)
            assert await sender.send(outgoing(message(1))) is None
            assert lab.messages == [message(1)]

    run_with_real_waits(work())


def test_queue_is_held_after_unacknowledged_copies() -> None:
    async def silent(_caller: Caller, _data: bytes) -> None:
        """Send no acknowledgement."""

    async def work() -> None:
        async with receiving(silent) as lab, destination(lab.port, timeout="100ms", copies=2) as sender:
            for _ in range(2):
                with pytest.raises(TimeoutError):
                    await sender.send(outgoing(message(1)))
            with pytest.raises(HoldQueue, match="did not acknowledge 2 copies"):
                await sender.send(outgoing(message(1)))
            assert len(lab.messages) == 2
            with pytest.raises(TimeoutError):  # as after an operator has released the queue
                await sender.send(outgoing(message(1)))
            assert len(lab.messages) == 3

    run_with_real_waits(work())


def test_ack_with_wrong_control_id_is_distinguished_from_no_ack() -> None:
    async def other(caller: Caller, data: bytes) -> None:
        caller.acknowledge(data, to="X9")

    async def work() -> None:
        async with receiving(other) as lab, destination(lab.port, timeout="100ms", copies=1) as sender:
            with pytest.raises(
                TimeoutError, match=r"no acknowledgement within 0.1 s, but 1 arrived for another control ID"
            ):
                await sender.send(outgoing(message(1)))
            with pytest.raises(
                HoldQueue, match=r"did not acknowledge 1 copies .*, but 1 arrived for another control ID"
            ):
                await sender.send(outgoing(message(1)))

    run_with_real_waits(work())


def test_a_connection_that_was_closed_is_noticed_before_the_next_message() -> None:
    async def closes(caller: Caller, data: bytes) -> None:
        caller.acknowledge(data)
        await caller.writer.drain()
        caller.writer.close()

    async def work() -> None:
        async with receiving(closes) as lab, destination(lab.port) as sender:
            for number in range(3):
                assert await sender.send(outgoing(message(number))) is None
                await asyncio.sleep(0.05)
            assert (lab.connections, len(lab.messages)) == (3, 3)

    run_with_real_waits(work())


def test_message_is_resent_after_connection_loss() -> None:
    async def cuts(caller: Caller, data: bytes) -> None:
        if len(lab.messages) == 1:
            caller.writer.transport.abort()
        else:
            caller.acknowledge(data)

    async def work() -> None:
        nonlocal lab
        async with receiving(cuts) as lab, destination(lab.port) as sender:
            with pytest.raises(LinkError, match="before the acknowledgement arrived"):
                await sender.send(outgoing(message(1)))
            assert await sender.send(outgoing(message(1))) is None
            assert lab.messages == [message(1), message(1)]

    lab = None
    run_with_real_waits(work())


def test_commit_ack_is_not_final_if_application_ack_is_requested() -> None:
    async def enhanced(caller: Caller, data: bytes) -> None:
        caller.acknowledge(data, "CA")
        await asyncio.sleep(0.1)
        caller.acknowledge(data, "AR")

    async def work() -> None:
        async with receiving(enhanced) as lab, destination(lab.port) as sender:
            assert await sender.send(outgoing(message(1, accept="AL", application="NE"))) is None
            rejection = await sender.send(outgoing(message(2, accept="AL", application="AL")))
            assert rejection == "the receiver responded with AR"

    run_with_real_waits(work())


def test_all_negative_ack_codes_are_rejections() -> None:
    async def refuses(caller: Caller, data: bytes) -> None:
        caller.acknowledge(data, codes[len(lab.messages) - 1])

    async def work() -> None:
        nonlocal lab
        async with receiving(refuses) as lab, destination(lab.port) as sender:
            results = [
                await sender.send(outgoing(message(number, accept="AL"))) for number in range(len(codes))
            ]
            assert results == [f"the receiver responded with {code}" for code in codes]

    lab, codes = None, ["AE", "AR", "CE", "CR"]
    run_with_real_waits(work())


def test_committed_message_is_not_resent() -> None:
    async def forgets(caller: Caller, data: bytes) -> None:
        caller.acknowledge(data, "CA")

    async def work() -> None:
        async with receiving(forgets) as lab, destination(lab.port, timeout="100ms") as sender:
            assert await sender.send(outgoing(message(1, accept="AL", application="AL"))) is None
            assert len(lab.messages) == 1

    run_with_real_waits(work())


def test_message_requesting_no_ack_is_sent_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("drivers.hl7.connection.SILENCE_S", 0.05)

    async def silent(_caller: Caller, _data: bytes) -> None:
        """Send no acknowledgement."""

    async def work() -> None:
        async with receiving(silent) as lab, destination(lab.port) as sender:
            assert await sender.send(outgoing(message(1, accept="NE", application="NE"))) is None
            assert lab.messages == [message(1, accept="NE", application="NE")]

    run_with_real_waits(work())


def test_ack_with_other_delimiters() -> None:
    async def other(caller: Caller, _data: bytes) -> None:
        caller.send_message(b"MSH:;~\\&:LAB::GW::2026::ACK:9:P:2.5\rMSA:AA:C1\r")

    async def work() -> None:
        async with receiving(other) as lab, destination(lab.port) as sender:
            assert await sender.send(outgoing(message(1))) is None

    run_with_real_waits(work())


@pytest.mark.parametrize("end", ["\n", "\r\n"])
def test_files_with_other_line_ends_are_sent_as_messages(end: str) -> None:
    async def work() -> None:
        async with receiving(accepts) as lab, destination(lab.port) as sender:
            saved = b"\xef\xbb\xbf" + message(1).replace(b"\r", end.encode())
            assert await sender.send(outgoing(saved, 7, file_name="1.hl7")) is None
            assert await sender.send(outgoing(saved, 8)) is None  # from another system, not from a file
            assert lab.messages == [message(1), saved]
        async with receiving(accepts) as lab, destination(lab.port, line_ends="cr") as sender:
            assert await sender.send(outgoing(saved, 8)) is None
            assert lab.messages == [message(1)]

    run_with_real_waits(work())


def test_ten_megabytes_in_one_field() -> None:
    async def work() -> None:
        async with receiving(accepts) as lab, destination(lab.port) as sender:
            long = message(1, rest="OBX|1|ED|PDF||" + "J" * 10_000_000 + "\rOBX|2|ST|X||behind it\r")
            assert await sender.send(outgoing(long)) is None
            assert lab.messages == [long]

    run_with_real_waits(work())


def test_invalid_message_is_rejected_without_connecting() -> None:
    async def work() -> None:
        async with destination(dead_port()) as sender:
            assert "expected an HL7 v2 message" in str(await sender.send(outgoing(b"hello", 1)))
            with pytest.raises(LinkError, match="refused"):
                await sender.send(outgoing(message(1)))

    run_with_real_waits(work())


def test_a_retry_sends_the_current_version_of_a_document() -> None:
    old, new = message(1, rest="ZPI|1\r"), message(1)

    async def closes_on_old(caller: Caller, data: bytes) -> None:
        caller.writer.close() if data == old else caller.acknowledge(data)

    async def work() -> None:
        async with receiving(closes_on_old) as lab, destination(lab.port) as sender:
            with pytest.raises(LinkError):
                await sender.send(outgoing(old))
            assert await sender.send(outgoing(new)) is None
            assert lab.messages == [old, new]

    run_with_real_waits(work())
