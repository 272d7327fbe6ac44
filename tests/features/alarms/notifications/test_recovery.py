"""Recovery from rejected messages, reloads and restarts, with real services and servers and a
virtual clock.
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import re
import smtplib
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from gateway.config.load import load
from gateway.core.alarms import AlarmAction, AlarmPriority, AlarmState, Fault
from gateway.features.alarms.evaluation.alarm import ClockReading
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.features.alarms.notifications.config import MessageTopic
from gateway.features.alarms.notifications.mail import ContentRejectedError, DeliveryError, send_mail
from gateway.features.alarms.notifications.outbox import NotificationEntry, Outbox
from gateway.features.alarms.notifications.service import Notifications
from gateway.features.alarms.notifications.text import Sender
from gateway.features.alarms.notifications.text import body as text_of
from gateway.features.alarms.notifications.uplink_message import publish
from gateway.features.alarms.payloads import alarm_view
from gateway.pipeline.plan.kinds import kinds
from tests.disk.faulty import FaultyFileSystem
from tests.features.alarms.alarm_rig import SITE, STATE, AlarmRig, compile_config
from tests.features.alarms.notifications.mail_rig import ANNA, mail_server, serving
from tests.features.alarms.notifications.recipient_rig import WALL_NS, RecipientRig, S, alarm

DAY = 86_400 * S


class Pager:
    """The alarm and notification services, and a webhook that replies with `status(body)`."""

    def __init__(self, directory: Path, port: int) -> None:
        self.status: Callable[[bytes], int] = lambda _: 200
        self.received: list[str] = []
        self.directory = directory
        self.room = AlarmRig(FaultyFileSystem())
        self.site = SITE + f'notify: {{to: {{pager: {{webhook: "http://127.0.0.1:{port}/", repeat: 10m}}}}}}'
        self.service = Notifications(
            alarms=lambda: self.room.service,
            clock=self.room.rig.clock,
            filesystem=self.room.disk,
            state=STATE,
            launch=self.room._launch,
            publish=None,  # type: ignore[arg-type]  # no recipient uses MQTT
        )

    async def respond(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        length = re.search(rb"(?i)content-length: (\d+)", await reader.readuntil(b"\r\n\r\n"))
        assert length is not None
        body = await reader.readexactly(int(length[1]))
        if (status := self.status(body)) == 200:
            entries = msgspec.json.decode(body)["alarms"]
            self.received += [entry["alarm"]["text"] for entry in entries if entry["what"] == "new"]
        writer.write(b"HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n" % status)
        writer.close()

    def raise_alarms(self, *texts: str) -> None:
        for text in texts:
            fault = Fault(code="1", text=text, priority=AlarmPriority.HIGH)
            self.room.service.report("tank", [fault], part=text)

    async def run(self, seconds: int) -> None:
        for _ in range(seconds // 5):
            self.room.rig.clock.now_ns += 5 * S
            self.service.each_second()
            await self.room.wait_for_tasks()

    async def reload(self) -> None:
        await self.service.reload(load(self.directory, kinds()))

    @property
    def is_failing(self) -> bool:
        state = self.room.service.find("notify pager:failing")
        is_active = state is not None and state.is_active
        assert is_active == bool(self.service.health().warnings)
        return is_active


@contextlib.asynccontextmanager
async def running(directory: Path) -> AsyncIterator[Pager]:
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await pager.respond(reader, writer)

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        pager: Pager = Pager(directory, server.sockets[0].getsockname()[1])
        await pager.room.start(compile_config(directory, pager.site))
        await pager.service.start(load(directory, kinds()))
        try:
            yield pager
        finally:
            await pager.service.stop()


def test_a_message_that_is_too_large_is_split(tmp_path: Path) -> None:
    async def main() -> None:
        async with running(tmp_path) as pager:
            pager.status = lambda body: 413 if body.count(b'"what"') > 3 else 200
            pager.raise_alarms(*"abcdefgh")
            await pager.run(300)
            assert sorted(pager.received) == list("abcdefgh")
            assert not pager.is_failing

    asyncio.run(main())


@pytest.mark.parametrize("status", [400, 422])
def test_rejected_entry_is_kept_and_does_not_block_others(tmp_path: Path, status: int) -> None:
    async def main() -> None:
        async with running(tmp_path) as pager:
            pager.status = lambda body: status if b"poison" in body else 200
            pager.raise_alarms("poison", "a", "b", "c")
            await pager.run(200)
            pager.raise_alarms("later")
            await pager.run(65)
            assert sorted(pager.received) == ["a", "b", "c", "later"]
            assert pager.is_failing
            assert "tank:poison 1" in pager.service.recipients()[0].fault
            pager.status = lambda _: 200
            await pager.run(700)
            assert pager.received[4:] == ["poison"]
            assert not pager.is_failing

    asyncio.run(main())


def test_rejected_entry_alternates_with_reminders() -> None:
    rejected, other = [alarm_view(AlarmState(source=name, condition="high")) for name in "ab"]
    outbox, sent = Outbox([NotificationEntry(what="new", alarm=rejected)]), []
    for _ in range(4):
        outbox.add(NotificationEntry(what="reminder", alarm=other), 0)
        (notification,) = outbox.pop_batch(lambda pieces: len(pieces) == 1)
        sent.append(notification.what)
        if notification.what == "new":
            outbox.rejected("400", 0)
        else:
            outbox.record_delivery(0)
    assert sent == ["new", "reminder", "new", "reminder"]


@pytest.mark.parametrize(
    ("code", "expected"), [(552, ContentRejectedError), (554, ContentRejectedError), (451, DeliveryError)]
)
def test_smtp_reply_to_data_determines_the_error_type(code: int, expected: type[DeliveryError]) -> None:
    async def refuse(*_: Any) -> str:
        return f"{code} no"

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("tests.features.alarms.notifications.mail_rig.Mailbox.handle_DATA", refuse)
        with serving() as (_, port), pytest.raises(DeliveryError) as caught:
            send_mail(mail_server(port, tls="off"), [ANNA], "subject", "text")
    assert caught.type is expected


def test_smtp_size_limit_is_a_content_rejection() -> None:
    with serving(data_size_limit=1000) as (_, port), pytest.raises(ContentRejectedError) as caught:
        send_mail(mail_server(port, tls="off"), [ANNA], "subject", "text\n" * 1000)
    assert isinstance(caught.value.__cause__, smtplib.SMTPSenderRefused)


@pytest.mark.parametrize(
    ("refusal", "expected"),
    [("payload too large: found 900 bytes", ContentRejectedError), ("forbidden", DeliveryError)],
)
def test_broker_rejection_determines_the_error_type(refusal: str, expected: type[DeliveryError]) -> None:
    async def refuse(*_: object) -> str:
        return refusal

    with pytest.raises(DeliveryError) as caught:
        asyncio.run(publish(refuse, MessageTopic(uplink="cloud", topic="pager"), b"{}"))
    assert caught.type is expected


def test_the_failure_ends_when_the_last_entry_is_cancelled(tmp_path: Path) -> None:
    async def main() -> None:
        async with running(tmp_path) as pager:
            pager.raise_alarms("a")
            await pager.run(20)
            pager.status = lambda _: 503
            await pager.run(630)
            assert pager.is_failing
            assert await pager.room.service.acknowledge("tank:a 1", by="anna") == ""
            await pager.run(5)
            assert not pager.is_failing

    asyncio.run(main())


@pytest.mark.parametrize("is_in_flight", [False, True])
def test_a_reload_ends_the_backoff(tmp_path: Path, is_in_flight: bool) -> None:
    async def main() -> None:
        async with running(tmp_path) as pager:
            pager.status = lambda _: 503
            pager.raise_alarms("a")
            await pager.run(100)
            if is_in_flight:
                reloaded, respond = asyncio.Event(), pager.respond
                connected = asyncio.Event()

                async def respond_late(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
                    connected.set()
                    await reloaded.wait()
                    await respond(reader, writer)

                pager.respond = respond_late  # type: ignore[method-assign]  # the response must be late
                pager.room.rig.clock.now_ns += 600 * S
                pager.service.each_second()
                await connected.wait()
                await pager.reload()
                reloaded.set()
                await pager.room.wait_for_tasks()
            else:
                await pager.reload()
            pager.status = lambda _: 200
            await pager.run(5)
            assert pager.received == ["a"]

    asyncio.run(main())


@pytest.mark.parametrize("is_restart", [False, True])
def test_the_end_of_a_removed_alarm_says_that_it_was_removed(is_restart: bool) -> None:
    plant = RecipientRig()
    plant.set(True)
    plant.run(100)
    plant.specs = []
    if is_restart:
        plant.restart()
    else:
        plant.register.set([], ClockReading(*plant.now))
    assert plant.run(100) == ["over:tank"]
    sender = Sender(gateway="gw", site="", zone=datetime.UTC, console="")
    assert "removed from the configuration" in text_of(sender, plant.mails[-1][1], more=0)


def test_an_upgrade_keeps_the_undelivered_end_of_a_latched_alarm() -> None:
    plant = RecipientRig(alarm("tank", latch=True))
    plant.set(True)
    plant.set(False)
    over = NotificationEntry(what="over", alarm=alarm_view(plant.register.get("tank:high").state))
    plant.start(msgspec.json.encode({"told": {}, "waiting": [over]}))
    assert plant.run(200) == ["over:tank"]
    plant.set(True)
    assert plant.run(200) == ["new:tank"]


@pytest.mark.parametrize(
    ("changed_ns", "corrected", "end_s"),
    [(WALL_NS, True, 600), (WALL_NS, False, 600), (WALL_NS - DAY, True, 600), (WALL_NS - DAY, False, 3600)],
)
def test_shelving_ends_after_a_start_with_a_slow_clock(changed_ns: int, corrected: bool, end_s: int) -> None:
    plant = RecipientRig()
    plant.perform(AlarmAction.SHELVE, for_ns=600 * S)
    saved_states = [
        msgspec.structs.replace(state, changed_ns=changed_ns) for state in plant.register.persistent_states()
    ]
    register = AlarmRegister(lambda *_: None)
    register.shelve_max_ns = 3600 * S
    register.set(plant.specs, ClockReading(WALL_NS - 30 * DAY, 0), known=saved_states)
    for second in (end_s - 1, end_s):
        register.each_second(ClockReading(WALL_NS - (0 if corrected else 30 * DAY) + second * S, second * S))
        assert register.get("tank:high").state.is_silenced_by_operator == (second < end_s)


def test_a_flood_continues_across_a_restart(tmp_path: Path) -> None:
    async def main() -> None:
        site = compile_config(tmp_path, SITE.replace("    alarm: {silent: 30s, priority: urgent}\n", ""))
        rig = await AlarmRig(FaultyFileSystem()).start(site)
        rig.service.report("tank", [Fault(code=str(number), text="x") for number in range(11)])
        await rig.service.stop()
        rig = await AlarmRig(rig.disk).start(site)
        await rig.seconds(590)
        assert rig.alarms_by_name()["gw:flood"].is_active
        await rig.seconds(20)
        assert not rig.alarms_by_name()["gw:flood"].is_active

    asyncio.run(main())
