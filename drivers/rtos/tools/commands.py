"""The commands `gateway probe rtos` and `gateway simulate rtos`."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import click

from gateway.terminal.json_output import json_option
from gateway.terminal.options import FILE, STOP_AFTER, address

_KEY: Final = click.option(
    "--key", "key_file", type=FILE, metavar="FILE", help="File with the key for signing changes."
)


@click.command()
@click.argument("arguments", metavar="[DIR LINK] ACTION [ARGUMENT…]", nargs=-1, required=True)
@click.option("--host", metavar="HOST[:PORT]", help="Address of the board, instead of DIR LINK.")
@click.option("--port", type=FILE, metavar="PORT", help="Serial port of the board, instead of DIR LINK.")
@click.option("--line", "serial", metavar="LINE", help="Serial port settings. Default: 115200-8N1.")
@click.option(
    "--transport",
    type=click.Choice(("udp", "serial", "serial_over_tcp")),
    help="Default: udp, or serial with --port.",
)
@click.option("--timeout", metavar="DURATION", help="Response timeout. Default: 2s.")
@_KEY
@click.option(
    "--image-key", type=FILE, metavar="FILE", help="Public key for verifying the image of an update."
)
@click.option("--yes", "is_sure", is_flag=True, help="Make changes without asking for confirmation.")
@json_option
def probe(arguments: tuple[str, ...], *, is_sure: bool, **wire: Any) -> None:
    """Query or control an RTOS board over SMP (mcumgr).

    \b
    ACTION, for all boards:
            info, tasks, pools, statistics [GROUP], shell WORD…, selftest,
            read-file NAME FILE, write-file FILE NAME, setting NAME [VALUE],
            images, update FILE, upload FILE, try VERSION, confirm, erase, reset
    and if the firmware includes the gateway's agent:
            agent, memory, interrupts, timers, jobs, locks, points, log, events,
            suspend TASK [TIME], resume TASK, priority TASK NUMBER [TIME],
            mask INTERRUPT [TIME], unmask INTERRUPT, start JOB,
            write POINT VALUE, buffer FILE [TIME]

    \b
      gateway probe rtos --host 10.0.0.5 tasks
      gateway probe rtos --port /dev/ttyACM0 images
      gateway probe rtos site boiler-board upload boiler-1.4.signed.bin
    """
    from drivers.rtos.config import RtosLink
    from drivers.rtos.key import read_key
    from drivers.rtos.tools.probe import ACTIONS, IMAGE_ACTIONS, RESTARTS, firmware_keys_of, run
    from gateway.kit.probe.links import link_of_config, link_of_options

    keys = None
    if all(value is None for value in wire.values()):
        if len(arguments) < 3:
            raise click.UsageError("expected DIR LINK ACTION (a link of the configuration in DIR), or --host")
        directory, name, *rest = arguments
        link, _ = link_of_config(directory, name, RtosLink, _no_tls, what="board")
        if rest[0] in IMAGE_ACTIONS | RESTARTS:
            keys = firmware_keys_of(Path(directory), name)
    else:
        if wire["port"] is not None and wire["transport"] is None:
            wire["transport"] = "serial"
        link, _ = link_of_options("rtos", wire, RtosLink, _no_tls)
        rest = list(arguments)
    action, *action_args = rest
    needed = ACTIONS.get(action)
    if needed is None:
        raise click.UsageError(f"ACTION: found {action!r}, expected {', '.join(ACTIONS)}")
    if len(action_args) not in needed:
        raise click.UsageError(
            f"{action}: found {' '.join(action_args) or 'nothing'} as arguments: see --help"
        )
    try:
        key = None if link.key_file is None else read_key(link.key_file)
    except ValueError as error:
        raise click.UsageError(f"{link.key_file}: found {error}, expected 64 hexadecimal digits") from None
    raise SystemExit(run(link, key, action, action_args, is_sure=is_sure, keys=keys))


@click.command(short_help="Simulate a board with a real-time operating system.")
@click.argument("source", metavar="[DIR]", required=False, type=click.Path(path_type=Path, exists=True))
@click.option("--link", metavar="NAME", help="Link whose board to simulate, if DIR has several.")
@click.option(
    "--listen",
    type=address(1337),
    default="127.0.0.1:1337",
    show_default=True,
    help="UDP address to listen on.",
)
@_KEY
@STOP_AFTER
def simulate(
    source: Path | None, link: str | None, listen: Any, key_file: Path | None, for_s: float | None
) -> None:
    """Simulate a board with a real-time operating system.

    By default it is a boiler controller with tasks, memory, timing, values, files and images. With DIR, it is
    the board that the tags of that configuration describe.

    While it runs, it accepts these lines on standard input:

    \b
      fault overrun      a job misses its deadline; also: inversion, hang, silent
      clear              clear all faults
    """
    from drivers.rtos.key import read_key
    from drivers.rtos.tools.simulate import make_board
    from drivers.rtos.tools.simulate import simulate as run
    from gateway.aio.host.loop import run as run_loop

    try:
        key = None if key_file is None else read_key(str(key_file))
    except ValueError as error:
        raise click.UsageError(f"{key_file}: found {error}, expected 64 hexadecimal digits") from None
    board = make_board(source, link, key)
    raise SystemExit(run_loop(run(board, listen, for_s=for_s)))


def _no_tls(_spec: object, _link: object) -> tuple[None, tuple[()]]:
    return None, ()
