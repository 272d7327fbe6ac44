"""The error for an unknown path lists every path that can be read."""

from __future__ import annotations

import re
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from gateway.api.handlers import not_served
from gateway.api.request import Listener


def test_all_readable_paths_are_listed() -> None:
    roles = Path(__file__).with_name("roles.txt").read_text()
    readable = set(re.findall(r"^GET +(/v1/\w+)", roles, re.MULTILINE))
    request: Any = SimpleNamespace(method="GET", path="/x", listener=Listener.SOCKET)
    assert "/v1/alarms" in readable
    assert readable <= set(re.findall(r"/v1/\w+", str(not_served(request))))
