"""`gateway forecast`: what a tag will probably be."""

from __future__ import annotations

from typing import Final

from gateway.terminal.text import echo
from gateway.terminal.watch import GatewayClient

ANSWER_S: Final = 660.0  # longer than the longest `within`, and the work of this machine behind it


def show_forecast(tag: str, ahead: str, *, url: str) -> None:
    """Raises `GatewayError` where nobody can say."""
    client = GatewayClient(url, timeout_s=ANSWER_S)
    try:
        found = client.advice(tag, ahead)
    finally:
        client.close()
    unit = f" {found.unit}" if found.unit else ""
    echo(f"{found.tag} at {found.time}: {found.value:.4g}{unit}")
    echo(f"  with {found.confidence:.0%} probability between {found.low:.4g} and {found.high:.4g}{unit}")
    echo(f"  by {found.by}{'; the range of the tag limits it' if found.clamped else ''}")
