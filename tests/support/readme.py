"""The commands that show the README's features."""

from __future__ import annotations

import re
from pathlib import Path

README = (Path(__file__).parents[2] / "README.md").read_text()
FEATURE_COMMANDS = re.findall(r"^\|.*`(gateway [^`]+)`", README, re.MULTILINE)


def demo_commands() -> list[str]:
    """Return the commands that run a demo of their own."""
    return [command for command in FEATURE_COMMANDS if "demo" in command.split()]


def plant_commands() -> list[str]:
    """Return the commands that need the running plant."""
    return [command for command in FEATURE_COMMANDS if command not in demo_commands()]


def walkthrough_commands() -> list[str]:
    """Return the commands below the tables, which show the store, the cache and the fleet."""
    features = README.partition("\n## Features\n")[2].partition("\n## ")[0]
    return re.findall(r"^    (gateway .*)$", features, re.MULTILINE)
