"""The URL that commands use if no gateway is running in this directory or as a service."""

from __future__ import annotations

from typing import Final

DEFAULT_URL: Final = "http://127.0.0.1:8080"
