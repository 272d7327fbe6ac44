"""Tests the package on a machine, from installation to purge: `script/test-appliance`.

Everything is observed from outside, through systemctl, journalctl, dpkg, mosquitto and a subscriber. The
plant counts its reads, which reveals any value that is lost, invented or sent twice under another sequence
number.
"""

from __future__ import annotations

import json
import re
import shutil
import sys
import tempfile
import time
from functools import partial
from pathlib import Path
from typing import Final

from tests.appliance.appliance import CONFIG, PASSWORD, WAIT_S, CheckTable, verify_delivery
from tests.appliance.encrypted_secret import upgrades_with_an_encrypted_secret
from tests.appliance.machine import Machine, cached_root, until
from tests.appliance.member import FleetMember
from tests.appliance.reference_site import ReferenceSite

WATCHDOG_S: Final = 5
BACKLOG: Final = 60  # values queued when the package is upgraded
CHANGE: Final = """
import json, sys, time, urllib.error, urllib.request as r

def ask(method, path, body=None):
    url = f"http://127.0.0.1:8081/api/v1/{path}"
    request = r.Request(url, json.dumps(body).encode(), headers, method=method)
    try:
        with r.urlopen(request) as answer:
            return answer.status, json.loads(answer.read() or "null")
    except urllib.error.HTTPError as error:
        return error.code, json.loads(error.read())

headers = {}
code = 503
while code == 503:  # the gateway has just started, and the console looks for it
    code, session = ask("POST", "session", {"name": "erik", "password": sys.argv[1]})
    time.sleep(0.1)
if code != 200:
    sys.exit(f"{code}: {session}")
headers["Authorization"] = f"Bearer {session['secret']}"
file = ask("GET", "config/files/gateway.yaml")[1]
files, based_on = {"gateway.yaml": file["text"] + "# by erik\\n"}, {"gateway.yaml": file["digest"]}
print(ask("POST", "config/apply", {"files": files, "based_on": based_on})[0])
print(ask("POST", "config/confirm", {})[0])
print(ask("PUT", "config/secrets/mqtt-password", {"value": "another"})[0])
"""

PROGRAM: Final = """
import sys

import grpc
from gateway.cluster.storage.generated import application_service_pb2 as a, storage_service_pb2 as s

with grpc.insecure_channel("127.0.0.1:7410") as channel:
    asked = a.GetTokenRequest(id="mes", secret=sys.argv[1])
    get_token = channel.unary_unary("/edgegateway.v1.ApplicationService/GetToken")
    response = get_token(asked.SerializeToString(), timeout=20, wait_for_ready=True)
    token = a.GetTokenResponse.FromString(response).token
    rights = (("authorization", f"Bearer {token}"),)
    write = s.WriteRequest(write=s.Write(key="recipe", value=b"42"))
    send = channel.unary_unary("/edgegateway.v1.StorageService/Write")
    send(write.SerializeToString(), metadata=rights, timeout=20)
"""


