"""`/links` and `/devices`: the state and traffic of device links, and on-demand reads of devices."""

from __future__ import annotations

import asyncio
from typing import Final, Literal

import msgspec

from gateway.api.request import ApiError, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.clock import Clock
from gateway.core.driver import DeviceReader
from gateway.core.role import Role
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.views.source import DeviceStatus, LinkStatus, StatusSource

POLL_INTERVAL_S: Final = 0.05
LINK_SETTLE_S: Final = 0.3  # delay after which the link's state reflects this attempt
RESPONSE_TIMEOUT_S: Final = 8.0  # timeout for the device's response


class Links(msgspec.Struct, frozen=True, kw_only=True):
    """The status of all device links."""

    links: tuple[LinkStatus, ...]


class DeviceView(msgspec.Struct, frozen=True, kw_only=True):
    """The status of one device and its link."""

    link: str
    link_state: str
    device: DeviceStatus


class Devices(msgspec.Struct, frozen=True, kw_only=True):
    """The status of all devices."""

    devices: tuple[DeviceView, ...]


class ReadResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of an on-demand read of a device."""

    outcome: Literal["answered", "failed", "waiting"]  # waiting: no response yet
    reason: str = ""
    took_ms: int


class LinkResource:
    """The routes `/links` and `/devices`, served from the gateway's status."""

    def __init__(self, source: StatusSource, devices: DeviceReader, *, hub: Hub, clock: Clock) -> None:
        self._source: Final = source
        self._devices: Final = devices
        self._hub: Final = hub
        self._clock: Final = clock

    def routes(self) -> tuple[Route, ...]:
        """Return the link and device routes."""
        return (
            Route(
                method="GET",
                path="/links",
                role=Role.VIEWER,
                handle=self._list_links,
                summary="List the device links with their counters.",
                gives=Links,
            ),
            Route(
                method="GET",
                path="/devices",
                role=Role.VIEWER,
                handle=self._list_devices,
                summary="List the devices and whether each responds.",
                gives=Devices,
            ),
            Route(
                method="POST",
                path="/devices/{device}/read",
                role=Role.OPERATOR,
                handle=self._read,
                summary="Read a device now, even if it is demoted because it does not respond.",
                gives=ReadResult,
            ),
        )

    async def _list_links(self, _request: Request) -> Response:
        return json_response(Links(links=self._source.status().links))

    async def _list_devices(self, _request: Request) -> Response:
        links = self._source.status().links
        return json_response(
            Devices(
                devices=tuple(
                    DeviceView(link=link.name, link_state=link.state, device=device)
                    for link in links
                    for device in link.devices
                )
            )
        )

    async def _read(self, request: Request) -> Response:
        device = request.variables["device"]
        before = self._state_of(device)
        if before is None:
            raise ApiError(404, f"unknown device {device}")
        started_ns = self._clock.monotonic_ns()
        if reason := self._devices.read_now(device):
            raise ApiError(409, f"cannot read {device}: {reason}")
        result = None
        while result is None:
            await asyncio.sleep(POLL_INTERVAL_S)
            result = self._result(device, before[1], started_ns)
        return json_response(result)

    def _state_of(self, device: str) -> tuple[LinkStatus, DeviceStatus] | None:
        pairs = ((link, status) for link in self._source.status().links for status in link.devices)
        return next(((link, status) for link, status in pairs if status.name == device), None)

    def _result(self, device: str, before: DeviceStatus, started_ns: int) -> ReadResult | None:
        took_ns = self._clock.monotonic_ns() - started_ns
        took_ms = took_ns // 1_000_000
        if self._has_value_since(device, started_ns):
            return ReadResult(outcome="answered", took_ms=took_ms)
        state = self._state_of(device)
        if state is None:
            raise ApiError(404, f"device {device} no longer exists")
        link, now = state
        if now.failures_total > before.failures_total:
            return ReadResult(outcome="failed", reason=now.reason or "no response", took_ms=took_ms)
        if link.state == "down" and took_ns > LINK_SETTLE_S * 1e9:
            return ReadResult(outcome="failed", reason=f"{link.name}: {link.reason}", took_ms=took_ms)
        if took_ns > RESPONSE_TIMEOUT_S * 1e9:
            return ReadResult(outcome="waiting", reason="no response yet", took_ms=took_ms)
        return None

    def _has_value_since(self, device: str, started_ns: int) -> bool:
        """Return whether a value of the device has been read since then, ignoring
        communication-lost updates.
        """
        for view in self._hub.image.views():
            if view.layout.device != device or view.layout.is_inner:
                continue
            read_ns, quality = view.monotonic_ns, view.quality
            newest_ns = max(read_ns) if isinstance(read_ns, tuple) else read_ns
            if newest_ns >= started_ns and not _is_lost(quality):
                return True
        return False


def _is_lost(quality: int | tuple[int, ...]) -> bool:
    from gateway.core.quality import COMM_LOST

    qualities = quality if isinstance(quality, tuple) else (quality,)
    return all(value_quality & COMM_LOST for value_quality in qualities)
