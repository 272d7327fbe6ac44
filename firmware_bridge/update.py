"""A firmware update of a board as a single operation, which ends with either the new image or the previous
one.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final

from firmware_bridge import images, standard
from firmware_bridge.agent_client import AgentClient, NoAgentError
from firmware_bridge.board import Board, BoardRejectedError
from firmware_bridge.images import Slot
from firmware_bridge.mcuboot import Image
from firmware_bridge.wire.errors import ACCESS_DENIED
from gateway.core.errors import GatewayError, LinkError

BOOT_TIMEOUT_S: Final = 180.0  # time for the bootloader to copy images and for the system to boot
UNRESPONSIVE_S: Final = 30.0  # how long an image on probation may be unresponsive
READ_LEASE_MS: Final = 5_000
SERVICE_MS: Final = 600_000  # the maximum that the agent allows
_POLL_INTERVAL_S: Final = 1.0
_REVERTING: Final = frozenset({1, 3, 5, 9})  # MCUboot modes: three swap modes, and direct XIP with revert


class FirmwareUpdateError(GatewayError):
    """The new image is not running. The message says which image is."""


async def read_mode(board: Board) -> int | None:
    """Return MCUboot's mode of operation (OS group, "Bootloader information"), or None if it is
    not reported.
    """
    try:
        mode = (await board.request(standard.SYSTEM, 8, {"query": "mode"})).get("mode")
    except BoardRejectedError:
        return None
    return mode if isinstance(mode, int) and mode >= 0 else None


async def can_roll_back(board: Board) -> bool:
    """Return whether the previous image is restored if the new one fails.

    True if the mode is not reported.
    """
    mode = await read_mode(board)
    return mode is None or mode in _REVERTING


async def read_rollback_warning(agent: AgentClient) -> str:
    """Return a warning if the board does not revert a hanging image automatically, otherwise an
    empty string.
    """
    try:
        if (await agent.about()).trial:
            return ""
    except NoAgentError:
        pass
    return "this board does not roll back automatically: if the new firmware hangs, restart it manually"


async def read_protected_slots(board: Board, agent: AgentClient) -> list[Slot]:
    """Read the image slots. If the board protects them, unlock it for this request only."""
    try:
        return await images.read_slots(board)
    except BoardRejectedError as rejection:
        if rejection.code != ACCESS_DENIED:
            raise
    await agent.open_service(READ_LEASE_MS)
    try:
        return await images.read_slots(board)
    finally:
        await agent.open_service(0)


async def allow_changes(agent: AgentClient) -> None:
    """Unlock the commands that a board with a key protects: uploads, files, settings, shell and reset."""
    with contextlib.suppress(NoAgentError):
        if (await agent.about()).signed:
            await agent.open_service(SERVICE_MS)


async def forbid_changes(agent: AgentClient) -> None:
    """Lock the protected commands again. A restart of the board also locks them."""
    with contextlib.suppress(GatewayError):  # on failure, the board locks them when the lease expires
        if (await agent.about()).signed:
            await agent.open_service(0)


class Update:
    """A firmware update of one board. Call `run` once."""

    def __init__(
        self,
        board: Board,
        image: Image,
        *,
        allow: Callable[[], Awaitable[None]],
        restart: Callable[[], Awaitable[None]],
        look: Callable[[], Awaitable[str]],
        trial_s: float,
        tell: Callable[[str], None],
    ) -> None:
        """Create the update.

        `allow()` unlocks the standard SMP write commands on a protected board; see `allow_changes`.
        `restart()` restarts the board as soon as that is permitted. `look()` returns a health problem, or an
        empty string. `trial_s` is how long the board must stay healthy. `tell(text)` reports progress.
        """
        self._board: Final = board
        self._image: Final = image
        self._allow: Final = allow
        self._restart: Final = restart
        self._check_health: Final = look
        self._probation_s: Final = trial_s
        self._on_progress: Final = tell

    async def run(self) -> None:
        """Upload, boot, monitor and confirm the image.

        Raises `FirmwareUpdateError`, and the errors of `Board.request` until the board has been restarted.
        """
        image = self._image
        active = _active(await self._slots())
        if active.hash != image.hash:
            if not active.is_confirmed:
                raise FirmwareUpdateError(
                    f"version {active.version} is on probation: confirm it or restart the board first"
                )
            slot_bytes = await read_slot_size(self._board)
            if slot_bytes is not None and len(image.data) > slot_bytes:
                raise FirmwareUpdateError(
                    f"the image has {len(image.data)} bytes, but the board's slot holds only {slot_bytes}"
                )
            await self._send()
            self._on_progress(f"version {image.version} is waiting for a restart of the board")
            await self._restart()
            self._on_progress(f"version {image.version} is starting")
            running = await self._wait_for_boot()
            if running.hash != image.hash:
                raise FirmwareUpdateError(
                    f"the new image did not start: version {running.version} is running again"
                )
        elif active.is_confirmed:
            return
        await self._monitor_probation()
        await self._allow()
        await images.confirm(self._board)
        running = _active(await self._slots())
        if running.hash != image.hash or not running.is_confirmed:
            raise FirmwareUpdateError(
                f"the board did not keep the new image: version {running.version} is running"
            )

    async def _slots(self) -> list[Slot]:
        """Read the slots, unlocking the board again if a restart or an expired lease has locked it."""
        try:
            return await images.read_slots(self._board)
        except BoardRejectedError as rejection:
            if rejection.code != ACCESS_DENIED:
                raise
        await self._allow()
        return await images.read_slots(self._board)

    async def _send(self) -> None:
        image = self._image

        def progress(sent: int) -> None:
            self._on_progress(f"version {image.version} is being uploaded, {100 * sent // len(image.data)} %")

        await self._allow()
        if not any(slot.hash == image.hash for slot in await self._slots()):
            await images.upload(self._board, image, progress=progress)
            await self._allow()
        await images.set_for_test(self._board, image.hash)

    async def _wait_for_boot(self) -> Slot:
        """Wait for the restart and return the active slot.

        The old image may still respond while the new is pending.
        """
        try:
            async with asyncio.timeout(BOOT_TIMEOUT_S):
                while True:
                    await asyncio.sleep(_POLL_INTERVAL_S)
                    try:
                        slots = await self._slots()
                    except (LinkError, BoardRejectedError):
                        continue
                    if not any(slot.is_pending and not slot.is_active for slot in slots):
                        return _active(slots)
        except TimeoutError:
            raise FirmwareUpdateError(
                f"the board has not responded since its restart {BOOT_TIMEOUT_S:g} s ago: the next restart "
                "restores "
                "the previous image"
            ) from None

    async def _monitor_probation(self) -> None:
        """Monitor the new image, and return once it has been healthy for long enough."""
        version = self._image.version
        loop = asyncio.get_running_loop()
        started_s = last_response_s = loop.time()
        self._on_progress(f"version {version} is on probation")
        while loop.time() < started_s + self._probation_s:
            await asyncio.sleep(min(_POLL_INTERVAL_S, self._probation_s))
            try:
                running = _active(await self._slots())
                problem = await self._check_health() if running.hash == self._image.hash else ""
            except (LinkError, BoardRejectedError) as error:
                if loop.time() > last_response_s + UNRESPONSIVE_S:
                    raise FirmwareUpdateError(
                        f"version {version} stopped responding ({error}): the next restart of the board "
                        "restores the previous image"
                    ) from error
                continue
            last_response_s = loop.time()
            if running.hash != self._image.hash:
                raise FirmwareUpdateError(
                    f"version {version} failed: version {running.version} is running again"
                )
            if problem:
                self._on_progress(f"version {version} is being rolled back: {problem}")
                await self._restart()
                before = await self._wait_for_boot()
                is_back = before.hash != self._image.hash
                outcome = f"version {before.version} is running again" if is_back else "but the board kept it"
                raise FirmwareUpdateError(f"version {version} was not healthy, {outcome}: {problem}")
        if loop.time() > last_response_s + 2 * _POLL_INTERVAL_S + self._board.timeout_ns / 1e9:
            raise FirmwareUpdateError(f"version {version} is not responding at the end of its probation")


async def read_slot_size(board: Board) -> int | None:
    """Return the size of the smallest slot in bytes (image group, "Slot info"), or None if it is not
    reported.
    """
    try:
        entries = (await board.request(images.IMAGES, 6)).get("images")
    except BoardRejectedError:
        return None
    listed = (
        [entry.get("slots") for entry in entries if isinstance(entry, dict)]
        if isinstance(entries, list)
        else []
    )
    slots = [
        slot
        for image_slots in listed
        if isinstance(image_slots, list)
        for slot in image_slots
        if isinstance(slot, dict)
    ]
    return min([size for slot in slots if isinstance(size := slot.get("size"), int)], default=None)


def _active(slots: list[Slot]) -> Slot:
    for slot in slots:
        if slot.is_active:
            return slot
    raise FirmwareUpdateError("the board does not report a running image: it has no MCUboot")
