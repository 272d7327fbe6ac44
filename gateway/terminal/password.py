"""Prompts for passwords: without echo on a terminal, otherwise as the next line of standard input.

Passwords are never passed as arguments.
"""

from __future__ import annotations

import sys
from pathlib import Path

import click

from gateway.core.errors import GatewayError


def prompt_password(user: str, *, is_new: bool = False) -> str:
    """Prompt for a user's password. If `is_new` is true, it must be entered twice."""
    return _prompt(f"Password for {user}", is_new=is_new)


def prompt_passphrase(file: Path, *, is_new: bool = False) -> str:
    """Prompt for the passphrase of an encrypted file. If `is_new` is true, it must be entered twice."""
    return _prompt(f"Passphrase for {file}", is_new=is_new)


def _prompt(prompt: str, *, is_new: bool) -> str:
    if sys.stdin.isatty():
        return str(click.prompt(prompt, hide_input=True, confirmation_prompt=is_new))
    return sys.stdin.readline().rstrip("\r\n")


def read_passphrase(file: Path) -> str:
    """Read a passphrase from a one-line text file, ignoring its line ending. Raises `GatewayError`."""
    try:
        text = file.read_bytes().decode("utf-8-sig")
    except OSError as error:
        raise GatewayError(f"{file}: {error.strerror or error}") from error
    except UnicodeDecodeError:
        raise GatewayError(f"{file}: found invalid UTF-8, expected a passphrase as UTF-8 text") from None
    lines = text.rstrip("\r\n").splitlines()
    if len(lines) != 1:
        raise GatewayError(f"{file}: found {len(lines)} lines, expected a passphrase on one line")
    return lines[0]
