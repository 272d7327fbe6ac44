"""Scenarios for association handling: access control, limits, TLS and invalid input."""

from __future__ import annotations

import contextlib
import socket
import ssl
import struct
import time
from pathlib import Path
from typing import Any

from tests.drivers.dicom.peers import (
    ARCHIVE,
    PORT,
    Archive,
    children_of,
    echo,
    images,
    instance_uid,
    run,
    site,
)
from tests.support.certificates import Authority
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import ROOT, until

STATEMENT = ROOT / "drivers/dicom/conformance.md"


def caller_access_control(folder: Path) -> None:
    """Wrong AE titles are rejected with the standard reasons, and the per-caller limit does not affect
    others.
    """
    callers = {"ECHOSCU": [], "CT9": ["10.0.0.1"]}
    gateway = Gateway(
        folder / "gateway", site(callers=callers, allow=["127.0.0.0/25"], per_caller=3, timeout="10m")
    )
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    assert "Called AE Title Not Recognized" in echo("OTHER")
    assert "Calling AE Title Not Recognized" in echo("GATEWAY", "-aet", "STRANGER")
    assert "Calling AE Title Not Recognized" in echo("GATEWAY", "-aet", "CT9")
    with (
        socket.create_connection(("127.0.0.1", PORT)) as http_client,
        contextlib.suppress(ConnectionResetError),
    ):
        http_client.sendall(b"GET / HTTP/1.1\r\nHost: gateway.example\r\n\r\n")
        assert http_client.recv(100) == b""
    with socket.create_connection(("127.0.0.1", PORT), scaled_timeout(20), ("127.0.0.200", 0)) as stranger:
        assert stranger.recv(100) == b""
    until(lambda: "not in the allow list" in gateway.log, "the rejection in the log")
    check_per_caller_limit()
    assert gateway.stop()[0] == 0


def check_per_caller_limit() -> None:
    """Check the per-caller limit of a gateway that allows three associations per address."""
    from pynetdicom import AE
    from pynetdicom.sop_class import Verification

    modality = AE(ae_title="ECHOSCU")
    modality.add_requested_context(Verification)
    modality.acse_timeout = scaled_timeout(5)
    callers: list[Any] = []

    def call(address: str = "127.0.0.1") -> Any:
        return modality.associate("127.0.0.1", PORT, ae_title="GATEWAY", bind_address=(address, 0))

    def are_three() -> bool:
        """Open one more association and return whether there are three. Earlier ones may still count."""
        attempt = call()
        callers.extend([attempt] if attempt.is_established else [])
        return len(callers) == 3

    until(are_three, "three associations")
    for _ in range(3):
        assert "Rejected Transient" in (output := echo())  # pynetdicom would miss one rejection in ten
        assert "Local Limit Exceeded" in output
    other = call("127.0.0.2")
    assert other.is_established, "one modality shuts out another one"
    callers.pop().release()
    until(are_three, "room again")
    for caller in (*callers, other):
        caller.release()


