"""Executes the decisions of an `UpdateMachine` on a board."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final

import msgspec

from firmware_bridge import images, standard
from firmware_bridge.agent_client import AgentClient, NoAgentError
from firmware_bridge.board import Board, BoardRejectedError, OutcomeUnknownError
from firmware_bridge.mcuboot import Image, InvalidImageError
from firmware_bridge.update import (
    FirmwareUpdateError,
    allow_changes,
    forbid_changes,
    read_protected_slots,
    read_slot_size,
)
from firmware_bridge.update_machine import Action, Job, Observation, UpdateMachine
from gateway.core.contracts.firmware import FirmwareStep
from gateway.core.errors import GatewayError, LinkError

POLL_INTERVAL_S: Final = 1.0
DEADLINE_MARGIN_MS: Final = 30_000  # before the board's deadline; at most a quarter of that deadline


class _UploadCancelledError(Exception):
    """The update was cancelled during the upload."""


class UpdateRunner:
    """Observes a board and executes one action of its update at a time."""

    def __init__(
        self,
        board: Board,
        agent: AgentClient,
        machine: UpdateMachine,
        *,
        load_image: Callable[[], Awaitable[Image]],
        inspect: Callable[[Observation], Awaitable[Observation]],
        on_upload: Callable[[str], None],
        unmet_reason: Callable[[], str] = str,
    ) -> None:
        """Create the runner.

        `load_image()` returns the job's image. `inspect(seen)` adds the board's health and tags.
        `on_upload(text)` reports an upload's progress. `unmet_reason()` returns why a restart is forbidden.
        """
        self._board: Final = board
        self._agent: Final = agent
        self._machine: Final = machine
        self._load_image: Final = load_image
        self._inspect: Final = inspect
        self._on_upload: Final = on_upload
        self._unmet_reason: Final = unmet_reason

    async def step(self) -> bool:
        """Make one decision and execute it. Return whether the next step is due immediately."""
        machine, job = self._machine, self._machine.job
        seen = await self._observe()
        if machine.job is not job:  # the observation may lack what the new step needs
            return True
        action = self._decide(seen)
        if action in {Action.WAIT, Action.STORE}:
            return action is Action.STORE
        try:
            await allow_changes(self._agent)
            if self._decide(seen) is action:  # unlocking took time
                await self._execute(action)
                machine.record_try(action, _now_s())
        except _UploadCancelledError:
            pass  # the next step erases the slot, if necessary
        except LinkError as error:
            self._decide(Observation(error=str(error)))
            return False
        except (GatewayError, InvalidImageError) as error:
            prefix = f"the board did not {action.value}: " if isinstance(error, BoardRejectedError) else ""
            machine.record_try(action, _now_s(), f"{prefix}{error}")
            await forbid_changes(self._agent)
            return False
        if action is not Action.RESET:
            await forbid_changes(self._agent)
        return True

    def _decide(self, seen: Observation) -> Action:
        return self._machine.decide(msgspec.structs.replace(seen, unmet=self._unmet_reason()), _now_s())

    async def _observe(self) -> Observation:
        try:
            seen = await read_images(self._board, self._agent)
            if self._machine.job.step is FirmwareStep.PROBATION:
                seen = msgspec.structs.replace(seen, is_deadline_near=await self._is_deadline_near())
            return await self._inspect(seen)
        except GatewayError as error:
            return Observation(error=str(error))

    async def _is_deadline_near(self) -> bool:
        try:
            about = await self._agent.about()
        except NoAgentError:
            return False
        return about.trial > 0 and about.uptime >= about.trial - min(DEADLINE_MARGIN_MS, about.trial / 4)

    async def _execute(self, action: Action) -> None:
        board, job = self._board, self._machine.job
        if action is Action.UPLOAD:
            await self._upload(job)
        elif action is Action.MARK:
            await images.set_for_test(board, bytes.fromhex(job.image_hash))
        elif action is Action.CONFIRM:
            await images.confirm(board)
        elif action is Action.ERASE:
            await images.erase(board)
        else:
            with contextlib.suppress(OutcomeUnknownError):  # the slots show whether the reset happened
                await standard.reset(board)

    async def _upload(self, job: Job) -> None:
        image = await self._load_image()
        slot_bytes = await read_slot_size(self._board)
        if slot_bytes is not None and len(image.data) > slot_bytes:
            raise FirmwareUpdateError(
                f"the image has {len(image.data)} bytes, but the board's slot holds only {slot_bytes}"
            )

        def progress(sent: int) -> None:
            if self._machine.job is not job:
                raise _UploadCancelledError
            self._on_upload(f"version {image.version} is being uploaded, {100 * sent // len(image.data)} %")

        await images.upload(self._board, image, progress=progress)


async def read_images(board: Board, agent: AgentClient) -> Observation:
    """Return the running image and the one in its other slot.

    Raises `FirmwareUpdateError` and the errors of `Board.request`.
    """
    slots = await read_protected_slots(board, agent)
    active = next((slot for slot in slots if slot.is_active), None)
    if active is None:
        raise FirmwareUpdateError("the board does not report a running image: it has no MCUboot")
    other = next((slot for slot in slots if slot.image == active.image and not slot.is_active), None)
    return Observation(active=active, other=other, error="")


async def run_update(
    board: Board,
    agent: AgentClient,
    image: Image,
    *,
    check_health: Callable[[], Awaitable[str]],
    probation_s: float,
    on_progress: Callable[[str], None],
) -> None:
    """Upload, boot, monitor and confirm an image for an operator who is present. Nothing is stored.

    Raises `FirmwareUpdateError` instead of waiting for a board that does not respond.
    """
    job = Job(version=image.version, image_hash=image.hash.hex(), probation_s=probation_s)
    machine = UpdateMachine(job, _now_s())

    async def load_image() -> Image:
        return image

    async def inspect(seen: Observation) -> Observation:
        is_watched = machine.job.step is FirmwareStep.PROBATION
        return msgspec.structs.replace(seen, problem=await check_health()) if is_watched else seen

    await read_images(board, agent)
    runner = UpdateRunner(
        board, agent, machine, load_image=load_image, inspect=inspect, on_upload=on_progress
    )
    reported = machine.state().progress
    while (state := machine.state()).is_busy and not state.wait:
        if state.progress != reported:
            on_progress(reported := state.progress)
        if not await runner.step():
            await asyncio.sleep(POLL_INTERVAL_S)
    if state.step is not FirmwareStep.CONFIRMED:
        is_unreachable = state.is_busy and not state.attention
        raise FirmwareUpdateError(machine.seen.error if is_unreachable else state.progress)


def _now_s() -> float:
    return asyncio.get_running_loop().time()
