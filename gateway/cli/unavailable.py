"""The placeholder for a command of a driver or feature that cannot be loaded."""

from __future__ import annotations

from typing import Final

import click


class UnavailableCommand(click.Command):
    """Accepts any arguments and raises `fault`. Its help shows the same message."""

    def __init__(self, name: str, fault: Exception) -> None:
        super().__init__(
            name,
            params=[click.Argument(["arguments"], nargs=-1, type=click.UNPROCESSED)],
            callback=self._refuse,
            help=str(fault),
            context_settings={"ignore_unknown_options": True},
        )
        self.fault: Final = fault

    def _refuse(self, **_: object) -> None:
        raise self.fault
