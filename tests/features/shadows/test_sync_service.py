"""Shadows of a configuration from the hub to the other end, with a device that does what it is told."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Callable, Coroutine, Mapping
from pathlib import Path
from typing import Any

import msgspec
import pytest

from gateway.config.load import load
from gateway.core.command import Arrival, Command, CommandResult, Outcome, Policy, RefusalCause
from gateway.core.errors import LinkError
from gateway.core.quality import BAD, COMM_LOST
from gateway.core.snapshot import Reading
from gateway.features.shadows.plan import SyncPlan
from gateway.features.shadows.service import SyncService
from gateway.pipeline.flow.image import Image
from gateway.pipeline.flow.uplink import CommandMessage
from gateway.pipeline.plan.compiled import Compiled, compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.translate.command import ParsedCommand
from tests.disk.faulty import FaultyFileSystem
from tests.features.shadows.shadow_site import SITE
from tests.pipeline.flow.hub_rig import Rig, S
from tests.virtual_time import run

STATE = Path("/state")
TOPIC = "plant/press/shadow"

SET_70 = Command(
    id="1", device="press", tag="sp", value=70, issuer="http:hmi", received_ns=0, deadline_monotonic_ns=0
)


def compiled(tmp_path: Path, rule: str = "newest") -> Compiled:
    (tmp_path / "gateway.yaml").write_text(SITE.replace("RULE", rule))
    return compile_site(load(tmp_path, kinds()))


class Room:
    """A service with its hub, a device that takes commands, and an uplink."""

    def __init__(self, site: Compiled, disk: FaultyFileSystem | None = None) -> None:
        self.site = site
        self.disk = disk or FaultyFileSystem()
        self.rig = Rig(layouts=())
        self.rig.clock.now_ns = 1_766_500_000 * S
        self.connection = 1
        self.is_leading = True
        self.sent: list[dict[str, Any]] = []
        self.asked: list[tuple[str, Any]] = []  # commands that reached the device
        self.refuses: tuple[Outcome, RefusalCause, str] | None = None
        self.values: dict[str, Any] = {"sp": 50, "mode": 1, "temp": 20}
        self.tasks: set[asyncio.Task[None]] = set()
        self.acknowledged = 0

    async def start(self) -> Room:
        self.service = SyncService(
            commands=self,
            read=self._read,
            publish=self._publish,
            connection=lambda _uplink: self.connection,
            clock=self.rig.clock,
            filesystem=self.disk,
            state=STATE,
            run_in_thread=self._run,
            launch=self._launch,
            leads=self._leads,
            cluster=lambda: None,
            configuration=Path("/etc"),
            check=self._check,
        )
        assert self.site.plan(SyncPlan) is not None
        self.rig.hub.connect(list(self.service.connect(self.site.plan(SyncPlan))), Image(self.site.layouts))
        await self.service.start(self.site.plan(SyncPlan))
        self.scan()
        await self.seconds(1)
        return self

    def scan(self, quality: int = 0) -> None:
        for layout in self.site.layouts:
            values = [self.values[point.tag] if not quality else None for point in layout.points]
            self.rig.put(layout, *values, quality=quality)

    async def execute(self, said: ParsedCommand, *, issuer: str, policy: Policy) -> CommandResult:
        if self.refuses is not None:
            outcome, cause, reason = self.refuses
            return CommandResult(id="", outcome=outcome, cause=cause, reason=reason)
        self.asked.append((said.tag, said.value))
        self.values[said.tag] = said.value
        return CommandResult(id="", outcome=Outcome.SENT)

    async def _check(self, files: Mapping[str, str]) -> list[str]:
        return []

    async def _leads(self) -> bool:
        return self.is_leading

    def _read(self, device: str, tag: str) -> Reading | None:
        return self.rig.hub.image.find(device, tag)

    async def _publish(self, uplink: str, topic: bytes, payload: bytes) -> str | None:
        if not self.connection:
            raise LinkError("down")
        self.sent.append(msgspec.json.decode(payload))
        return None

    async def _run(self, work: Callable[[], None]) -> None:
        work()

    def _launch(self, _name: str, work: Coroutine[Any, Any, None]) -> None:
        self.tasks.add(asyncio.get_running_loop().create_task(work))

    async def seconds(self, count: float) -> None:
        for _ in range(int(count)):
            await asyncio.sleep(1)
            self.rig.clock.now_ns += S
            self.scan()
            self.service.each_second()
            await asyncio.sleep(0.5)
            self.scan()
            await asyncio.gather(*self.tasks)
            self.tasks.clear()

    def now_ms(self, ago_s: float = 0) -> int:
        return self.rig.clock.now_ns // 1_000_000 - int(ago_s * 1000)

    def hear(self, said: object, *, retained: bool = False) -> None:
        def acknowledge() -> None:
            self.acknowledged += 1

        payload = said if isinstance(said, bytes) else msgspec.json.encode(said)
        self.service.hear(
            CommandMessage(
                uplink="cloud",
                topic=f"{TOPIC}/set",
                payload=payload,
                arrival=Arrival(retained=retained),
                acknowledge=acknowledge,
                reply=lambda *_: None,
            )
        )

    def shown(self, tag: str = "sp") -> Any:
        [one] = [one for one in self.service._pages.listed().tags if one.name == f"press/{tag}"]
        return one

    def told(self, part: str) -> dict[str, Any]:
        """What the other end knows, from all messages."""
        found: dict[str, Any] = {}
        for message in self.sent:
            for group in message.get("changes", []):
                found |= group.get(part, {})
                for path in group.get("removed", []):
                    found.pop(path.removeprefix(f"{part}/"), None) if path.startswith(f"{part}/") else None
        return found


def test_young_wish_is_written_and_an_old_one_waits(tmp_path: Path) -> None:
    async def main() -> None:
        room = await Room(compiled(tmp_path)).start()
        assert room.told("reported") == {"sp": 50, "mode": 1, "temp": 20}
        room.hear({"t": room.now_ms(5), "desired": {"sp": 80, "mode": "off"}})
        await room.seconds(3)
        assert sorted(room.asked) == [("mode", 0), ("sp", 80)]
        assert room.told("delta") == {}
        room.hear({"t": room.now_ms(31), "desired": {"sp": 90}})
        await room.seconds(2)
        assert room.shown().desired == 80  # it was changed since
        room.hear(
            {
                "from": "cloud",
                "has": {"cloud": 5},
                "changes": [{"by": "cloud", "at": 5, "desired": {"temp": 1}}],
            }
        )
        await room.seconds(2)
        assert "read-only" in room.shown("temp").delta
        assert room.acknowledged == 3

    run(main())


def test_wish_for_a_device_that_is_away_is_written_while_it_is_young(tmp_path: Path) -> None:
    async def main() -> None:
        room = await Room(compiled(tmp_path)).start()
        room.refuses = (Outcome.REJECTED, RefusalCause.OFFLINE, "press is offline: no answer")
        room.hear({"t": room.now_ms(), "desired": {"sp": 80}})
        await room.seconds(3)
        assert room.shown().delta == "press is offline: no answer"
        room.refuses = None
        await room.seconds(8)
        assert room.asked == [("sp", 80)]
        room.refuses = (Outcome.REJECTED, RefusalCause.OFFLINE, "press is offline: no answer")
        room.hear({"t": room.now_ms(), "desired": {"sp": 90}})
        await room.seconds(40)
        room.refuses = None
        await room.seconds(40)
        assert room.asked == [("sp", 80)]
        assert "confirm it" in room.told("delta")["sp"]

    run(main())


def test_command_without_an_answer_is_not_repeated(tmp_path: Path) -> None:
    async def main() -> None:
        room = await Room(compiled(tmp_path)).start()
        room.refuses = (Outcome.UNKNOWN, RefusalCause.DEVICE, "no answer in time")
        room.hear({"t": room.now_ms(), "desired": {"sp": 80}})
        await room.seconds(2)
        room.refuses = None
        await room.seconds(10)
        assert room.asked == []
        assert room.shown().delta == "no answer in time"

    run(main())


def test_what_somebody_sets_here_is_wanted_and_not_written_twice(tmp_path: Path) -> None:
    async def main() -> None:
        room = await Room(compiled(tmp_path)).start()
        room.service.commanded(SET_70, SET_70.result(Outcome.SENT))
        await asyncio.sleep(0.5)  # its device was not read since
        assert room.told("desired") == {"sp": 70}
        room.values["sp"] = 70
        await room.seconds(2)
        assert (room.asked, room.told("delta")) == ([], {})

    run(main())


def test_value_that_the_device_changes_later_is_a_delta(tmp_path: Path) -> None:
    async def main() -> None:
        room = await Room(compiled(tmp_path)).start()
        room.hear({"t": room.now_ms(), "desired": {"sp": 80}})
        await room.seconds(3)
        room.values["sp"] = 70  # somebody at the machine
        await room.seconds(3)
        assert room.asked == [("sp", 80)]
        assert "shows another value since" in room.told("delta")["sp"]
        assert room.told("reported")["sp"] == 70

    run(main())


def test_bad_value_is_not_reported_as_a_value(tmp_path: Path) -> None:
    async def main() -> None:
        room = await Room(compiled(tmp_path)).start()
        room.scan(BAD | COMM_LOST)
        await asyncio.sleep(0.5)
        await asyncio.gather(*room.tasks)
        assert room.told("quality") == dict.fromkeys(["sp", "mode", "temp"], "bad/comm-lost")
        assert room.told("reported") == {}
        await room.seconds(1)
        assert (room.told("quality"), room.told("reported")["sp"]) == ({}, 50)

    run(main())


def test_shadow_can_be_emptied_and_filled_again(tmp_path: Path) -> None:
    async def main() -> None:
        room = await Room(compiled(tmp_path)).start()
        for wanted in (80, None, 90):
            room.hear({"t": room.now_ms(), "desired": None if wanted is None else {"sp": wanted}})
            await room.seconds(3)
            assert room.told("desired") == ({} if wanted is None else {"sp": wanted})
        assert room.asked == [("sp", 80), ("sp", 90)]
        room.hear({"t": room.now_ms() // 1000, "desired": {"sp": 1}})
        assert "may be seconds" in room.service.status().last_unusable

    run(main())


def test_message_that_comes_twice_is_carried_out_once(tmp_path: Path) -> None:
    async def main() -> None:
        room = await Room(compiled(tmp_path)).start()
        at = room.now_ms()
        changes = [{"at": at, "desired": {"sp": 80}}, {"at": at, "by": "other", "reported": {"sp": 999}}]
        message = {"from": "cloud", "has": {"cloud": at, "other": at}, "changes": changes}
        room.hear(message)
        room.hear(message)
        await room.seconds(2)
        room.hear(message)
        await room.seconds(2)
        assert room.asked == [("sp", 80)]
        assert room.told("reported")["sp"] == 80  # only the gateway says what is there

    run(main())


def test_message_is_acknowledged_once_it_is_on_disk(tmp_path: Path) -> None:
    async def main() -> None:
        disk = FaultyFileSystem()
        room = await Room(compiled(tmp_path), disk).start()
        disk.write_error = errno.EIO
        room.hear({"t": room.now_ms(), "desired": {"sp": 80}})
        await room.seconds(2)
        assert room.acknowledged == 0
        assert "cannot be written" in room.service.health().warnings[0]
        disk.write_error = 0
        await room.seconds(2)
        assert (room.acknowledged, room.service.health().warnings) == (1, ())

    run(main())


def test_wish_that_comes_before_the_clock_is_synchronised_is_written_after_it(tmp_path: Path) -> None:
    async def main() -> None:
        room = await Room(compiled(tmp_path)).start()
        room.refuses = (Outcome.REJECTED, RefusalCause.AGE, "our clock is not synchronised")
        room.hear({"t": room.now_ms(), "desired": {"sp": 80}})
        await room.seconds(3)
        assert room.shown().delta == "our clock is not synchronised"
        room.refuses = None
        await room.seconds(5)
        assert room.asked == [("sp", 80)]

    run(main())


def test_messages_that_are_of_no_use_are_told_once(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        room = await Room(compiled(tmp_path)).start()
        before = room.service.status()
        for message in (
            b'{"desired":{"sp"', b'{"desired":{"sp"', b"\xff", b"[]", b"{}", b'{"desired":1}',
            b'{"desire":{"sp":1}}', b'\xef\xbb\xbf{"desired":[]}',
            b'{"reported":{"sp":1}}', b'{"format":2,"desired":{"sp":1}}', b'{"from":"c","has":{"c":-1}}',
            b'{"from":"c","has":{},"changes":[{"by":"c","at":7,"desired":{"sp":1}}]}', b"[" * 50_000,
            b'{"from":"c","has":{"c":7},"changes":[{"by":"c","at":7,"other":{}}, 5]}',
            b'{"from":"c","has":{"c":1e999}}', b'{"t":9000000000000,"desired":{"sp":1}}', b"[]",
        ):  # fmt: skip
            room.hear(message)
        room.hear({"desired": {"sp": 1}}, retained=True)
        await room.seconds(1)
        reasons = [record.reason for record in caplog.records if "changes nothing" in record.message]  # type: ignore[attr-defined]  # of `extra`
        assert len(reasons) == len(set(reasons)) > 10, "the log has each once"
        assert room.service.status().unusable_messages_total == 18
        assert room.acknowledged == 18
        assert (room.asked, room.shown().desired) == ([], None)
        assert before.differing == room.service.status().differing == 0

    run(main())


def test_what_was_wanted_survives_a_restart_and_is_not_written_then(tmp_path: Path) -> None:
    async def main() -> None:
        disk, site = FaultyFileSystem(), compiled(tmp_path)
        room = await Room(site, disk).start()
        room.hear({"desired": {"sp": 80}})  # nobody knows how old it is
        await room.seconds(1)
        assert room.acknowledged == 1
        again = await Room(site, disk).start()  # as after a power cut
        await again.seconds(2)
        assert again.shown().desired == 80
        assert "confirm it" in again.shown().delta
        assert again.asked == []

    run(main())


def test_nothing_differs_before_the_device_was_read(tmp_path: Path) -> None:
    async def main() -> None:
        disk, site = FaultyFileSystem(), compiled(tmp_path)
        room = await Room(site, disk).start()
        room.hear({"t": room.now_ms(), "desired": {"sp": 80}})
        await room.seconds(3)
        await room.service.stop()
        again = Room(site, disk)
        again.rig.clock.now_ns += 3600 * S
        again.values["sp"] = None  # not read yet
        await again.start()
        await again.seconds(2)
        assert again.shown().delta == ""
        again.values["sp"] = 80
        await again.seconds(2)
        assert not any("delta" in group for one in again.sent for group in one.get("changes", []))
        assert again.asked == []

    run(main())


def test_what_somebody_set_here_is_not_written_again_after_a_restart(tmp_path: Path) -> None:
    async def main() -> None:
        disk, site = FaultyFileSystem(), compiled(tmp_path)
        room = await Room(site, disk).start()
        room.service.commanded(SET_70, SET_70.result(Outcome.SENT))
        await room.seconds(1)
        again = Room(site, disk)
        again.values["sp"] = 60  # somebody at the machine
        await again.start()
        await again.seconds(3)
        assert again.asked == []
        assert "shows another value" in again.shown().delta

    run(main())


def test_damaged_file_is_told_and_the_cloud_knows_the_rest(tmp_path: Path) -> None:
    async def main() -> None:
        disk = FaultyFileSystem()
        room = await Room(compiled(tmp_path), disk).start()
        await room.service.stop()
        disk.entries[STATE / "shadows"].content[20] ^= 1
        again = await Room(compiled(tmp_path), disk).start()
        await again.seconds(2)
        assert "is damaged" in again.service.health().warnings[0]
        assert again.told("reported") == {"sp": 50, "mode": 1, "temp": 20}
        assert again.sent[0]["from"] != room.sent[0]["from"]

    run(main())


def test_both_changed_while_the_line_was_down(tmp_path: Path) -> None:
    async def settled(rule: str) -> tuple[Any, Any]:
        room = await Room(compiled(tmp_path, rule)).start()
        [site] = [one["from"] for one in room.sent[-1:]]
        room.connection = 0
        await room.seconds(1)
        place, shadow = next(iter(room.service._devices.shadows()))
        shadow.want("sp", 70, room.now_ms())
        await room.seconds(1)
        at = room.now_ms()
        room.hear(
            {
                "from": "cloud",
                "has": {"cloud": at},
                "changes": [{"by": "cloud", "at": at, "desired": {"sp": 90}}],
            }
        )
        await room.seconds(2)
        assert (site.startswith("gw/"), place.uplink) == (True, "cloud")
        return room.shown().desired, room.shown().choices

    async def main() -> None:
        assert await settled("newest") == (90, ())
        assert await settled("gateway") == (70, ())
        assert await settled("cloud") == (90, ())
        assert await settled("ask") == (None, (70, 90))

    run(main())
