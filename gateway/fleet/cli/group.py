"""`gateway fleet`: the group of all its commands."""

from __future__ import annotations

import importlib
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final

import click

# Sections of the help, with the modules of this package whose `COMMANDS` they list.
_SECTIONS: Final = {
    "At the repository": ("repository",),
    "At the gateway that keeps the fleet": ("status",),
    "Joining a fleet": ("server",),
    "With a stick": ("stick",),
    "At each gateway": ("agent", "installer", "releases"),
}


def _commands_of(modules: Iterable[str]) -> Iterator[click.Command]:
    for module in modules:
        yield from importlib.import_module(f"gateway.fleet.cli.{module}").COMMANDS


class _FleetCommands(click.Group):
    """Loads its commands when one is asked for: `gateway run` loads none."""

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002 - as click calls it
        """In the order of the modules."""
        return list(self._loaded())

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:  # noqa: ARG002 - as above
        """None for an unknown name."""
        return self._loaded().get(cmd_name)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:  # noqa: ARG002 - as above
        """By where they are typed."""
        for title, modules in _SECTIONS.items():
            shown = [one for one in _commands_of(modules) if not one.hidden]
            with formatter.section(title):
                formatter.write_dl([(f"{one.name:10}", one.get_short_help_str(80)) for one in shown])

    def _loaded(self) -> dict[str, click.Command]:
        if not self.commands:
            for command in _commands_of(chain(*_SECTIONS.values())):
                self.add_command(command)
        return dict(self.commands)


@click.group(cls=_FleetCommands, short_help="Send signed updates to many gateways.")
def fleet() -> None:
    """Signed configurations, maps, firmware, drivers and releases for many gateways."""
