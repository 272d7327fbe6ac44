"""The state that a gateway has now, compared with the installer's record. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Mapping

import msgspec
from msgspec.structs import replace

from gateway.core.contracts.firmware import FirmwareState
from gateway.fleet.host.record import slot_of
from gateway.fleet.report import BoardImage, Installed
from gateway.fleet.updates.install_request import InstallerStatus


class Observed(msgspec.Struct, frozen=True, kw_only=True):
    """The parts of a report that describe the running versions."""

    installed: tuple[Installed, ...] = ()
    boards: tuple[BoardImage, ...] = ()
    drift: tuple[str, ...] = ()  # a line for each board that does not run the kept image


def observe(
    installer: InstallerStatus,
    boards: Mapping[str, FirmwareState],
    drifted_slots: Collection[str] = (),
    firmware_names: Mapping[str, str] | None = None,
) -> Observed:
    """Compare the boards with the kept firmware, and mark each version that no longer runs as installed.

    `drifted_slots` are the slots whose files differ. `firmware_names` has the name of the update that each
    configured board uses; by default, the boards are those that the installer has updated.
    """
    if firmware_names is None:
        firmware_names = {board.device: board.firmware for board in installer.boards}
    drifted, images, drift = set(drifted_slots), [], []
    for device, name in sorted(firmware_names.items()):
        state, slot = boards.get(device, FirmwareState()), slot_of("firmware", name)
        running = BoardImage(
            device=device[:256], firmware=name, version=state.version[:256], image=state.image_hash[:256]
        )
        images.append(running)
        kept = [board for board in installer.boards if board.firmware == name]
        expected = [board for board in kept if board.device == device] or kept  # it may have been added since
        if any(not _differs(running, board) for board in expected) or _is_among(
            running, installer.new_boards
        ):
            continue
        withdrawn = [partial.rollout for partial in installer.partial if _is_among(running, partial.boards)]
        if withdrawn and running.version:
            drifted.add(slot)
            drift.append(
                f"{device} runs firmware {_describe(running)} of roll-out {withdrawn[0]}, which was "
                "withdrawn before it was complete"
            )
        elif expected:
            drifted.add(slot)
            drift.append(f"{device} runs firmware {_describe(running)}, expected {_describe(expected[0])}")
    installed = tuple(
        replace(item, is_drifted=slot_of(item.kind, item.name) in drifted) for item in installer.installed
    )
    return Observed(installed=installed, boards=tuple(images), drift=tuple(drift))


def _is_among(running: BoardImage, boards: Collection[BoardImage]) -> bool:
    return any(board.device == running.device and not _differs(running, board) for board in boards)


def _differs(running: BoardImage, expected: BoardImage) -> bool:
    """Compare hashes if both are known, or else versions. A board that does not respond has neither."""
    if running.image and expected.image:
        return running.image != expected.image
    return running.version not in {"", expected.version}


def _describe(board: BoardImage) -> str:
    return f"{board.version} (image {board.image[:12]})" if board.image else board.version
