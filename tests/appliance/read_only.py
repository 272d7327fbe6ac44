"""A machine whose root is read-only, with the writable directories that docs/start/appliance.md lists."""

from __future__ import annotations

import re
import subprocess
from typing import Final

from tests.appliance.appliance import HERE
from tests.appliance.full_site import FullSite

CONSOLE: Final = "/var/lib/edge-gateway-console"


def writable_directories() -> list[str]:
    section = (HERE.parents[1] / "docs/start/appliance.md").read_text().partition("\n## Read-only system")[2]
    return re.findall(r"(?m)^\| `(/\S+)` \|", section)


def read_only_options(site: FullSite) -> list[str]:
    """Copy the writable directories out of the root, and return the options of systemd-nspawn."""
    root, binds = site.machine.root, []
    for number, path in enumerate(writable_directories()):
        copy = root.with_name(f"writable-{number}")  # a bind from inside the root would be read-only too
        subprocess.run(["cp", "-a", f"{root}{path}", copy], check=True)
        binds.append(f"--bind={copy}:{path}")
    return ["--read-only", "--tmpfs=/var/tmp:mode=1777", *binds]


def runs_read_only(site: FullSite) -> str:
    run = site.machine.run
    assert "Read-only" in run("touch", "/var/lib/file", check=False)
    site.wait_for_console()
    site.log_in("anna")
    site.wait_for("42", "cluster", "get", "recipe")
    site.writes_to_the_store()
    site.wait_for("running: agent, fleet server", "service", "status")
    output = site.gateway("service", "status", check=False)
    assert not re.search("fails|read-only", output), output

    run("systemctl", "stop", "edge-gateway-console")
    run(
        "mount",
        "-t",
        "tmpfs",
        "-o",
        "ro,mode=700,uid=edge-gateway-console,gid=edge-gateway-console",
        "empty",
        CONSOLE,
    )
    run("systemctl", "start", "edge-gateway-console", check=False)
    site.wait_for(f"{CONSOLE} is on a read-only file system", "service", "status")
    site.wait_for("the console is failing", "service", "status")
    log = site.machine.log("-b", unit="edge-gateway-console")
    assert "Read-only file system" in log, log
    assert "Traceback" not in log, log
    return f"it runs with {len(writable_directories())} writable directories; the status names a missing one"