class Lifecycle(FleetMember):
    """The checks, in lifecycle order. Each returns a summary of the evidence."""

    def installs(self) -> str:
        output = self.machine.run("dpkg", "--force-unsafe-io", "-i", "/srv/1.deb")
        assert "http://127.0.0.1:8081/login#code=" in output, output
        assert self.machine.show("ActiveState") == "active", self.machine.log()
        assert self.machine.run("systemctl", "is-enabled", "edge-gateway").strip() == "enabled"
        assert self.machine.run("dpkg", "--verify", "edge-gateway").strip() == "", (
            "the files do not match the package"
        )
        assert self.machine.show("ActiveState", "edge-gateway-storage") == "inactive", "it has no section"
        return self.machine.show("StatusText") or "active, enabled, harmless as it comes"

    def sample_configuration_is_accurate(self) -> str:
        text = (self.machine.root / "etc/edge-gateway/gateway.yaml").read_text()
        pages = re.findall(r"Manual: (/usr/share/doc/\S+)", self.machine.run("gateway", "--help"))
        assert pages, "the help names no manual"
        for page in pages:
            assert (self.machine.root / page.lstrip("/")).is_file(), page
        commands = re.findall(r"(?m)^#   (gateway (?!watch).+?)  ", text.replace("DIR", "/etc/edge-gateway"))
        for command in commands:
            self.machine.run(*command.split())
        return f"{len(commands)} commands and {len(pages)} page that its configuration names"

    def is_hardened(self) -> str:
        output = self.machine.run("systemd-analyze", "verify", "--man=no", "edge-gateway.service").strip()
        assert output == "", output
        line = (
            self.machine.run("systemd-analyze", "security", "--no-pager", "edge-gateway")
            .strip()
            .splitlines()[-1]
        )
        level = float(line.split(":")[1].split()[0])
        assert level <= 2.5, line
        process_info = self.machine.run("ps", "-o", "user=,supgrp=", "-p", str(self.pid())).split()
        assert process_info[0].startswith("edge-ga"), process_info
        assert "dialout" in process_info[1], process_info
        return f"exposure {level}, verify clean, user edge-gateway in dialout"

    def serves_pages(self) -> str:
        """Check that the console is served by a process that cannot read the gateway's files."""
        self.machine.run("systemctl", "is-active", "edge-gateway-console")

        def page() -> str:
            read = (
                "import urllib.request as u; print(u.urlopen('http://127.0.0.1:8081/login').read().decode())"
            )
            return self.machine.run("python3", "-c", read, check=False)

        until(lambda: 'type="password"' in page(), "a page to log in", within_s=WAIT_S)
        until(lambda: "gw" in page(), "the gateway's name on it", within_s=WAIT_S)
        pid = self.machine.run("systemctl", "show", "-P", "MainPID", "edge-gateway-console").strip()
        for path in ("etc/edge-gateway/gateway.yaml", "var/lib/edge-gateway/journal"):
            inside = [
                "nsenter",
                "-t",
                pid,
                "-m",
                "runuser",
                "-u",
                "edge-gateway-console",
                "--",
                "ls",
                f"/{path}",
            ]
            output_text = self.machine.run(*inside, check=False)
            assert "Permission denied" in output_text or "No such file" in output_text, output_text
        output = self.machine.run(
            "systemd-analyze", "verify", "--man=no", "edge-gateway-console.service"
        ).strip()
        assert output == "", output
        kilobytes = int(self.machine.run("ps", "-o", "rss=", "-p", pid))
        return f"a dedicated user that sees no configuration or values, {kilobytes // 1000} MB when idle"

    def serves_programs(self) -> str:
        """Check that the storage service runs as a separate user, and only while its section
        is configured.
        """
        run, unit = self.machine.run, "edge-gateway-storage"
        until(lambda: self.machine.show("ActiveState", unit) == "active", "its service", within_s=WAIT_S)
        add = ("gateway", "app", "add", "mes", "--may", "read,write recipe*")
        secret = until(
            lambda: re.search(r"secret: (\S+)", run(*add, check=False)), "an application", within_s=WAIT_S
        )
        run("/opt/edge-gateway/bin/python", "-c", PROGRAM, secret[1])
        assert "42" in run("gateway", "cluster", "get", "recipe")
        pid = self.machine.show("MainPID", unit)
        process_info = run("ps", "-o", "user:32=,rss=", "-p", pid).split()
        assert process_info[0] == unit, process_info
        output = run("systemd-analyze", "verify", "--man=no", f"{unit}.service", f"{unit}.path").strip()
        assert output == "", output
        run("sed", "-i", "/^storage:/d", "/etc/edge-gateway/gateway.yaml")
        run("systemctl", "reload", "edge-gateway")
        until(lambda: self.machine.show("ActiveState", unit) == "inactive", "its end", within_s=WAIT_S)
        return (
            f"while `storage` is in the configuration, as a dedicated user, {int(process_info[1]) // 1000} MB"
        )

    def delivers(self) -> str:
        self.configure()
        drop_in = self.machine.root / "etc/systemd/system/edge-gateway.service.d/test.conf"
        drop_in.parent.mkdir()
        drop_in.write_text(f"[Service]\nWatchdogSec={WATCHDOG_S}s\n")
        self.machine.run("systemctl", "daemon-reload")
        self.machine.run("systemctl", "restart", "edge-gateway")
        self.wait_for_values()
        return f"port 80, password as a credential, {self.machine.show('StatusText')}"

    def keeps_secrets(self) -> str:
        for command in (
            ["cat", "/etc/edge-gateway/credentials/mqtt-password"],
            ["cat", "/run/credentials/edge-gateway.service/gateway_mqtt-password"],
        ):
            output_text = self.machine.run("runuser", "-u", "nobody", "--", *command, check=False)
            assert "Permission denied" in output_text, output_text
        secret = "/etc/edge-gateway/credentials/mqtt-password"
        output_text = self.machine.run("runuser", "-u", "edge-gateway", "--", "cat", secret, check=False)
        assert "Permission denied" in output_text, output_text
        mode = self.machine.run("stat", "-c", "%a %U", "/var/lib/edge-gateway").strip()
        assert mode == "700 edge-gateway", mode
        return "its own user cannot read the file, nobody else the credential or the values"

    def changes_its_configuration(self) -> str:
        password = "long enough 1"
        add = f"printf '%s\\n' '{password}' | gateway user add erik --role engineer"
        self.machine.run("sh", "-c", add)
        output_text = self.machine.run("python3", "-c", CHANGE, password)
        # applied, confirmed, root's secret not replaced
        assert output_text.split() == ["202", "202", "409"], output_text
        text = (self.machine.root / "etc/edge-gateway/gateway.yaml").read_text()
        assert text == CONFIG + "# by erik\n", text
        inside = ("nsenter", "--mount", "--target", str(self.pid()), "runuser", "-u", "edge-gateway", "--")
        for command in (
            ["touch", "/etc/edge-gateway/credentials/x"],
            ["mv", "/etc/edge-gateway/credentials", "/etc/edge-gateway/others"],
            ["touch", "/usr/share/x"],
        ):
            output_text = self.machine.run(*inside, *command, check=False)
            assert "cannot" in output_text, f"{command}: {output_text or 'done'}"
        self.configure()
        self.machine.run("systemctl", "reload", "edge-gateway")
        self.wait_for_values()
        return "through the console, confirmed; its service can write nothing else in /etc, and no secret"

    def logs(self) -> str:
        lines = self.machine.run("journalctl", "-u", "edge-gateway", "-o", "json", "--no-pager").splitlines()
        entries = [json.loads(line) for line in lines]
        runs = [entry for entry in entries if str(entry["MESSAGE"]).startswith("gateway runs  ")]
        assert runs, lines[-3:]
        assert runs[-1]["GATEWAY_POINTS"] == "1"
        assert runs[-1]["PRIORITY"] == "6"
        output_text = self.machine.run(
            "journalctl", "GATEWAY_GATEWAY=gw1", "-u", "edge-gateway", "-o", "cat", "--no-pager"
        )
        assert "gateway runs" in output_text
        return output_text.splitlines()[-1][:90]

    def survives_sigkill(self) -> str:
        before, epoch = self.pid(), self.status()["epoch"]
        self.killed_at.append(self.committed())
        self.machine.run("kill", "-KILL", str(before))
        self.wait_for_restart(before)
        after = until(self.status, "the gateway responds", within_s=WAIT_S)["epoch"]
        assert after > epoch, f"epoch {epoch}, then {after}"
        self.wait_for_values()
        return f"epoch {epoch}, then {after}, {self.machine.show('NRestarts')} restart"

    def survives_a_blocked_loop(self) -> str:
        before, since = self.pid(), self.now()
        self.killed_at.append(self.committed())
        self.machine.run("kill", "-STOP", str(before))
        self.wait_for_restart(before)
        assert self.watchdog_fired(since), self.machine.log("--since", since)
        assert "Fatal Python error: Aborted" in self.machine.log("--since", since), "no trace of the threads"
        self.wait_for_values()
        return "the watchdog fired, and the log has a stack trace"

    def survives_a_hanging_disk(self) -> str:
        before, since = self.pid(), self.now()
        self.killed_at.append(self.committed())
        self.machine.freeze()
        try:
            until(lambda: self.watchdog_fired(since), "the watchdog fires", within_s=WAIT_S)
        finally:
            self.machine.thaw()
        assert "the journal is not responding: disk I/O is hanging" in self.machine.log("--since", since)
        self.wait_for_restart(before)
        self.wait_for_values()
        return "the hang was logged, the watchdog fired, and delivery resumed when the disk recovered"

    def upgrades(self) -> str:
        self.machine.run("systemctl", "stop", "mosquitto")
        until(lambda: self.backlog() >= BACKLOG, "a backlog", within_s=WAIT_S)
        epoch, waiting = self.status()["epoch"], self.backlog()
        time.sleep(1.1)  # journalctl's --since has a resolution of one second
        since = self.now()
        self.machine.run("dpkg", "-i", "/srv/2.deb")
        after = until(self.status, "the gateway responds", within_s=WAIT_S)["epoch"]
        starts = self.machine.log("--since", since).count("gateway runs  ")
        assert starts == 1, f"{starts} starts"
        assert after > epoch, f"epoch {epoch}, then {after}"
        assert (self.machine.root / "etc/edge-gateway/gateway.yaml").read_text() == CONFIG, (
            "the configuration was touched"
        )
        self.machine.run("systemctl", "start", "mosquitto")
        until(lambda: self.backlog() == 0, "the backlog is delivered", within_s=WAIT_S)
        self.wait_for_values()
        return f"{waiting} waiting values delivered, 1 restart, configuration kept"

    def rejects_invalid_configuration(self) -> str:
        before, release = self.pid(), self.linked_release()
        self.configure(CONFIG + "pumps: {}\n")
        output = self.machine.run("sh", "-c", "systemctl reload edge-gateway 2>&1; echo exit $?")
        assert output.endswith("exit 1\n"), output
        until(
            lambda: "found unknown section 'pumps'" in self.machine.show("StatusText"),
            "the fault in the status",
            within_s=WAIT_S,
        )
        assert "the previous one stays active" in self.machine.log("-n", "20")
        output = self.machine.run("gateway", "service", "status", check=False)
        assert "the configuration on disk was rejected" in output, output
        assert self.pid() == before, "a failed reload must change nothing"
        output = self.machine.run("dpkg", "-i", "/srv/1.deb")
        assert "the previous version is still running" in output, output
        output = self.machine.run("gateway", "service", "status", check=False)
        assert "the previous version is still running" in output, output
        assert self.linked_release() != release, "the package did not become the current release"
        assert self.pid() == before, "an update that rejects the configuration must not stop the gateway"
        self.machine.run("systemctl", "restart", "edge-gateway", check=False)
        until(lambda: self.machine.show("ActiveState") == "failed", "it is down for good", within_s=WAIT_S)
        assert self.machine.show("ExecMainStatus") == "78"
        assert "gateway.yaml:" in self.machine.log("-p", "err", "-n", "5"), (
            "the fault is not an error in the log"
        )
        output = self.machine.run("gateway", "service", "status", check=False)
        assert "the configuration is invalid" in output, output
        self.configure()
        self.machine.run("systemctl", "start", "edge-gateway")
        self.wait_for_values()
        self.wait_until_healthy("gateway")
        return "reload and update keep what runs; a start ends with 78, once"

    def loses_nothing(self) -> str:
        until(lambda: self.backlog() == 0, "everything is delivered", within_s=WAIT_S)
        self.killed_at.append(self.committed())
        self.machine.run("systemctl", "stop", "edge-gateway")
        epoch, seq = self.killed_at[-1]
        until(
            lambda: any((m["e"], m["n"]) >= (epoch, seq) for m in self.received()), "the end", within_s=WAIT_S
        )
        return verify_delivery(self.received(), self.killed_at)

    def removes(self) -> str:
        self.machine.run("cp", "-al", "/opt/edge-gateway", "/srv/gateway")
        self.machine.run("mv", "/srv/gateway/libexec/gateway", "/srv/gateway/bin/gateway")
        self.machine.run("sed", "-i", "1s,/opt/edge-gateway,/srv/gateway,", "/srv/gateway/bin/gateway")
        self.machine.run("dpkg", "--remove", "edge-gateway")
        assert not (self.machine.root / "opt/edge-gateway/bin").exists()
        assert (self.machine.root / "opt/edge-gateway/current").is_dir(), "releases go with purge only"
        assert "python" not in self.machine.run("ps", "-o", "cmd=", "-u", "edge-gateway", check=False)
        assert (self.machine.root / "etc/edge-gateway/gateway.yaml").exists(), (
            "the configuration goes with purge only"
        )
        assert self.machine.run("ls", "/var/lib/edge-gateway/journal").strip(), (
            "the values go with purge only"
        )
        return "the program is gone, configuration and values stay"

    def purges(self) -> str:
        if self.machine.has_disk:
            self.machine.run("umount", "/var/lib/edge-gateway")
        self.machine.run("dpkg", "--purge", "edge-gateway")
        assert leftovers(self.machine) == "", leftovers(self.machine)
        return "no file, no user, no group"

    def serves_from_a_venv(self) -> str:
        gateway = "/srv/gateway/bin/gateway"
        site = self.machine.root / "srv/site"
        (site / "credentials").mkdir(parents=True)
        (site / "gateway.yaml").write_text(CONFIG)
        (site / "credentials/mqtt-password").write_text(PASSWORD)
        (site / "credentials").chmod(0o700)
        output_text = self.machine.run(gateway, "service", "install", "/srv/site", "--dry-run")
        assert "nothing was changed" in output_text, output_text
        assert leftovers(self.machine) == "", "the dry run changed something"
        self.machine.run(gateway, "service", "install", "/srv/site")
        self.wait_for_values()
        self.wait_until_healthy(gateway)
        self.machine.run(gateway, "service", "uninstall")
        assert self.machine.run("ls", "/var/lib/edge-gateway/journal").strip(), (
            "the values go with --purge only"
        )
        self.machine.run(gateway, "service", "install", "/srv/site")
        self.machine.run(gateway, "service", "uninstall", "--purge")
        assert leftovers(self.machine) == "", leftovers(self.machine)
        return "service install, status, uninstall, --purge"


