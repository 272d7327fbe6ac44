"""Acknowledgements in real systems: modes, late rejections, an empty MSA-2, queries, unusual headers."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import TypeVar

import pytest

from drivers.hl7.config import Hl7Source
from drivers.hl7.destination import Hl7Destination
from drivers.hl7.receiver import Hl7Receiver
from drivers.hl7.wire.acks import read_ack
from drivers.hl7.wire.message import lookup_codec, parse
from gateway.core.contracts.document_transport import ConfirmationFollows
from gateway.core.errors import LinkError
from tests.drivers.hl7.receivers import Caller, destination, message, outgoing, receiving
from tests.support.timeouts import scaled_timeout
from tests.support.virtual_time import run_with_real_waits

pytestmark = pytest.mark.slow

T = TypeVar("T")


@pytest.fixture(autouse=True)
def short_silence(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("drivers.hl7.connection.SILENCE_S", 0.02)


async def with_timeout(work: Awaitable[T]) -> T:
    async with asyncio.timeout(scaled_timeout(10)):
        return await work


async def send_deferred(sender: Hl7Destination, data: bytes, number: int = 0) -> Awaitable[str | None]:
    with pytest.raises(ConfirmationFollows) as later:
        await sender.send(outgoing(data, number))
    return later.value.answer


async def never_acknowledge(_caller: Caller, _data: bytes) -> None:
    """Send no acknowledgement."""


async def commits(caller: Caller, data: bytes) -> None:
    caller.acknowledge(data, "CA")


@pytest.mark.parametrize(
    ("accept", "application"), [("NE", "ER"), ("ER", "NE"), ("AL", "ER"), ("AL", "AL"), ("SU", "SU")]
)
def test_late_rejection_applies_to_its_message_while_sending_continues(accept: str, application: str) -> None:
    async def refuses_late(caller: Caller, data: bytes) -> None:
        if b"|C3|" in data:
            caller.acknowledge(data, "AA", to="C2")
            caller.acknowledge(data, "AE", to="C1")
            caller.acknowledge(data)
        elif accept in {"AL", "SU"}:
            caller.acknowledge(data, "CA")

    async def work() -> None:
        async with receiving(refuses_late) as lab, destination(lab.port, timeout="1h") as sender:
            first, second = [
                await send_deferred(sender, message(number, accept=accept, application=application))
                for number in (1, 2)
            ]
            assert await sender.send(outgoing(message(3))) is None
            assert (await first, await second) == ("the receiver responded with AE", None)
            assert len(lab.messages) == 3

    run_with_real_waits(with_timeout(work()))


def test_no_ack_is_success_after_timeout_and_reused_id_waits() -> None:
    async def work() -> None:
        async with receiving(never_acknowledge) as lab, destination(lab.port, timeout="100ms") as sender:
            data = message(1, accept="NE", application="ER")
            first = asyncio.ensure_future(await send_deferred(sender, data, 1))
            second = await send_deferred(sender, data, 2)
            assert first.done()
            assert (await first, await second) == (None, None)

    run_with_real_waits(work())


def test_closing_destination_fails_pending_message() -> None:
    async def work() -> None:
        async with receiving(commits) as lab, destination(lab.port, timeout="1h") as sender:
            result = await send_deferred(sender, message(1, accept="AL", application="ER"))
        with pytest.raises(LinkError):
            await result

    run_with_real_waits(work())


def test_hold_on_rejection_waits_for_application_ack() -> None:
    async def slow(caller: Caller, data: bytes) -> None:
        caller.acknowledge(data, "CA")
        await asyncio.sleep(0.1)
        caller.acknowledge(data, "AE")

    async def work() -> None:
        async with receiving(slow) as lab, destination(lab.port, timeout="1h", refused="hold") as sender:
            assert "AE" in str(await sender.send(outgoing(message(1, accept="AL", application="AL"))))

    run_with_real_waits(work())


def test_commit_only_receiver_stalls_holding_queue_only_once() -> None:
    async def work() -> None:
        async with (
            receiving(commits) as lab,
            destination(lab.port, timeout="500ms", refused="hold") as sender,
        ):
            assert await sender.send(outgoing(message(1, accept="AL", application="AL"))) is None
            assert await (await send_deferred(sender, message(2, accept="AL", application="AL"))) is None

    run_with_real_waits(work())


@pytest.mark.parametrize(("accept", "is_stored"), [("AL", True), ("NE", False)])
def test_only_committed_and_unrejected_message_counts_as_stored(accept: str, is_stored: bool) -> None:
    async def refuses_late(caller: Caller, data: bytes) -> None:
        if b"|C2|" in data:
            caller.acknowledge(data, "AE", to="C1")
            caller.acknowledge(data)
        elif is_stored:
            caller.acknowledge(data, "CA")

    async def work() -> None:
        async with receiving(refuses_late) as lab, destination(lab.port, timeout="1h") as sender:
            with pytest.raises(ConfirmationFollows) as later:
                await sender.send(outgoing(message(1, accept=accept, application="ER")))
            assert later.value.is_stored() == is_stored
            assert await sender.send(outgoing(message(2))) is None
            assert not later.value.is_stored()

    run_with_real_waits(with_timeout(work()))


@pytest.mark.parametrize(("asked", "mode"), [("SU", "auto"), ("NE", "original"), ("ER", "commit")])
def test_missing_ack_is_a_failure_if_success_is_acknowledged(asked: str, mode: str) -> None:
    async def work() -> None:
        async with (
            receiving(never_acknowledge) as lab,
            destination(lab.port, timeout="100ms", ack_mode=mode) as sender,
        ):
            with pytest.raises(TimeoutError):
                await sender.send(outgoing(message(1, accept="NE", application=asked)))

    run_with_real_waits(work())


@pytest.mark.parametrize("mode", ["commit", "none"])
def test_modes_that_need_no_application_acknowledgement(mode: str) -> None:
    async def work() -> None:
        behave = commits if mode == "commit" else never_acknowledge
        async with receiving(behave) as lab, destination(lab.port, timeout="1h", ack_mode=mode) as sender:
            sent = [message(number, accept="AL", application="AL") for number in range(20)]
            assert [await sender.send(outgoing(data)) for data in sent] == [None] * 20
            while lab.messages != sent:  # noqa: ASYNC110 - bounded by the caller
                await asyncio.sleep(0.01)

    run_with_real_waits(with_timeout(work()))


def test_a_receiver_that_does_not_read_is_noticed_without_acknowledgements() -> None:
    async def stuck(_caller: Caller, _data: bytes) -> None:
        await asyncio.Event().wait()

    async def work() -> None:
        async with receiving(stuck) as lab, destination(lab.port, timeout="100ms", ack_mode="none") as sender:
            assert await sender.send(outgoing(message(1))) is None
            with pytest.raises(TimeoutError, match="did not read"):
                await sender.send(outgoing(message(2, rest="NTE|" + "x" * 40_000_000)))

    run_with_real_waits(work())


def test_an_empty_msa_2_counts_only_if_configured_and_never_for_the_next_message() -> None:
    async def anonymous(caller: Caller, data: bytes) -> None:
        if b"|C1|" in data:  # an AA that the message did not ask for follows
            caller.acknowledge(data, "CA", to="")
            await asyncio.sleep(0.05)
        caller.acknowledge(data, "AE" if b"|C2|" in data else "AA", to="")

    async def work() -> None:
        async with receiving(anonymous) as lab, destination(lab.port, empty_msa_2="accept") as sender:
            assert await sender.send(outgoing(message(1, accept="AL", application="NE"))) is None
            assert await sender.send(outgoing(message(2))) == "the receiver responded with AE"
            assert await sender.send(outgoing(message(3))) is None
        async with receiving(anonymous) as lab, destination(lab.port, timeout="100ms") as sender:
            with pytest.raises(TimeoutError):
                await sender.send(outgoing(message(3)))

    run_with_real_waits(work())


class Intake:
    """Keeps accepted messages in memory."""

    def __init__(self) -> None:
        self.stored: list[bytes] = []

    def accept_short(self, _data: bytes, **_more: object) -> bool:
        return False

    async def accept(self, chunks: bytes, **_more: object) -> None:
        self.stored.append(chunks)


def sent_to_source(data: bytes, **keys: str) -> tuple[list[str], list[bytes]]:
    """Return MSA-1 and MSA-2 of each acknowledgement, and the stored messages."""

    async def work() -> bytes:
        source = Hl7Receiver(Hl7Source.model_validate({"driver": "hl7", "listen": "127.0.0.1:0", **keys}))
        running = asyncio.create_task(source.run(intake))
        while source.listener is None or source.listener.bound is None:  # noqa: ASYNC110 - soon
            await asyncio.sleep(0)
        reader, writer = await asyncio.open_connection("127.0.0.1", source.listener.bound[1])
        writer.write(b"\x0b" + data + b"\x1c\r")
        writer.write_eof()
        received = await reader.read()
        writer.close()
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        return received

    intake = Intake()
    frames = run_with_real_waits(with_timeout(work())).split(b"\x0b")[1:]
    return [f"{ack.code} {ack.control_id}" for ack in map(read_ack, frames)], intake.stored


@pytest.mark.parametrize(
    ("mode", "asked", "answers"),
    [
        ("auto", "NE", []),
        ("original", "NE", ["AA C1"]),
        ("original", "AL", ["AA C1"]),
        ("commit", "", ["CA C1"]),
        ("none", "AL", []),
    ],
)
def test_the_mode_of_a_source_overrides_the_header(mode: str, asked: str, answers: list[str]) -> None:
    data = message(1, accept=asked, application=asked)
    assert sent_to_source(data, ack_mode=mode) == (answers, [data])


@pytest.mark.diagonal
@pytest.mark.parametrize(
    "kind", [b"QBP^Q22", b"QRY^A19", b"VXQ^V01", b"OSQ^Q06", b"RQA^I08", b"QSB^Q16", b"QVR^Q17"]
)
@pytest.mark.parametrize(("asked", "code"), [("", "AR"), ("NE", "AR"), ("AL", "CR")])
def test_query_is_rejected(kind: bytes, asked: str, code: str) -> None:
    query = message(1, accept=asked, application=asked).replace(b"ORM^O01", kind)
    assert sent_to_source(query) == ([f"{code} C1"], [])


@pytest.mark.parametrize(
    ("rest", "queries"), [("RCP|D\r", "refuse"), ("QRD|2026|R|D\r", "refuse"), ("RCP|I\r", "accept")]
)
def test_deferred_and_explicitly_accepted_queries_are_stored(rest: str, queries: str) -> None:
    query = message(1, rest=rest).replace(b"ORM^O01", b"QBP^Q22")
    assert sent_to_source(query, queries=queries) == (["AA C1"], [query])


@pytest.mark.parametrize(
    ("name", "codec"),
    [
        ("UNICODE", "utf-8"),
        ("utf8", "utf-8"),
        ("UTF-8", "utf-8"),
        ("ISO-8859-1", "latin-1"),
        ("Windows-1252", "cp1252"),
        ("KLINGON", ""),
    ],
)
def test_any_character_set_is_passed_on_and_common_names_are_decoded(name: str, codec: str) -> None:
    data = f"MSH|^~\\&|A||||2026||ORU^R01|C1|P|2.5||||||{name}\rNTE|µ\r".encode(codec or "utf-8")
    assert sent_to_source(data) == (["AA C1"], [data])
    if codec:
        assert parse(data).first("NTE")[1] == "µ"
        assert "µ".encode(lookup_codec(name)) == "µ".encode(codec)  # for maps that copy MSH-18
    else:
        with pytest.raises(ValueError, match="MSH-18"):
            parse(data)


def test_a_doubled_backslash_in_msh_2_is_read_as_one() -> None:
    data = message(1).replace(b"\\", b"\\\\")
    assert sent_to_source(data) == (["AA C1"], [data])
    assert parse(data).delimiters == parse(message(1)).delimiters


@pytest.mark.parametrize("encoding", [b"^^\\&", b"", b"ABCD"])
def test_rejection_of_invalid_delimiters_has_control_id(encoding: bytes) -> None:
    assert sent_to_source(message(1).replace(b"^~\\&", encoding)) == (["AR C1"], [])
