"""A healthy site under the shipped units: everything works, and nothing is reported.

The only simulated part of the host is the clock's synchronisation. `reference_site.yaml` is the site.
"""

from __future__ import annotations

import json
import shutil
import time
from typing import Any, Final

from bench.pipeline import history_data
from gateway.pipeline.plan.trial.trial_apart import TAGS_MIN
from gateway.runtime.config_loader import TAG_BYTES
from tests.appliance.appliance import HERE, PASSWORD, WAIT_S, CheckTable
from tests.appliance.machine import until
from tests.appliance.operated import USER_PASSWORD, OperatedAppliance
from tests.support.certificates import Authority

STATE: Final = "/var/lib/edge-gateway"
LOGIN: Final = ("-h", "127.0.0.1", "-u", "gw", "-P", PASSWORD, "-q", "1")
LEVELS: Final = {"tcp": 100, "udp": 101, "serial": 102}
TLS_LISTENER: Final = """\
listener 8883 127.0.0.1
cafile /srv/tls/authority.pem
certfile /srv/tls/broker.pem
keyfile /srv/tls/broker.key
require_certificate true
"""
READ_PORT_502: Final = """
import socket
with socket.create_connection(("127.0.0.1", 502), 60) as scada:
    scada.sendall(bytes.fromhex("0001 0000 0006 01 03 0000 0001"))
    print(scada.makefile("rb").read(11)[-1])
"""
SEND_IMAGE: Final = """
import pydicom, pynetdicom
image = pydicom.Dataset()
image.SOPClassUID, image.SOPInstanceUID, image.Modality = pydicom.uid.CTImageStorage, "2.25.1", "CT"
image.StudyInstanceUID, image.SeriesInstanceUID = "2.25.2", "2.25.3"
image.ensure_file_meta()
image.file_meta.TransferSyntaxUID = pydicom.uid.ImplicitVRLittleEndian
scanner = pynetdicom.AE("CT")
scanner.acse_timeout = scanner.dimse_timeout = 120
scanner.add_requested_context(image.SOPClassUID, image.file_meta.TransferSyntaxUID)
association = scanner.associate("127.0.0.1", 104, ae_title="GATEWAY")
assert association.send_c_store(image).Status == 0
association.release()
"""
IMPORT_WORKBOOK: Final = """
import ssl, sys, urllib.request as r
context = ssl.create_default_context(cafile="/srv/authority.pem")
url, headers = "https://127.0.0.1:8443/api/v1/config/tags", {"Authorization": f"Bearer {sys.argv[1]}"}
workbook = r.urlopen(r.Request(f"{url}/export?device=tcp&format=xlsx", None, headers), context=context).read()
print(r.urlopen(r.Request(f"{url}/import?device=tcp", workbook, headers), context=context).read().decode())
"""


