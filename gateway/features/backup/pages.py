"""The page for backup, restore and factory reset."""

from __future__ import annotations

from typing import Any, Final

from gateway.console.page import Page, PageRequest, SystemEntry


async def _show_backups(request: PageRequest) -> dict[str, Any]:
    jobs = (await request.read("/jobs"))["jobs"]
    return {"jobs": [job for job in jobs if job["what"] == "backup"]}


PAGES: Final = (
    Page(
        path="/system/backup",
        template="backup.html",
        show=_show_backups,
        role="administrator",
        scripts=("backup.js",),
        system=SystemEntry("Backup", "back up and restore the configuration and data"),
        order=76,
    ),
)
