"""`gateway simulate KIND` for protocols whose stations send unsolicited reports."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from gateway.terminal.options import DURATION, SOURCE_DIRECTORY, STOP_AFTER, address

if TYPE_CHECKING:
    from gateway.kit.simulate.stations import Simulator


def station_command(
    kind: str, name: str, *, port: int, simulator: Callable[[], Simulator], example: str = "bay-1/voltage"
) -> click.Command:
    """Build a driver's simulate command.

    `name` is the protocol's term for a station, `port` its default port, and `example` a tag for the help
    text. `simulator` lazily imports and returns the simulator.
    """

    @click.command(kind, short_help="Simulate the stations of a configuration.")
    @SOURCE_DIRECTORY
    @click.option("--link", metavar="NAME", help="Simulate only this link.")
    @click.option(
        "--listen",
        type=address(port),
        help="Address of the first link; the others follow. Default: the address in the "
        f"configuration if it is on this machine, otherwise 127.0.0.1:{port}.",
    )
    @click.option(
        "--every", "every_ns", type=DURATION, default="1s", show_default=True, help="How often values change."
    )
    @click.option(
        "--seed",
        type=int,
        default=0,
        show_default=True,
        help="Random seed. A different number gives different values.",
    )
    @STOP_AFTER
    def simulate(source: Path, **options: Any) -> None:
        from gateway.kit.simulate.stations import run_stations

        raise SystemExit(run_stations(source, kind, simulator(), port=port, **options))

    simulate.help = f"""Simulate every {name} of a configuration, with changing values. Commands take effect.

    \b
    Prints `listening on …` for each link once others can connect.
    While it runs, it accepts these lines on standard input:
      set {example} 110.5    set a value
      release {example}      let it change again
    """
    return simulate