def with_tls(folder: Path) -> None:
    """Senders are authorised by the name in their certificate, and excess callers get a rejection."""
    from pynetdicom import AE
    from pynetdicom.sop_class import Verification

    authority = Authority(folder, "clinic")
    files = {name: authority.issue(name) for name in ("gateway", "archive", "stranger")}
    files["scanner"] = authority.issue("scanner", dns="ct1.clinic.example")
    gateway_tls = {"transport": "tls", "ca": str(authority.file)}
    gateway_tls |= dict(zip(("cert", "key_file"), map(str, files["gateway"]), strict=True))
    config = site(**gateway_tls, callers={"ECHOSCU": [], "STORESCU": ["CT1.clinic.example", "10.0.0.1"]})
    config["documents"]["destinations"]["pacs"] |= gateway_tls
    archive, gateway = Archive(folder / "archive"), Gateway(folder / "gateway", config)

    def tls_options(name: str) -> tuple[str, ...]:
        certificate, key = map(str, files[name])
        return "+tls", key, certificate, "+cf", str(authority.file)

    archive.start(*tls_options("archive"))
    gateway.start()
    until(lambda: echo("GATEWAY", *tls_options("scanner")) == "", "an answer to C-ECHO over TLS")
    assert echo() != ""
    assert "Called AE Title Not Recognized" in echo("OTHER", *tls_options("scanner"))
    file = next(path for path in images() if path.name == "CT_small.dcm")

    def store(name: str) -> str:
        command = ["storescu", "-v", *tls_options(name), "-aec", "GATEWAY", "127.0.0.1", str(PORT), str(file)]
        return run(folder, *command)

    idle = [socket.create_connection(("127.0.0.1", PORT)) for _ in range(3)]
    assert "0x124" in store("stranger")  # not authorised
    assert "(Success)" in store("scanner")
    until(lambda: archive.objects().keys() == {instance_uid(file)}, "the object at the archive")
    for connection in idle:
        connection.close()
    context = ssl.create_default_context(cafile=str(authority.file))
    context.load_cert_chain(*files["scanner"])
    modality = AE(ae_title="ECHOSCU")
    modality.add_requested_context(Verification)
    callers = []

    def is_refused() -> bool:
        tls = (context, "127.0.0.1")
        attempt = modality.associate("127.0.0.1", PORT, ae_title="GATEWAY", tls_args=tls)
        callers.extend([attempt] if attempt.is_established else [])
        return attempt.is_rejected

    until(is_refused, "a refusal of one too many")
    assert len(callers) <= 5
    for connection in callers:
        connection.release()
    until(lambda: echo("GATEWAY", *tls_options("scanner")) == "", "room again")
    assert gateway.stop()[0] == 0
    archive.stop()


def open_associations(folder: Path) -> None:
    """Idle associations use no thread, resume when a request arrives, and are aborted after the timeout."""
    from pynetdicom import AE
    from pynetdicom.sop_class import Verification

    gateway = Gateway(folder / "gateway", site(per_caller=30, associations=30, timeout="60s"))
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    (child,) = children_of(gateway.running.pid)
    threads = Path(f"/proc/{child}/task")

    def is_at_rest() -> bool:
        return len(list(threads.iterdir())) <= 3

    until(is_at_rest, "an end of the first association")
    modality = AE()
    modality.add_requested_context(Verification)
    callers = [modality.associate("127.0.0.1", PORT, ae_title="GATEWAY") for _ in range(20)]
    assert all(caller.is_established for caller in callers)
    until(is_at_rest, "no thread for them")
    assert [caller.send_c_echo().get("Status") for caller in callers] == [0] * 20
    until(is_at_rest, "no thread for them again")
    for caller in callers:
        caller.release()
    assert gateway.stop()[0] == 0
    gateway.configure(site(timeout="1s"))
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    idle = modality.associate("127.0.0.1", PORT, ae_title="GATEWAY")
    until(lambda: idle.is_aborted, "an end of one who says nothing", within_s=30)
    assert echo() == ""
    assert gateway.stop()[0] == 0


def persistent_association(folder: Path) -> None:
    """The association to an archive sleeps between objects and leaks no sockets when it ends."""
    from drivers.dicom.child.sending import Sending

    def entries(kind: str) -> list[Path]:
        return list(Path("/proc/self", kind).iterdir())

    def wake_ups() -> int:
        texts = [(thread / "status").read_text() for thread in entries("task")]
        return sum(int(text.partition("\nvoluntary_ctxt_switches:")[2].split()[0]) for text in texts)

    archive, message = Archive(folder / "archive"), {"path": str(images()[0]), "transaction": ""}
    settings = {"calling": "GATEWAY", "called": "ARCHIVE", "host": "127.0.0.1", "port": ARCHIVE, "tls": None}
    sending = Sending(
        settings | {"timeout_s": 600, "idle_s": 600, "commit": False, "deidentify": False}, print
    )
    files = len(entries("fd"))
    assert "no association" in sending.send(message)["error"]
    archive.start()
    until(lambda: sending.send(message).get("status") == 0, "an object at the archive")
    before, started = wake_ups(), time.monotonic()
    time.sleep(1)
    assert (wake_ups() - before) / (time.monotonic() - started) < 100, (
        "the library's wake 1,800 times a second"
    )
    assert sending.send(message).get("status") == 0
    archive.stop()
    until(lambda: len(entries("fd")) == files, "the end of its sockets")


