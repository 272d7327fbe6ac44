"""The expected table of roles, from `roles.txt`. `test_roles.py` compares it with the declarations."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from gateway.core.role import Role

TABLE: Final = Path(__file__).with_suffix(".txt")
_API: Final = {
    f"{method} {path.removeprefix('/api/v1')}": (role, flags)
    for method, path, role, *flags in map(str.split, TABLE.read_text().splitlines())
    if "api" in flags
}
RIGHTS: Final = {route: None if role == "anybody" else Role.of(role) for route, (role, _) in _API.items()}
"""The role required for each route that users can call under `/api/v1`, by method and path."""
FOR_READERS: Final = [route for route, (_, flags) in _API.items() if "reads_documents" in flags]
FOR_DISPLAYS: Final = [route for route, (_, flags) in _API.items() if "for_displays" in flags]
