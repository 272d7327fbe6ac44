"""Reads one board at the periods of its tags."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

import msgspec

from drivers.rtos.address import Address
from drivers.rtos.board_events import EventWatch
from drivers.rtos.config import FirmwareKeys, RtosLink
from drivers.rtos.figures import FigureReader
from drivers.rtos.firmware import Firmware
from drivers.rtos.health_tags import HealthTagFinder
from drivers.rtos.opening import make_board
from drivers.rtos.points import BoardPoints
from drivers.rtos.writing import BoardWriter
from firmware_bridge.agent_client import AgentClient
from firmware_bridge.board import Board
from gateway.client.device_health import DeviceHealth
from gateway.client.polling import Polling, Reading
from gateway.core.alarms import ReportedAlarms
from gateway.core.bounded import Level
from gateway.core.clock import Clock
from gateway.core.driver import FindValue, LinkReport, LinkState, TakeTags
from gateway.core.errors import GatewayError, RemoteProtocolError
from gateway.core.firmware import FirmwareState
from gateway.core.point import Layout, Value
from gateway.core.ports import Sink

if TYPE_CHECKING:
    from drivers.rtos.link_plan import LinkPlan
    from drivers.rtos.substitute import Substitute
    from drivers.rtos.updating import FirmwareUpdater

EVENTS_S: Final = 2.0  # from one question for events to the next


class RtosDriver:
    """A `LinkDriver`."""

    frames: Final = None

    def __init__(self, parts: LinkPlan, *, sink: Sink, clock: Clock) -> None:
        model = parts.link.model
        assert isinstance(model, RtosLink)
        device = parts.board_name
        board = self._board = make_board(parts.link.name, model, clock)
        agent = AgentClient(board, group=model.agent_group, key=parts.key)
        firmware = self._firmware = Firmware(device, board, agent, clock)
        points = BoardPoints(agent, clock)
        self._read_error = ""  # why the last scan failed
        self._addresses: Final = parts.addresses
        self._is_watched: Final = parts.is_watched
        updater = None
        if (keys := parts.firmware_keys) is not None and model.image_key is not None:
            updater = _updater(device, board, agent, firmware, keys, model.image_key)
        self._updater: Final = updater
        self._reader: Final = FigureReader(
            board,
            agent,
            firmware,
            points,
            lambda: "no update" if updater is None else updater.state,
            parts.float_points,
        )
        self._writer: Final = BoardWriter(
            device, agent, firmware, points, parts.targets, read=self._read_one, updater=updater, clock=clock
        )
        self._substitute: Final = None if not parts.has_substitute else _substitute(parts, clock)
        self._finder: Final = HealthTagFinder(device, board, agent, firmware)
        self._events: Final = EventWatch(device, agent, firmware, clock)
        self.execute: Final = self._writer.execute
        healths = {one.name: DeviceHealth(one.name, demote=one.model.demote) for one in parts.devices}
        self._polling: Final = Polling(
            parts.periods_ns,
            self._read,
            sink=sink,
            clock=clock,
            devices=healths,
            losses=(RemoteProtocolError,),
        )

    def report_tags_to(self, take_tags: TakeTags) -> None:
        """As `TagFindingDriver.report_tags_to`."""
        self._finder.take_tags = take_tags

    def find_tags(self) -> None:
        """As `TagFindingDriver.find_tags`."""
        self._finder.ask()

    def report_faults_to(self, alarms: ReportedAlarms) -> None:
        """As `FaultReportingDriver.report_faults_to`."""
        self._events.alarms = alarms

    def find_values_with(self, find_value: FindValue) -> None:
        """As `ConditionalDriver.find_values_with`."""
        if self._updater is not None:
            self._updater.find_value = find_value

    def firmware_state(self) -> FirmwareState:
        """As `FirmwareDriver.firmware_state`."""
        updater = self._updater
        if updater is None:
            return FirmwareState()
        return FirmwareState(is_busy=updater.is_busy, progress=updater.state, fault=updater.fault)

    async def run(self) -> None:
        """As `LinkDriver.run`."""
        try:
            await self._run()
        finally:
            if self._updater is not None:
                await self._updater.stop()

    async def _run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._polling.run())
            tasks.create_task(self._board.keep(up=self._begin))
            if self._updater is not None:
                tasks.create_task(self._updater.watch())
            if self._substitute is not None:
                tasks.create_task(self._substitute.keep())
            if self._is_watched:
                tasks.create_task(self._finder.run())
                tasks.create_task(self._watch_events())

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - as the interface has it
        """As `LinkDriver.report`."""
        report = self._polling.report(self._board.endpoint, self._board.counts())
        if report.is_up and self._read_error:  # a serial port or a UDP socket stays open without a board
            return msgspec.structs.replace(report, state=LinkState.DOWN, reason=self._read_error)
        return msgspec.structs.replace(report, warning=self._finder.warning or report.warning)

    def levels(self) -> tuple[Level, ...]:
        """As `LinkDriver.levels`."""
        return (*self._board.endpoint.levels(), *self._writer.levels())

    def read_now(self, device: str) -> None:
        """As `AskableDriver.read_now`."""
        self._board.endpoint.hurry()
        self._polling.read_now(device)

    def offline_reason(self, device: str) -> str:
        """As `LinkDriver.offline_reason`."""
        health, endpoint = self._polling.devices[device], self._board.endpoint
        if endpoint.state is not LinkState.UP:
            return endpoint.reason_down
        return health.reason if health.is_demoted else ""

    def _begin(self) -> None:
        self._firmware.forget()
        self._finder.ask()
        self._polling.read_now()

    async def _read(self, layout: Layout) -> Reading:
        fault = ""
        try:
            figures = await self._reader.read(self._addresses[layout])
            self._read_error = ""
        except GatewayError as error:
            self._read_error = str(error)
            self._firmware.forget()  # who comes back may be another one
            if self._substitute is None:
                raise
            figures = await self._substitute.read(self._addresses[layout])
            fault = f"values are simulated, as the board does not answer: {error}"
        values, quality, reasons, times = zip(*figures, strict=True)
        reason = fault or next(filter(None, reasons), "")
        return Reading(values=values, quality=quality, source_time_ns=times, reason=reason)

    async def _read_one(self, address: Address) -> Value:
        (figure,) = await self._reader.read([address])
        return figure.value

    async def _watch_events(self) -> None:
        while True:
            try:
                await self._events.look()
            except GatewayError:  # the scans tell that it does not answer
                self._events.lose()
            await asyncio.sleep(EVENTS_S)


def _updater(
    device: str, board: Board, agent: AgentClient, firmware: Firmware, keys: FirmwareKeys, image_key: str
) -> FirmwareUpdater:
    """Loaded only where it is configured, as what checks signatures takes 7 MB."""
    from drivers.rtos.updating import FirmwareUpdater

    return FirmwareUpdater(device, board, agent, firmware, keys, image_key)


def _substitute(parts: LinkPlan, clock: Clock) -> Substitute:
    """Loaded only where it is configured."""
    from drivers.rtos.substitute import Substitute

    return Substitute(parts, clock)