def conformance_statement(folder: Path) -> None:
    """Every SOP class listed for the SCP role is accepted, and no other service is."""
    from pynetdicom import AE
    from pynetdicom.presentation import build_context

    rows = [
        line.strip("| ").split(" | ") for line in STATEMENT.read_text().splitlines() if "| `1.2.840." in line
    ]
    services = {row[1].strip("`"): row[3] == "yes" for row in rows if len(row) == 4}
    stored = [row[1].strip("`") for row in rows if len(row) == 2 and ".5.1.4.1.1." in row[1]]
    syntaxes = [row[1].strip("`") for row in rows if len(row) == 2 and "10008.1.2" in row[1]]
    assert (len(services), len(stored) > 150, len(syntaxes) > 30) == (10, True, True)
    gateway = Gateway(folder / "gateway", site(query={"CT1": []}, worklist={"CT1": []}))
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")

    def accepted(*classes: str, syntax: str | None = None) -> set[str]:
        contexts = [build_context(uid, syntax) for uid in classes]
        association = AE(ae_title="CT1").associate("127.0.0.1", PORT, contexts=contexts, ae_title="GATEWAY")
        classes_accepted = {str(context.abstract_syntax) for context in association.accepted_contexts}
        association.release()
        return classes_accepted

    printing, private = "1.2.840.10008.5.1.1.9", "1.2.3.4.5"
    assert accepted(*services, printing, private) == {
        uid for uid, is_served in services.items() if is_served
    } | {private}
    assert accepted(*stored[:100]) | accepted(*stored[100:]) == set(stored)
    assert [uid for uid in syntaxes if not accepted(stored[0], syntax=uid)] == []
    assert gateway.stop()[0] == 0


def too_many_callers(folder: Path) -> None:
    """Excess callers get a transient rejection, and idle connections are closed after the timeout."""
    from pynetdicom import AE
    from pynetdicom.sop_class import Verification

    gateway = Gateway(folder / "gateway", site(per_caller=70, associations=2))
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    idle = [socket.create_connection(("127.0.0.1", PORT)) for _ in range(60)]
    for connection in idle:
        connection.settimeout(scaled_timeout(20))
        assert connection.recv(10) == b""
        connection.close()
    modality = AE()
    modality.add_requested_context(Verification)
    callers = [modality.associate("127.0.0.1", PORT, ae_title="GATEWAY") for _ in range(2)]
    assert all(caller.is_established for caller in callers)
    assert "Rejected Transient" in echo()
    for connection in callers:
        connection.release()
    until(lambda: echo() == "", "an answer once there is room")
    assert gateway.stop()[0] == 0


def invalid_pdus(folder: Path) -> None:
    """Invalid input ends only its own association and frees the slot."""
    from pynetdicom import AE
    from pynetdicom.sop_class import Verification

    gateway = Gateway(folder / "gateway", site(per_caller=2, timeout="3s"))
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    head = struct.Struct(">BBI")
    for data in (
        head.pack(9, 0, 4) + bytes(4),  # unknown PDU type
        head.pack(1, 0, 68) + bytes(68),  # association request on an established association
        head.pack(2, 0, 68) + bytes(68),
        head.pack(3, 0, 4) + bytes(4),
        head.pack(6, 0, 4) + bytes(4),  # unsolicited release response
        head.pack(4, 0, 10) + b"\0\0\0\6\1\xff" + bytes(4),  # data that belongs to no message
        head.pack(4, 0, 4_000_000_000),  # oversized PDU
        head.pack(4, 0, 100) + bytes(10),  # incomplete PDU
    ):
        modality = AE()
        modality.add_requested_context(Verification)

        def associate(modality: AE = modality) -> Any:
            attempt = modality.associate("127.0.0.1", PORT, ae_title="GATEWAY")
            return attempt if attempt.is_established else None

        association = until(associate, "room again")
        association.dul.socket.socket.sendall(data)
        until(lambda caller=association: not caller.is_established, "its end")
        association.kill()
    until(lambda: echo() == "", "an answer to C-ECHO")
    assert gateway.stop()[0] == 0
