"""Firmware updates that are triggered by a command and use images from a folder on the gateway."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Final

from drivers.rtos.config import FirmwareKeys
from drivers.rtos.firmware import Firmware
from drivers.rtos.health import HealthCheck
from firmware_bridge import standard
from firmware_bridge.agent_client import AgentClient
from firmware_bridge.board import Board, BoardRejectedError, OutcomeUnknownError
from firmware_bridge.mcuboot import IMAGE_BYTES_MAX, Image, InvalidImageError, check_board, read_image
from firmware_bridge.signature import check_signature
from firmware_bridge.update import (
    Update,
    allow_changes,
    can_roll_back,
    forbid_changes,
    read_protected_slots,
    read_rollback_warning,
)
from gateway.config.bounded_read import SECRET_BYTES_MAX, read_bounded
from gateway.core.driver import FindValue
from gateway.core.errors import GatewayError, LinkError, RemoteProtocolError

FILES_MAX: Final = 100
_CONDITION_POLL_S: Final = 1.0
_RETRY_S: Final = 5.0
_log = logging.getLogger("gateway.link")


class ImageFolder:
    """The folder of firmware images that the gateway may install on one board."""

    def __init__(self, keys: FirmwareKeys, image_key: str) -> None:
        self._keys: Final = keys
        self._image_key: Final = image_key

    def with_version(self, version: str) -> Image:
        """Return a valid image with this version.

        Raises `InvalidImageError` with the reason why each candidate was rejected.
        """
        return self._find(lambda image: image.version == version.replace("+", "."), f"version {version}")

    def with_hash(self, image_hash: bytes) -> Image:
        """Return a valid image with this hash. Raises `InvalidImageError` if there is none."""
        return self._find(lambda image: image.hash == image_hash, "this hash")

    def only_version(self) -> str:
        """Return the single version of the images that are valid for this board.

        Raises `InvalidImageError` if there is none or several.
        """
        versions, errors = set(), []
        for path, image in self._images():
            try:
                self._check(image)
            except InvalidImageError as error:
                errors.append(f"{path.name}: {error}")
            else:
                versions.add(image.version)
        if len(versions) > 1:
            raise InvalidImageError(
                f"found images with versions {', '.join(sorted(versions))}, expected a single version"
            )
        if not versions:
            raise InvalidImageError(
                "; ".join(errors) or "found no image, expected NAME.bin, signed with imgtool"
            )
        return versions.pop()

    def _find(self, fits: Callable[[Image], bool], description: str) -> Image:
        errors = []
        for path, image in self._images():
            if fits(image):
                try:
                    self._check(image)
                except InvalidImageError as error:
                    errors.append(f"{path.name}: {error}")
                else:
                    return image
        raise InvalidImageError("; ".join(errors) or f"no image with {description} in {self._keys.folder}")

    def _images(self) -> Iterator[tuple[Path, Image]]:
        try:
            paths = sorted(path for path in Path(self._keys.folder).iterdir() if path.suffix == ".bin")
        except OSError as error:
            raise InvalidImageError(f"{self._keys.folder}: {error.strerror}") from None
        for path in paths[:FILES_MAX]:
            try:
                yield path, read_image(read_bounded(path, IMAGE_BYTES_MAX))
            except (InvalidImageError, OSError):
                continue  # partly copied, or not an image

    def _check(self, image: Image) -> None:
        keys = self._keys
        try:
            public = read_bounded(Path(self._image_key), SECRET_BYTES_MAX)
        except OSError as error:
            raise InvalidImageError(f"{self._image_key}: {error.strerror}") from None
        check_signature(image, public)
        check_board(image, vendor=keys.vendor, model=keys.model)


class RunningUpdate:
    """A handle on a firmware update in progress, for the command that waits for it."""

    def __init__(self, task: asyncio.Task[None], is_sent: asyncio.Event) -> None:
        self.task: Final = task
        self._is_sent: Final = is_sent

    async def is_on_board(self) -> bool:
        """Wait until the image has been uploaded. Return False if the update failed before that."""
        sent = asyncio.create_task(self._is_sent.wait())
        try:
            await asyncio.wait([self.task, sent], return_when=asyncio.FIRST_COMPLETED)
        finally:
            sent.cancel()
        return self._is_sent.is_set()


class FirmwareUpdater:
    """Runs the firmware updates of one board, one at a time."""

    def __init__(
        self,
        device: str,
        board: Board,
        agent: AgentClient,
        firmware: Firmware,
        keys: FirmwareKeys,
        image_key: str,
    ) -> None:
        self.state = "no update"  # human-readable progress
        self.fault = ""  # error of the last failed update
        self.find_value: FindValue | None = None
        self._device: Final = device
        self._board: Final = board
        self._agent: Final = agent
        self._firmware: Final = firmware
        self._keys: Final = keys
        self._folder: Final = ImageFolder(keys, image_key)
        self._task: asyncio.Task[None] | None = None
        self._is_sent: Final = asyncio.Event()

    @property
    def is_busy(self) -> bool:
        """Whether an update is in progress."""
        return self._task is not None and not self._task.done()

    async def start_update(self, version: str) -> RunningUpdate:
        """Start an update; `state` and `fault` report its progress.

        Raises `InvalidImageError` or an error from the board.
        """
        image = await asyncio.to_thread(self._folder.with_version, version)
        if not await can_roll_back(self._board):
            raise InvalidImageError(
                "the board's bootloader cannot roll back to the previous image if this one fails: update it "
                "manually with `gateway probe rtos`"
            )
        if self.is_busy:
            raise InvalidImageError(f"another update is in progress: {self.state}")
        return self._start(image)

    async def watch(self) -> None:
        """Resume an update that a gateway shutdown interrupted, as soon as the board responds."""
        while True:
            with contextlib.suppress(LinkError, RemoteProtocolError):
                await self._resume()
                return
            await asyncio.sleep(_RETRY_S)

    async def _resume(self) -> None:
        """Resume an interrupted update, which is detected from the state of the board's image slots."""
        try:
            slots = await read_protected_slots(self._board, self._agent)
        except BoardRejectedError:  # the board has no bootloader
            return
        for slot in slots:
            if self.is_busy:
                return
            if slot.is_pending or (slot.is_active and not slot.is_confirmed):
                try:
                    image = await asyncio.to_thread(self._folder.with_hash, slot.hash)
                except InvalidImageError:
                    self.state = f"version {slot.version} is on probation, installed by another tool"
                else:
                    self._start(image)
                return

    async def stop(self) -> None:
        """Cancel the running update on shutdown or reload. The next updater's `watch` resumes it."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])

    def _start(self, image: Image) -> RunningUpdate:
        self.state, self.fault = f"starting update to version {image.version}", ""
        self._is_sent.clear()
        self._task = asyncio.create_task(self._run(image))
        return RunningUpdate(self._task, self._is_sent)

    async def _run(self, image: Image) -> None:
        health = HealthCheck(self._agent, self._firmware)
        update = Update(
            self._board,
            image,
            allow=partial(allow_changes, self._agent),
            restart=self._restart,
            look=health.check,
            trial_s=self._keys.trial_ns / 1e9,
            tell=self._set_state,
        )
        extra = {"device": self._device, "version": image.version}
        _log.info("firmware update started", extra=extra)
        try:
            if warning := await read_rollback_warning(self._agent):
                _log.warning("firmware on probation", extra={**extra, "reason": warning})
            await update.run()
            await forbid_changes(self._agent)
        except GatewayError as error:
            self.state = self.fault = str(error)
            _log.warning("firmware update failed", extra={**extra, "reason": self.fault})
        else:
            self.state = f"version {image.version} confirmed"
            self._is_sent.set()
            _log.info("firmware update completed", extra=extra)

    def _set_state(self, text: str) -> None:
        self.state = text

    async def _restart(self) -> None:
        """Restart the board as soon as the configured `when` condition is met."""
        self._is_sent.set()
        condition = self._keys.when
        while condition is not None and (reason := condition.unmet_reason(self._device, self.find_value)):
            self.state = f"waiting to restart: {reason}"
            await asyncio.sleep(_CONDITION_POLL_S)
        await allow_changes(self._agent)
        try:
            await standard.reset(self._board)
        except OutcomeUnknownError:
            pass  # the image that runs next shows whether the reset happened
