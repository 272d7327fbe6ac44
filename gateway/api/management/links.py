"""`/links`, `/devices`: how connections to devices are, what passes on them, and devices asked now."""

from __future__ import annotations

import asyncio
from typing import Final, Literal

import msgspec

from gateway.api.request import Answer, Refused, Request, answer
from gateway.api.route import Route
from gateway.core.clock import Clock
from gateway.core.driver import DeviceReader
from gateway.core.role import Role
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.views.source import DeviceStatus, LinkStatus, StatusSource

LOOK_S: Final = 0.05
BEGIN_S: Final = 0.3  # before what the link says is of this attempt
WAIT_S: Final = 8.0  # for an answer


class Links(msgspec.Struct, frozen=True, kw_only=True):
    """All connections to devices."""

    links: tuple[LinkStatus, ...]


class DeviceView(msgspec.Struct, frozen=True, kw_only=True):
    """One device and its link."""

    link: str
    link_state: str
    device: DeviceStatus


class Devices(msgspec.Struct, frozen=True, kw_only=True):
    """All devices."""

    devices: tuple[DeviceView, ...]


class ReadResult(msgspec.Struct, frozen=True, kw_only=True):
    """What came of asking a device."""

    outcome: Literal["answered", "failed", "waiting"]  # waiting: nothing came yet
    reason: str = ""
    took_ms: int


class LinkResource:
    """`/links` and `/devices`, from the status."""

    def __init__(self, source: StatusSource, devices: DeviceReader, *, hub: Hub, clock: Clock) -> None:
        self._source: Final = source
        self._devices: Final = devices
        self._hub: Final = hub
        self._clock: Final = clock

    def routes(self) -> tuple[Route, ...]:
        """Of links and devices."""
        return (
            Route(
                method="GET",
                path="/links",
                role=Role.VIEWER,
                handle=self._list_links,
                summary="Connections to devices, with their counters.",
                gives=Links,
            ),
            Route(
                method="GET",
                path="/devices",
                role=Role.VIEWER,
                handle=self._list_devices,
                summary="Whether each device answers.",
                gives=Devices,
            ),
            Route(
                method="POST",
                path="/devices/{device}/read",
                role=Role.OPERATOR,
                handle=self._read,
                summary="Ask a device now, also one that is asked less often because it does not answer.",
                gives=ReadResult,
            ),
        )

    async def _list_links(self, _request: Request) -> Answer:
        return answer(Links(links=self._source.status().links))

    async def _list_devices(self, _request: Request) -> Answer:
        links = self._source.status().links
        return answer(
            Devices(
                devices=tuple(
                    DeviceView(link=link.name, link_state=link.state, device=device)
                    for link in links
                    for device in link.devices
                )
            )
        )

    async def _read(self, request: Request) -> Answer:
        device = request.variables["device"]
        before = self._state_of(device)
        if before is None:
            raise Refused(404, f"there is no device {device}")
        begun_ns = self._clock.monotonic_ns()
        if objection := self._devices.read_now(device):
            raise Refused(409, f"{device} cannot be asked: {objection}")
        result = None
        while result is None:
            await asyncio.sleep(LOOK_S)
            result = self._result(device, before[1], begun_ns)
        return answer(result)

    def _state_of(self, device: str) -> tuple[LinkStatus, DeviceStatus] | None:
        found = ((link, one) for link in self._source.status().links for one in link.devices)
        return next(((link, one) for link, one in found if one.name == device), None)

    def _result(self, device: str, before: DeviceStatus, begun_ns: int) -> ReadResult | None:
        took_ns = self._clock.monotonic_ns() - begun_ns
        took_ms = took_ns // 1_000_000
        if self._came_since(device, begun_ns):
            return ReadResult(outcome="answered", took_ms=took_ms)
        found = self._state_of(device)
        if found is None:
            raise Refused(404, f"there is no device {device} any more")
        link, now = found
        if now.failures_total > before.failures_total:
            return ReadResult(outcome="failed", reason=now.reason or "no answer", took_ms=took_ms)
        if link.state == "down" and took_ns > BEGIN_S * 1e9:
            return ReadResult(outcome="failed", reason=f"{link.name}: {link.reason}", took_ms=took_ms)
        if took_ns > WAIT_S * 1e9:
            return ReadResult(outcome="waiting", reason="nothing has come yet", took_ms=took_ms)
        return None

    def _came_since(self, device: str, begun_ns: int) -> bool:
        """Whether a value was read, not only told to be lost."""
        for view in self._hub.image.views():
            if view.layout.device != device or view.layout.is_inner:
                continue
            read_ns, quality = view.monotonic_ns, view.quality
            newest_ns = max(read_ns) if isinstance(read_ns, tuple) else read_ns
            if newest_ns >= begun_ns and not _is_lost(quality):
                return True
        return False


def _is_lost(quality: int | tuple[int, ...]) -> bool:
    from gateway.core.quality import COMM_LOST

    each = quality if isinstance(quality, tuple) else (quality,)
    return all(one & COMM_LOST for one in each)