def check_all(machine: Machine, table: CheckTable, packages: list[Path]) -> None:
    """Run the checks in lifecycle order."""
    life = Lifecycle(machine)
    for number, package in enumerate(packages, 1):
        shutil.copy(package, machine.root / f"srv/{number}.deb")
    life.start_environment()
    table.check("the package installs and starts", life.installs)
    if table.failed:
        return
    table.check("its own texts", life.sample_configuration_is_accurate)
    table.check("hardened", life.is_hardened)
    table.check("the web console", life.serves_pages)
    reference = ReferenceSite(machine)
    reference.check(table)
    table.check("the storage platform", life.serves_programs)
    table.check("reference site: stop", reference.stops)
    table.check("reference site: compaction", reference.compacts_history)
    table.check("values flow", life.delivers)
    if table.failed:
        print(machine.log())
        return
    table.check("secrets", life.keeps_secrets)
    table.check("a new configuration", life.changes_its_configuration)
    table.check("logs in journald", life.logs)
    table.check("SIGKILL", life.survives_sigkill)
    table.check("the event loop is blocked", life.survives_a_blocked_loop)
    if machine.has_disk:
        table.check("the disk hangs", life.survives_a_hanging_disk)
    else:
        table.skip("the disk hangs", machine.disk_reason)
    if len(packages) == 1:
        table.check("all of this lost nothing", life.loses_nothing)
    else:
        check_upgrade_to_purge(life, table)
    if table.failed:
        print(machine.log("-n", "80", unit="edge-gateway*"))


