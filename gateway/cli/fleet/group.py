"""`gateway fleet`: the group of all its commands."""

from __future__ import annotations

import importlib
from typing import Final

import click

# Modules of this package, in the order of the help. Each lists its commands in `COMMANDS`.
_MODULES: Final = ("repository", "status", "server", "agent", "stick", "installer", "releases")


class _FleetCommands(click.Group):
    """Loads its commands when one is asked for: `gateway run` loads none."""

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002 - as click calls it
        """In the order of the modules."""
        return list(self._loaded())

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:  # noqa: ARG002 - as above
        """None for an unknown name."""
        return self._loaded().get(cmd_name)

    def _loaded(self) -> dict[str, click.Command]:
        if not self.commands:
            for module in _MODULES:
                for command in importlib.import_module(f"gateway.cli.fleet.{module}").COMMANDS:
                    self.add_command(command)
        return dict(self.commands)


@click.group(cls=_FleetCommands, short_help="Send signed updates to many gateways.")
def fleet() -> None:
    """Signed configurations, maps, firmware, drivers and releases for many gateways."""
