"""The appliance as a member of its own fleet: all fleet units run on one machine."""

from __future__ import annotations

import json
import re
from functools import cached_property
from pathlib import Path
from typing import Any, Final

from gateway.fleet.rollout import Policy
from tests.appliance.appliance import CONFIG, WAIT_S, Appliance
from tests.appliance.machine import until
from tests.fleet.repositories import SignedRepository

FLEET: Final = f"""{CONFIG}\
fleet:
  ask: 1s
  server: {{listen: "127.0.0.1:7443", repository: /srv/repository}}
"""
UNITS: Final = ("edge-gateway-agent", "edge-gateway-fleet-server", "edge-gateway-installer")
HOME: Final = "opt/edge-gateway"
FINAL_PHASES: Final = {"kept", "refused", "failed", "returned", "retrying"}
UPDATE_S: Final = 150.0  # the installer waits 90 s for a release that does not start


class FleetMember(Appliance):
    """Fleet checks. Each returns a summary of the evidence."""

    @cached_property
    def repository(self) -> SignedRepository:
        """The fleet repository. It is written from outside, as if copied from an engineer's machine."""
        return SignedRepository(self.machine.root / "srv/repository")

    def linked_release(self, link: str = "current") -> str:
        """Return the release to which a symbolic link points."""
        return (self.machine.root / HOME / link).readlink().name

    def release_of(self, unit: str = "edge-gateway") -> str:
        """Return the release that a unit's process is running, or an empty string if there is none."""
        pid = self.machine.show("MainPID", unit)
        match = re.match(
            r"/opt/edge-gateway/releases/(\w+)/", self.machine.run("cat", f"/proc/{pid}/cmdline", check=False)
        )
        return match[1] if match else ""

    def update_status(self, rollout: int) -> dict[str, Any]:
        """Return the installer's status of a roll-out, or an empty dict if it has none yet."""
        path = self.machine.root / "var/lib/edge-gateway-updates/status.json"
        updates = json.loads(path.read_text())["updates"] if path.exists() else []
        return next((update for update in updates if update["rollout"] == rollout), {})

    def outcome(self, rollout: int, expected: str) -> str:
        """Wait for a roll-out to end in the `expected` phase, and return its reason."""
        until(
            lambda: self.update_status(rollout).get("phase") in FINAL_PHASES,
            "the update ends",
            within_s=UPDATE_S,
        )
        update = self.update_status(rollout)
        assert update["phase"] == expected, update
        return str(update.get("reason", ""))

    def pairs(self) -> str:
        run, show = self.machine.run, self.machine.show
        assert [show("ActiveState", unit) for unit in UNITS] == ["inactive"] * 3, (
            "it runs without its section"
        )
        assert not (self.machine.root / HOME / "store").exists(), "a gateway in no fleet has no releases"
        self.repository.renew()
        self.configure(FLEET)
        run("systemctl", "reload", "edge-gateway")
        until(
            lambda: "No gateway" in run("gateway", "fleet", "admit", check=False),
            "the server",
            within_s=WAIT_S,
        )
        status = run("gateway", "service", "status", check=False)
        assert re.search(r"fleet +running: .*fleet server", status), status
        output_file = self.machine.root / "srv/pair"
        output_file.touch()  # systemd-run may return before the unit has created it
        run("systemd-run", "--unit=pair", "-pStandardOutput=append:/srv/pair", "-pStandardError=inherit",
            "gateway", "fleet", "pair", "https://127.0.0.1:7443")  # fmt: skip
        code = until(
            lambda: re.search(r"fleet admit (\S+)", output_file.read_text()), "a code", within_s=WAIT_S
        )
        run("gateway", "fleet", "admit", code[1], "--group", "plants")
        until(lambda: show("ActiveState", "pair") != "active", "the end of pairing", within_s=2 * WAIT_S)
        assert "has joined the fleet as gw1" in output_file.read_text(), output_file.read_text()
        assert self.linked_release() == self.linked_release("last-good")
        return f"the package's files are release {self.linked_release()[:12]}"

    def installs_maps(self) -> str:
        shipped = Path(__file__).parents[2] / "translation_maps/can/cia406-encoder.yaml"
        files = {shipped.name: shipped.read_bytes()}
        rollout = self.repository.roll_out("maps", "encoders", "1", files, policy=Policy(watch_s=1))
        self.outcome(rollout.number, "kept")
        names = [f"{unit}.{kind}" for unit in UNITS for kind in ("service", "path")]
        output = self.machine.run("systemd-analyze", "verify", "--man=no", *names).strip()
        assert output == "", output
        return "through fleet server, agent and installer, each in its unit"

    def console_state(self) -> str:
        return self.machine.show("ActiveState", "edge-gateway-console")

    def runs_only_signed_code(self) -> str:
        run = self.machine.run
        added = (
            next((self.machine.root / HOME / "releases" / self.linked_release()).glob("lib/*/site-packages"))
            / "sitecustomize.py"
        )
        added.write_text("print('other code')\n")
        try:
            run("systemctl", "restart", "edge-gateway", check=False)
            assert self.machine.show("ExecMainStatus") == "77"
            log = self.machine.log()
            assert "sitecustomize.py was added" in log, log
            run("systemctl", "restart", "edge-gateway-console", check=False)
            until(lambda: self.console_state() == "failed", "the console is refused", within_s=WAIT_S)
            assert "other code" not in log + run("gateway", "--version", check=False)
            run("gateway", "fleet", "release", "allow-unsigned", "--for", "5m", "--by", "erik")
            run("systemctl", "restart", "edge-gateway")
            assert "running unsigned code, which erik allowed" in self.machine.log("-p", "warning")
            until(lambda: self.console_state() == "active", "the console runs again", within_s=WAIT_S)
            assert "erik allowed it for testing" in run("gateway", "service", "status", check=False)
            until(lambda: "erik allowed" in str(self.status()), "the agent reports it", within_s=WAIT_S)
        finally:
            added.unlink()
        run("gateway", "fleet", "release", "forbid-unsigned")
        assert self.release_of() == self.linked_release()
        return "an added file stops it, until an administrator allows it; log and status say so"
