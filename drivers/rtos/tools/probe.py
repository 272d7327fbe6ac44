"""One question to a board by hand, over a connection of its own."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Final, TypeAlias

from drivers.rtos.config import FirmwareKeys, RtosDevice, RtosLink
from drivers.rtos.opening import make_board
from drivers.rtos.tools import actions
from drivers.rtos.tools.agent_actions import AGENT_ACTIONS
from drivers.rtos.tools.selftest import selftest
from firmware_bridge.agent_client import AgentClient
from firmware_bridge.board import Board, BoardRefusal
from firmware_bridge.mcuboot import IMAGE_BYTES_MAX, Image, ImageFault, check_board, read_image
from firmware_bridge.signature import check_signature
from firmware_bridge.update import allow_changes, shut_changes
from gateway.aio.clock import SystemClock
from gateway.aio.loop import run as run_loop
from gateway.aio.waiting import wait_at_most
from gateway.client.probe.links import is_meant
from gateway.config.load import load
from gateway.config.whole_file import SECRET_BYTES_MAX, read_whole
from gateway.core.errors import GatewayError
from gateway.core.figures import size
from gateway.pipeline.plan.kinds import kinds
from gateway.terminal.text import echo

ACTIONS: Final = {
    "info": (0,), "tasks": (0,), "pools": (0,), "statistics": (0, 1), "images": (0,), "update": (1,),
    "upload": (1,), "try": (1,), "confirm": (0,), "erase": (0,), "reset": (0,),
    "shell": range(1, 33), "selftest": (0,), "read-file": (2,), "write-file": (2,), "setting": (1, 2),
    **{name: numbers for name, (_, numbers, _) in AGENT_ACTIONS.items()},
}  # fmt: skip
"""With how many arguments."""
_EFFECTS: Final = {
    "update": "the board starts anew with this image, which stays if it is healthy for a minute",
    "upload": "it writes the free slot of the board",
    "try": "the board starts this image next, once",
    "confirm": "the image that runs now stays",
    "erase": "it empties the free slot of the board",
    "shell": "the board carries out this command of its shell",
    "reset": "the board starts anew, and what it controls stops meanwhile",
    "write-file": "it replaces a file on the board",
    "setting": "it changes a setting of the firmware",
    **{name: effect for name, (_, _, effect) in AGENT_ACTIONS.items()},
}
Question: TypeAlias = Callable[[Board], Awaitable[Iterable[str]]]
_PLAIN: Final[dict[str, Question]] = {
    "info": actions.info, "tasks": actions.tasks, "pools": actions.pools, "images": actions.slots,
    "confirm": actions.confirm, "erase": actions.erase, "reset": actions.reset, "selftest": selftest,
}  # fmt: skip
IMAGE_ACTIONS: Final = frozenset({"update", "upload"})
RESTARTS: Final = frozenset({"update", "reset"})
_GUARDED: Final = frozenset({
    "images", "upload", "try", "confirm", "erase", "reset", "shell", "read-file", "write-file", "setting",
    "selftest",
})  # fmt: skip
"""What a board with a key does only for those who have it, see `allow_changes`."""
_OPEN_S: Final = 5.0


def firmware_keys_of(directory: Path, name: str) -> FirmwareKeys | None:
    """What the configuration says of the images for the board of a link."""
    models = [device.model for device in load(directory, kinds()).devices_of(name)]
    return next((one.firmware for one in models if isinstance(one, RtosDevice)), None)


def _read_checked(path: Path, link: RtosLink, keys: FirmwareKeys | None, *, is_signed: bool) -> Image:
    """Raises `ImageFault` and `OSError`. `is_signed`: nobody looks at each step, so that its maker counts."""
    image = read_image(read_whole(path, IMAGE_BYTES_MAX))
    if link.image_key is not None:
        check_signature(image, read_whole(Path(link.image_key), SECRET_BYTES_MAX))
    elif is_signed:
        raise ImageFault(
            "found no key to check who signed it, expected --image-key FILE, or image_key at the link. "
            "Without a key: upload, try, reset, confirm"
        )
    if keys is not None:
        check_board(image, vendor=keys.vendor, model=keys.model)
    return image


def run(
    link: RtosLink,
    key: bytes | None,
    action: str,
    behind: Sequence[str],
    *,
    is_sure: bool,
    keys: FirmwareKeys | None = None,
) -> int:
    """Ask, and print the answer. The exit code: 0, 1 for a refusal or no answer.

    `keys`: what the configuration says of images for this board.
    """
    question: Question
    if action in RESTARTS and keys is not None and keys.when is not None:
        echo(
            f"{action}: this board may only start anew while `{keys.when}`, which the running gateway knows: "
            "write the version to the tag at firmware:version. Without this condition: --host or --port",
            err=True,
        )
        return 1
    if action in IMAGE_ACTIONS:
        try:
            image = _read_checked(Path(behind[0]), link, keys, is_signed=action == "update")
        except (ImageFault, OSError) as error:
            echo(f"{behind[0]}: {error}", err=True)
            return 1
        echo(f"{behind[0]}: version {image.version}, {size(len(image.data))}")
        question = partial(actions.upload, image=image)
        if action == "update":
            question = partial(actions.update, image=image, group=link.agent_group, key=key)
    elif action == "statistics":
        question = partial(actions.statistics, groups=behind)
    elif action == "shell":
        question = partial(actions.shell, words=behind)
    elif action == "read-file":
        question = partial(actions.read_file, name=behind[0], path=Path(behind[1]))
    elif action == "write-file":
        question = partial(actions.write_file, path=Path(behind[0]), name=behind[1])
    elif action == "setting":
        question = partial(actions.setting, words=behind)
    elif action in AGENT_ACTIONS:
        question = partial(_ask_agent, action, behind, group=link.agent_group, key=key)
    elif action == "try":
        question = partial(actions.set_for_test, version=behind[0])
    else:
        question = _PLAIN[action]
    is_question = action == "setting" and len(behind) == 1
    if (
        (effect := _EFFECTS.get(action))
        and not is_question
        and not is_meant(action, is_sure=is_sure, effect=effect)
    ):
        return 1
    if key is not None and action in _GUARDED:
        question = partial(ask_guarded, question, group=link.agent_group, key=key, is_reset=action == "reset")
    return run_loop(_ask(link, question))


async def _ask_agent(
    action: str, behind: Sequence[str], board: Board, *, group: int, key: bytes | None
) -> Iterable[str]:
    ask, _, _ = AGENT_ACTIONS[action]
    return await ask(AgentClient(board, group=group, key=key), behind)


async def ask_guarded(
    question: Question, board: Board, *, group: int, key: bytes, is_reset: bool
) -> Iterable[str]:
    """Opens the board for this question only."""
    agent = AgentClient(board, group=group, key=key)
    await allow_changes(agent)
    try:
        return await question(board)
    finally:
        if not is_reset:
            await shut_changes(agent)


async def _ask(link: RtosLink, question: Question) -> int:
    board = make_board("board", link, SystemClock())
    is_open = asyncio.Event()
    keeper = asyncio.create_task(board.keep(up=is_open.set))
    try:
        await wait_at_most(_OPEN_S, is_open)
        for line in await question(board):
            echo(line)
    except BoardRefusal as refusal:
        echo(f"the board refuses: {refusal}", err=True)
    except GatewayError as error:
        echo(f"{link.peer()}: {error}", err=True)
    else:
        return 0
    finally:
        keeper.cancel()
        await asyncio.wait([keeper])
    return 1