class ReferenceSite(OperatedAppliance):
    """The checks, for a machine with the package and the broker. Each returns a summary of the evidence."""

    def check(self, table: CheckTable) -> None:
        """Run all checks, and leave the site running."""
        failures = len(table.failed)
        table.check("reference site: start", self.starts)
        if len(table.failed) > failures:
            return
        table.check("reference site: values", self.delivers_with_trusted_times)
        table.check("reference site: a command", self.executes_a_command_with_a_ttl)
        table.check("reference site: documents", self.forwards_documents)
        table.check("reference site: child processes", self.runs_child_processes)
        table.check("reference site: a backup", self.makes_a_backup)
        table.check("reference site: no complaint", self.reports_nothing)

    def stops(self) -> str:
        """Stop the gateway and delete its state, so that another site can follow."""
        self._delete_state()
        warnings = self.machine.log("-p", "warning", "--quiet")
        assert not warnings, warnings
        return "without a warning"

    def _delete_state(self) -> None:
        self.machine.run("systemctl", "stop", "edge-gateway")
        self.machine.run("find", STATE, "-mindepth", "1", "-delete")

    def compacts_history(self) -> str:
        """After `stops`, run the starter file on a history that is old enough for the compaction process."""
        root, now_ns = self.machine.root, time.time_ns() // 10**9 * 10**9
        past = history_data.Plant(
            devices=2, tags=8, scan_ns=60 * 10**9, from_ns=now_ns - 9000 * 10**9, to_ns=now_ns
        )
        history_data.record(past, root / "srv/journal", None)[0].close()
        self.machine.run("mv", "/srv/journal", STATE)
        self.machine.run("chown", "-R", "edge-gateway:", STATE)
        starter = (root / "usr/share/edge-gateway/gateway.yaml").read_text()
        self.configure(starter + 'http: {listen: "127.0.0.1:80"}\n')
        self.machine.run("systemctl", "start", "edge-gateway")
        try:
            size = until(
                lambda: self.status()["journal"]["history"]["compacted_bytes"], "compaction", within_s=WAIT_S
            )
        finally:
            self._delete_state()
        return f"{size} bytes"

    def starts(self) -> str:
        run, root = self.machine.run, self.machine.root
        self._start_peers()
        starter = (root / "usr/share/edge-gateway/gateway.yaml").read_text()
        self.configure(starter + (HERE / "reference_site.yaml").read_text())
        run("install", "-d", "-o", "edge-gateway", f"{STATE}/in", f"{STATE}/out")
        self.gateway("cluster", "init", "/etc/edge-gateway")
        run("sh", "-c", f"echo '{USER_PASSWORD}' | gateway user add anna --role administrator")
        self.gateway("user", "allow", "anna", "documents")
        run("systemctl", "restart", "edge-gateway")
        assert self.machine.show("DropInPaths", "edge-gateway*") == ""
        self.trust_console()
        self.token = self.log_in("anna")
        return "the starter file, the shipped units, the console with TLS"

    def _start_peers(self) -> None:
        run, root = self.machine.run, self.machine.root
        for name in ("console_client.py", "reference_devices.py"):
            shutil.copy(HERE / name, root / "srv")
        run("systemd-run", "--unit=devices", "python3", "/srv/reference_devices.py")
        (root / "srv/tls").mkdir()
        authority = Authority(root / "srv/tls", "authority", days=365)
        authority.issue("broker", days=365)
        _, key = authority.issue("client", days=365)
        key.rename(root / "etc/edge-gateway/credentials/client.key")
        run("chown", "mosquitto", "/srv/tls/broker.key")
        (root / "etc/mosquitto/conf.d/reference.conf").write_text(TLS_LISTENER)
        run("systemctl", "restart", "mosquitto")
        subscribe = ("mosquitto_sub", *LOGIN, "-i", "reference", "-c", "-v", "-t", "reference/#")
        run(*subscribe, "-E")  # the session exists before the first message
        (root / "srv/reference").touch()
        run("systemd-run", "--unit=reference", "-pStandardOutput=append:/srv/reference", *subscribe)
        until((root / "srv/devices.ready").exists, "the devices listen", within_s=WAIT_S)

    def _messages(self, topic: str) -> list[dict[str, Any]]:
        lines = (self.machine.root / "srv/reference").read_text().split("\n")[:-1]
        prefix = f"reference/{topic}/level "
        return [json.loads(line.removeprefix(prefix)) for line in lines if line.startswith(prefix)]

    def delivers_with_trusted_times(self) -> str:
        for device, level in LEVELS.items():
            first, *_ = until(
                lambda device=device: [value for value in self._messages(device) if value["q"] == "good"],
                f"a value from {device}",
                within_s=WAIT_S,
            )
            assert (first["v"], first["ts"]) == (level, "gateway"), first
        assert int(self.machine.run("python3", "-c", READ_PORT_502)) == LEVELS["serial"]
        return "from TCP, UDP and a serial line to TLS and port 502, with a trusted time"

    def executes_a_command_with_a_ttl(self) -> str:
        command = {"id": "1", "v": 7, "t": round(time.time() * 1000), "ttl": 300}
        self.machine.run("mosquitto_pub", *LOGIN, "-t", "set/tcp/level", "-m", json.dumps(command))
        replies = until(
            lambda: [reply for reply in self._messages("reply/tcp") if reply["outcome"] != "accepted"],
            "the command's outcome",
            within_s=WAIT_S,
        )
        assert replies[0]["outcome"] in {"sent", "verified"}, replies
        assert self.machine.log(unit="devices").count("wrote 7 to 0") == 1
        return "with a ttl, written once"

    def forwards_documents(self) -> str:
        run = self.machine.run
        run("sh", "-c", f"cd {STATE}/in && echo 'a report' >.new && mv .new report.txt")
        run("/opt/edge-gateway/bin/python", "-c", SEND_IMAGE)
        until(lambda: len(run("ls", f"{STATE}/out").split()) == 2, "two files", within_s=WAIT_S)
        assert run("sh", "-c", f"cat {STATE}/out/*.txt") == "a report\n"
        return "from a folder and from the DICOM process to a folder"

    def runs_child_processes(self) -> str:
        """Start the children that change their priority or their resource limits."""
        test = self.request("POST", "/config/test", {"path": ["documents", "destinations", "outbox"]})
        assert test["outcome"] == "passed", test
        preview = json.loads(self.machine.run("python3", "-c", IMPORT_WORKBOOK, self.token))
        assert (preview["unchanged"], preview["errors"]) == (1, []), preview
        documents = self.request("GET", "/documents?source=scanner")["documents"]
        content = self.request("GET", f"/documents/{documents[0]['id']}/content")
        assert "2.25.3" in str(content), content
        is_ok, forecast = self.get("/v1/analyze?tag=udp/level&ahead=1s")
        assert is_ok or "not enough history" in forecast, forecast  # both come from the child
        text = (self.machine.root / "etc/edge-gateway/gateway.yaml").read_text()
        large = text + f"#{'-' * TAG_BYTES}\n" * TAGS_MIN  # a large configuration is checked in a child
        self.request("POST", "/config/diff", {"files": {"gateway.yaml": large}})
        forms = self.request("GET", "/config/forms")
        assert forms["sections"]
        assert not forms["errors"], forms["errors"]
        return "a connection test, a workbook, a DICOM outline, a forecast, a dry run, the forms"

    def makes_a_backup(self) -> str:
        path = f"/jobs/{self.request('POST', '/backup', {})['id']}"
        until(
            lambda: self.request("GET", path)["state"] != "running", "the backup", within_s=WAIT_S, every_s=2
        )
        job = self.request("GET", path)
        assert job["state"] == "done", job
        assert job["size"], job
        return f"{job['size']} bytes, through the console"

    def reports_nothing(self) -> str:
        until(
            lambda: all(part["state"] != "starting" for part in self.status()["components"]),
            "all components have started",
            within_s=WAIT_S,
        )
        status = self.status()
        assert status["health"] == {"ok": True, "reasons": [], "warnings": []}, status["health"]
        assert status["time_synchronised"]
        assert not status["notices"], status["notices"]
        assert {part["state"] for part in status["components"]} == {"ok"}, status["components"]
        alarms = self.request("GET", "/alarms")
        assert not alarms["alarms"], alarms
        warnings = self.machine.log("-p", "warning", "--quiet", unit="edge-gateway*")
        assert not warnings, warnings
        self.gateway("service", "status")
        return "no warning, alarm or notice"
