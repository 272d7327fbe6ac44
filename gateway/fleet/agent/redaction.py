"""`python -m gateway.fleet.agent.redaction STATE [CONFIGURATION]`: a filter that removes secrets.

It is a separate process because reading the configuration loads the drivers, which the agent does not need.
"""

from __future__ import annotations

import sys
from pathlib import Path

from gateway.config.secrets.inventory import read_inventory
from gateway.config.secrets.secret_redaction import mask_known_secrets, secret_values
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.kinds import kinds


def main(state: str, configuration: str = "") -> None:
    """Copy standard input to standard output, with stars in place of secrets."""
    try:
        values = (
            secret_values(read_inventory(Path(configuration), kinds()), Path(state)) if configuration else []
        )
    except ConfigError:  # the log of a broken configuration is needed most; the patterns still apply
        values = []
    sys.stdout.buffer.write(mask_known_secrets(sys.stdin.buffer.read(), values))


if __name__ == "__main__":
    main(*sys.argv[1:])