def check_upgrade_to_purge(life: Lifecycle, table: CheckTable) -> None:
    """Run the checks from the first upgrade to the purge."""
    table.check("upgrade with a backlog", life.upgrades)
    table.check("an encrypted secret, upgraded", partial(upgrades_with_an_encrypted_secret, life))
    table.check("pairing with a fleet", life.pairs)
    table.check("an update from the fleet", life.installs_maps)
    table.check("a wrong configuration", life.rejects_invalid_configuration)
    table.check("all of this lost nothing", life.loses_nothing)
    table.check("remove", life.removes)
    table.check("purge", life.purges)
    table.check("a service from a venv", life.serves_from_a_venv)


def leftovers(machine: Machine) -> str:
    """Return the gateway's files, users and groups that remain on the machine."""
    files = machine.run(
        "find", "/", "-xdev", "(", "-path", "/srv", "-o", "-path", "/proc", "-o", "-path", "/sys", ")",
        "-prune", "-o", "-name", "*edge-gateway*", "-print", check=False,
    )  # fmt: skip
    names = ("edge-gateway", "edge-gateway-console", "edge-gateway-storage")
    users = machine.run("getent", "passwd", *names, check=False)
    groups = machine.run("getent", "group", *names, check=False)
    return (files + users + groups).strip()


def main(packages: list[str]) -> int:
    """Run the checks. `packages` are the version to install and, optionally, the version to upgrade to."""
    started = time.monotonic()
    root, build_s = cached_root()
    print(f"  root {root}" + (f" made in {build_s:.0f} s" if build_s else " (cached)"), flush=True)
    table = CheckTable()
    with tempfile.TemporaryDirectory(prefix="edge-gateway-appliance-") as work:
        machine = Machine(root, Path(work))
        try:
            machine.simulate_synchronised_clock()
            machine.make_disk()
            machine.boot(disk_at="/var/lib/edge-gateway")
            check_all(machine, table, [Path(package) for package in packages])
        finally:
            machine.shut_down()
    seconds = time.monotonic() - started
    verdict = f"FAILED: {', '.join(table.failed)}" if table.failed else "passed"
    unchecked = f", not checked: {', '.join(table.unchecked)}" if table.unchecked else ""
    print(f"test-appliance: {verdict}{unchecked}, {seconds:.0f} s")
    return 1 if table.failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
