"""The `gateway fleet` command group."""

from __future__ import annotations

import importlib
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final

import click

# Help sections, each with the modules of this package whose `COMMANDS` it lists.
_SECTIONS: Final = {
    "Repository": ("repository",),
    "On the fleet server": ("status",),
    "Joining a fleet": ("server",),
    "USB sticks": ("stick",),
    "On each gateway": ("agent", "installer", "releases"),
}


def _commands_of(modules: Iterable[str]) -> Iterator[click.Command]:
    for module in modules:
        yield from importlib.import_module(f"gateway.fleet.cli.{module}").COMMANDS


class _FleetCommands(click.Group):
    """A command group that loads its commands lazily, so that `gateway run` does not import them."""

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002 - click API
        """Return the command names in module order."""
        return list(self._load_commands())

    # as above
    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:  # noqa: ARG002
        """Return the command with this name, or None if there is none."""
        return self._load_commands().get(cmd_name)

    # as above
    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:  # noqa: ARG002
        """Write the command list, grouped by the machine on which the commands are run."""
        for title, modules in _SECTIONS.items():
            visible = [command for command in _commands_of(modules) if not command.hidden]
            with formatter.section(title):
                formatter.write_dl(
                    [(f"{command.name:10}", command.get_short_help_str(80)) for command in visible]
                )

    def _load_commands(self) -> dict[str, click.Command]:
        if not self.commands:
            for command in _commands_of(chain(*_SECTIONS.values())):
                self.add_command(command)
        return dict(self.commands)


@click.group(cls=_FleetCommands, short_help="Deploy signed updates to many gateways.")
def fleet() -> None:
    """Deploy signed updates to many gateways.

    An update is a configuration, device maps, firmware, a driver or a release.
    """
