"""The shadow service with its hub, a fake device and a fake uplink."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec

from gateway.api.ports import Ports
from gateway.config.kinds import Kinds
from gateway.config.load import load
from gateway.core.clock import Clock
from gateway.core.command import Arrival, Command, CommandResult, Outcome, Policy, RejectionCause
from gateway.core.errors import LinkError
from gateway.core.snapshot import LatestReading
from gateway.features.shadows.api import DesiredValueRequest
from gateway.features.shadows.plan import SyncPlan
from gateway.features.shadows.service import SyncService
from gateway.pipeline.commands.write_tracker import WriteTracker
from gateway.pipeline.flow.uplink import CommandMessage
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.compiled import CompiledSite, compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.translate.commands.command import ParsedCommand
from tests.disk.faulty import FaultyFileSystem
from tests.features.shadows.shadow_site import SITE
from tests.pipeline.flow.hub_rig import Rig, S

STATE = Path("/state")
TOPIC = "plant/press/shadow"

SET_70 = Command(
    id="1", device="press", tag="sp", value=70, issuer="http:hmi", received_ns=0, deadline_monotonic_ns=0
)


def compile_config(tmp_path: Path, rule: str = "newest", text: str = SITE) -> CompiledSite:
    (tmp_path / "gateway.yaml").write_text(text.replace("RULE", rule))
    return compile_site(load(tmp_path, kinds()))


def _encode(_device: str, _tag: str, value: Any) -> Any:
    return round(value, 1)


class SyncRig:
    """A sync service with its hub, a fake device that accepts commands, and a fake uplink."""

    def __init__(self, site: CompiledSite, disk: FaultyFileSystem | None = None) -> None:
        self.site = site
        self.disk = disk or FaultyFileSystem()
        self.rig = Rig(layouts=())
        self.rig.clock.now_ns = 1_766_500_000 * S
        self.connection = 1
        self.is_leading = True
        self.sent: list[dict[str, Any]] = []
        self.writes: list[tuple[str, Any]] = []  # commands that reached the device
        self.rejection: tuple[Outcome, RejectionCause, str] | None = None
        self.values: dict[str, Any] = {"sp": 50, "mode": 1, "temp": 20}
        self.tasks: set[asyncio.Task[None]] = set()
        self.acknowledged = 0
        self.state, self.configuration = STATE, Path("/etc")
        self.thread_delay_s = 0.0  # how long blocking work takes
        self.ownerless = None

    async def start(self, clock: Clock | None = None) -> SyncRig:
        self.written = WriteTracker(
            image=lambda: self.rig.hub.image, encode=_encode, read_tags=lambda *_: None
        )
        self.written.set_site(self.site.site)
        ports = Ports(
            clock=self.rig.clock,
            site_clock=clock or self.rig.clock,
            supervisor=SimpleNamespace(launch=self._launch),
            run_in_thread=self._run,
            filesystem=self.disk,
            state=self.state,
            site=lambda: self.site.site,
            read=self._read,
            _host={},
            _find=lambda *_, **__: (),
        )
        self.service = SyncService(
            ports,
            kinds=Kinds(drivers={}, uplinks={}, implicit_driver=""),
            commands=self,
            written=self.written,
            publish=self._publish,
            connection=lambda _uplink: self.connection,
            leads=self._leads,
            cluster=lambda: None,
            configuration=self.configuration,
            ownerless=self.ownerless,
            check=self._check,
        )
        assert self.site.plan(SyncPlan) is not None
        self.rig.hub._connect(list(self.service.connect(self.site.plan(SyncPlan))), Image(self.site.layouts))
        await self.service.start(self.site.plan(SyncPlan))
        self.scan()
        await self.seconds(1)
        return self

    def scan(self, quality: int = 0) -> None:
        for layout in self.site.layouts:
            values = [self.values[point.tag] if not quality else None for point in layout.points]
            self.rig.put(layout, *values, quality=quality)

    async def execute(
        self, command: ParsedCommand, *, issuer: str, policy: Policy, arrival: object = None
    ) -> CommandResult:
        if self.rejection is not None:
            outcome, cause, reason = self.rejection
            return CommandResult(id="", outcome=outcome, cause=cause, reason=reason)
        return await self.send(msgspec.structs.replace(SET_70, tag=command.tag, value=command.value))

    async def send(self, command: Command, takes_s: float = 0) -> CommandResult:
        async def execute(*_: object) -> CommandResult:
            await asyncio.sleep(takes_s)
            self.writes.append((command.tag, command.value))
            self.values[command.tag] = _encode(command.device, command.tag, command.value)
            return command.result(Outcome.SENT)

        return await self.written.send(SimpleNamespace(execute=execute), command, lambda: None)

    async def _check(self, files: Mapping[str, str]) -> list[str]:
        return []

    async def _leads(self) -> bool:
        return self.is_leading

    def _read(self, device: str, tag: str) -> LatestReading | None:
        return self.rig.hub.image.find(device, tag)

    async def _publish(self, uplink: str, topic: bytes, payload: bytes) -> str | None:
        if not self.connection:
            raise LinkError("down")
        self.sent.append(msgspec.json.decode(payload))
        return None

    async def _run(self, work: Callable[[], object]) -> object:
        result = work()
        if self.thread_delay_s:
            await asyncio.sleep(self.thread_delay_s)
        return result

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

    def receive(self, message: object, *, retained: bool = False) -> None:
        def acknowledge() -> None:
            self.acknowledged += 1

        payload = message if isinstance(message, bytes) else msgspec.json.encode(message)
        self.service.on_message(
            CommandMessage(
                uplink="cloud",
                topic=f"{TOPIC}/set",
                payload=payload,
                arrival=Arrival(retained=retained),
                acknowledge=acknowledge,
                reply=lambda *_: None,
            )
        )

    async def request(self, action: str, name: str, **fields: Any) -> str:
        """Confirm or discard as an operator. Return the reason of a rejection, or ""."""
        result = asyncio.get_running_loop().create_future()
        self.service.shadow_source().execute(
            DesiredValueRequest(action=action, names=(name,), by="anna", **fields),
            done=lambda page: result.set_result("; ".join(page.refused)),
            refused=lambda _code, reason: result.set_result(reason),
        )
        return await result

    def view(self, tag: str = "sp") -> Any:
        [view] = [
            candidate
            for candidate in self.service._pages.list_page().tags
            if candidate.name == f"press/{tag}"
        ]
        return view

    def published(self, part: str) -> dict[str, Any]:
        """Return one section of the shadow as the peer sees it, by replaying all sent messages."""
        section: dict[str, Any] = {}
        for message in self.sent:
            for group in message.get("changes", []):
                section |= group.get(part, {})
                for path in group.get("removed", []):
                    section.pop(path.removeprefix(f"{part}/"), None) if path.startswith(f"{part}/") else None
        return section
