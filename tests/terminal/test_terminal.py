"""Text from devices cannot inject escape sequences into the terminal."""

from __future__ import annotations

import io

import pytest
from rich.table import Table
from rich.text import Text

from gateway.terminal.console import Console
from gateway.terminal.text import echo

EVIL = "EM-3\x1b[31mALARM\x1b]0;title\x07\x9b2J\r"
SANITISED = "EM-3[31mALARM]0;title2J"


def test_console_strips_control_characters_but_keeps_its_own_styles() -> None:
    out = io.StringIO()
    console = Console(file=out, force_terminal=True, color_system="standard", width=60)
    table = Table(box=None, show_header=False)
    table.add_row(Text(EVIL, style="bold"), "behind")
    console.print(table)
    console.print(EVIL, markup=False, highlight=False)
    first, second, _ = out.getvalue().split("\n")
    assert f"\x1b[1m{SANITISED}\x1b[0m" in first, "in bold, as was asked for"
    assert second == SANITISED


def test_echo_strips_control_characters(capsys: pytest.CaptureFixture[str]) -> None:
    echo(f"found {EVIL}")
    assert capsys.readouterr().out == f"found {SANITISED}\n"
