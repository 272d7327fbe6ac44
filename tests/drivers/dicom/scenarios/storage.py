"""Scenarios for receiving objects and forwarding them to an archive."""

from __future__ import annotations

import json
import os
import signal
import ssl
import subprocess
from pathlib import Path

import pydicom.data
from pydicom.filereader import dcmread, read_file_meta_info

from drivers.fhir.server.queries import read_query
from drivers.fhir.server.store import ResourceStore
from tests.drivers.dicom.peers import (
    ARCHIVE,
    PORT,
    Archive,
    children_of,
    data_set_bytes,
    documents,
    echo,
    enlarge,
    images,
    images_in_each_syntax,
    instance_uid,
    run,
    send,
    send_unchanged,
    site,
    uid_and_syntax,
)
from tests.support.certificates import Authority
from tests.system.process import Gateway
from tests.system.waiting import until


def every_transfer_syntax(folder: Path) -> None:
    """Objects reach the archive unchanged, even after it was down. All connections use TLS."""
    authority = Authority(folder, "clinic")
    certificate, key = map(str, authority.issue("peer"))
    peer_tls = "+tls", key, certificate, "+cf", str(authority.file)
    gateway_tls = {"transport": "tls", "ca": str(authority.file)}
    gateway_tls |= dict(zip(("cert", "key_file"), map(str, authority.issue("gateway")), strict=True))
    config = site(**gateway_tls)
    config["documents"]["destinations"]["pacs"] |= gateway_tls
    archive, gateway = Archive(folder / "archive"), Gateway(folder / "gateway", config)
    gateway.start()
    until(lambda: echo("GATEWAY", *peer_tls) == "", "an answer to C-ECHO")
    files = images_in_each_syntax()
    assert {uid_and_syntax(path)[1] for path in files} == syntaxes_of_pydicom()
    context = ssl.create_default_context(cafile=str(authority.file))
    context.load_cert_chain(certificate, key)
    send_unchanged(files, tls=context)
    assert documents(gateway)["sources"][0]["accepted_total"] == len(files)
    archive.start(*peer_tls)
    until(lambda: documents(gateway)["destinations"][0]["waiting"] == 0, "an empty queue", within_s=60)
    sent = {uid_and_syntax(path): data_set_bytes(path.read_bytes()) for path in files}
    deflated = uid_and_syntax(next(path for path in files if path.name == "image_dfl.dcm"))
    sent[deflated] += b"\0"  # its length is odd, which the standard forbids
    stored = archive.objects_by_syntax()
    assert stored.keys() == sent.keys(), documents(gateway)["destinations"]
    assert [key for key, data in sent.items() if stored[key] != data] == []
    assert gateway.stop()[0] == 0
    archive.stop()


def syntaxes_of_pydicom() -> set[str]:
    """Return the transfer syntaxes declared in pydicom's sample files."""
    syntaxes = set()
    for path in Path(pydicom.data.__file__).with_name("test_files").rglob("*"):
        if path.is_file() and path.read_bytes()[128:132] == b"DICM":
            syntaxes.add(str(read_file_meta_info(path).get("TransferSyntaxUID", "")))
    return syntaxes - {""}


def kills(folder: Path) -> None:
    """Acknowledged objects survive killing any process, and the FHIR study lists all of them."""
    config = site()
    config["documents"]["destinations"]["fhir"] = {"driver": "fhir", "serve": True}
    config["documents"]["routes"] = [{"to": "pacs"}, {"to": "fhir", "map": "study-to-fhir"}]
    archive, gateway = Archive(folder / "archive"), Gateway(folder / "gateway", config)
    archive.start()
    files, sent = write_study_images(folder, 6), set()
    for number in range(0, len(files), 3):
        gateway.start()
        until(lambda: echo() == "", "an answer to C-ECHO")
        for file in files[number : number + 3]:
            until(lambda file=file: send(file).returncode == 0, "an acknowledgement", within_s=30)
            sent.add(instance_uid(file))
        if number:
            for child in children_of(gateway.running.pid):
                os.kill(child, signal.SIGKILL)
            until(lambda: echo() == "", "an answer of the next process", within_s=30)
        gateway.kill()
    gateway.start()
    until(lambda: archive.objects().keys() >= sent, "everything at the archive", within_s=60)
    until(
        lambda: {destination["waiting"] for destination in documents(gateway)["destinations"]} == {0},
        "empty queues",
    )
    assert gateway.stop()[0] == 0
    archive.stop()
    store = ResourceStore(gateway.state / "fhir")
    (study,) = store.search(read_query("ImagingStudy", "", is_lenient=False)).resources
    store.close()
    series = json.loads(study.content)["series"]
    assert {instance["uid"] for entry in series for instance in entry["instance"]} == sent


def write_study_images(folder: Path, count: int) -> list[Path]:
    """Write `count` images of one study that differ only in their SOP instance UIDs."""
    image, files = dcmread(next(path for path in images() if path.name == "CT_small.dcm")), []
    image.StudyInstanceUID = "1.2.3"
    for number in range(count):
        image.SOPInstanceUID = image.file_meta.MediaStorageSOPInstanceUID = f"1.2.3.{number}"
        files.append(folder / f"{number}.dcm")
        image.save_as(files[-1])
    return files


def mismatched_sop_class(folder: Path) -> None:
    """If the request's SOP class differs from the object's, the sender gets an error and
    nothing is stored.
    """
    gateway = Gateway(folder / "gateway", site())
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    file = next(path for path in images() if path.name == "rtdose_rle.dcm")  # dcmtk misreads it
    assert "DataSetDoesNotMatchSOPClass" in send(file).stderr
    assert documents(gateway)["sources"][0]["accepted_total"] == 0
    assert gateway.stop()[0] == 0


def object_aborted_by_archive(folder: Path) -> None:
    """The archive aborts the association for one object every time. Later objects are still delivered."""
    from pynetdicom import AE, evt

    files = {path.name: path for path in images()}
    bad, good = files["CT_small.dcm"], files["MR_small.dcm"]
    arrived = []

    def store(event: evt.Event) -> int:
        if event.request.AffectedSOPInstanceUID == instance_uid(bad):
            event.assoc.abort()
        else:
            arrived.append(event.request.AffectedSOPInstanceUID)
        return 0

    archive = AE(ae_title="ARCHIVE")
    for file in (bad, good):
        archive.add_supported_context(read_file_meta_info(file).MediaStorageSOPClassUID)
    server = archive.start_server(
        ("127.0.0.1", ARCHIVE), block=False, evt_handlers=[(evt.EVT_C_STORE, store)]
    )
    gateway = Gateway(folder / "gateway", site())
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    assert send(bad).returncode == send(good).returncode == 0
    until(lambda: arrived == [instance_uid(good)], "the next object", within_s=60)
    assert documents(gateway)["destinations"][0]["refused"] == 1
    assert gateway.stop()[0] == 0
    server.shutdown()


def interrupted_transfer(folder: Path) -> None:
    """A sender that disconnects during a transfer leaves no file behind, and the next transfer succeeds."""
    archive, gateway = Archive(folder / "archive"), Gateway(folder / "gateway", site())
    archive.start()
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    large = folder / "large.dcm"
    small = next(path for path in images() if path.name == "CT_small.dcm")
    enlarge(small, large, 300_000_000)
    sender = subprocess.Popen(["storescu", "-aec", "GATEWAY", "127.0.0.1", str(PORT), str(large)])
    incoming = gateway.state / "dicom" / str(PORT)
    until(
        lambda: sum(path.stat().st_size for path in incoming.iterdir()) > 10_000_000, "a part of the object"
    )
    sender.kill()
    sender.wait()
    until(lambda: not list(incoming.iterdir()), "an empty folder")
    assert documents(gateway)["sources"][0]["accepted_total"] == 0
    assert send(small).returncode == 0
    until(lambda: instance_uid(small) in archive.objects(), "a small object at the archive")
    before = memory_mb(gateway.running.pid)
    done = send(large)
    assert done.returncode == 0, done.stderr
    until(lambda: instance_uid(large) in archive.objects(), "the object at the archive", within_s=60)
    used = memory_mb(gateway.running.pid) - before
    assert used < 30, f"{used} MB more, of {before}"
    assert gateway.stop()[0] == 0
    archive.stop()


def memory_mb(process: int) -> float:
    """Return the summed peak memory of a process and its children, in MB."""
    peak = 0
    for pid in (process, *children_of(process)):
        peak_line = next(
            line for line in Path(f"/proc/{pid}/status").read_text().splitlines() if "VmHWM" in line
        )
        peak += int(peak_line.split()[1])
    return peak / 1000


def full_queue(folder: Path) -> None:
    """Objects are rejected while the queue is full, and accepted again once the archive drains it."""
    archive = Archive(folder / "archive")
    config = site()
    config["documents"]["destinations"]["pacs"]["max"] = "1MB"
    gateway = Gateway(folder / "gateway", config)
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    file = next(path for path in images() if path.name == "CT_small.dcm")
    large, next_file = folder / "large.dcm", folder / "next.dcm"
    enlarge(file, large, 900_000)
    enlarge(file, next_file, 900_000, instance="1.2.3.5")
    assert send(large).returncode == 0
    assert "OutOfResources" in send(next_file).stderr
    assert documents(gateway)["sources"][0]["accepted_total"] == 1
    archive.start()
    until(lambda: documents(gateway)["destinations"][0]["waiting"] == 0, "an empty queue", within_s=60)
    assert send(next_file).returncode == 0
    until(lambda: archive.objects().keys() == {"1.2.3.4", "1.2.3.5"}, "both at the archive")
    assert gateway.stop()[0] == 0
    archive.stop()


def full_disk(folder: Path) -> None:
    """A full disk is reported to modalities.

    Accepted objects are still forwarded, which needs no free space.
    """
    archive, gateway = Archive(folder / "archive"), Gateway(folder / "gateway", site())
    gateway.state.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", str(gateway.state)], check=True)
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    image, large, sent = (
        next(path for path in images() if path.name == "CT_small.dcm"),
        folder / "large.dcm",
        set(),
    )

    def is_refused(number: int) -> bool:
        enlarge(image, large, 6_000_000, instance=f"1.2.3.{number}")
        result = send(large)
        sent.update([instance_uid(large)] if "status SUCCESS" in result.stderr else [])
        return "OutOfResources" in result.stderr

    assert any(is_refused(number) for number in range(10))
    assert [is_refused(number) for number in range(10, 13)] == [True] * 3
    assert sent
    archive.start()
    until(lambda: documents(gateway)["destinations"][0]["waiting"] == 0, "an empty queue", within_s=60)
    assert archive.objects().keys() == sent
    assert gateway.stop()[0] == 0
    archive.stop()


def wireshark_capture(folder: Path) -> None:
    """Wireshark finds nothing malformed in the gateway's responses and requests."""
    archive, gateway = Archive(folder / "archive"), Gateway(folder / "gateway", site())
    archive.start()
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    capture = folder / "lo.pcap"
    ports = [arg for port in (PORT, ARCHIVE) for arg in ("-d", f"tcp.port=={port},dicom")]

    def read(which: str, *more: str) -> str:
        return run(folder, "tshark", "-r", str(capture), *ports, "-Y", which, *more)

    with (folder / "tshark.txt").open("w+") as log:
        sniffer = subprocess.Popen(["tshark", "-i", "lo", "-w", str(capture)], stderr=log)
        until(lambda: "Capturing" in (folder / "tshark.txt").read_text(), "a capture")
    file = next(path for path in images() if path.name == "CT_small.dcm")
    assert send(file).returncode == 0
    until(lambda: documents(gateway)["destinations"][0]["delivered_total"] == 1, "the object at the archive")
    until(lambda: "C-STORE-RSP" in read(f"dicom && tcp.port=={ARCHIVE}"), "its answer in the capture")
    sniffer.terminate()
    sniffer.wait()
    assert "Malformed" not in read("dicom", "-V", "-O", "dicom")
    dissection = read(f"dicom && tcp.port=={PORT}")
    assert "A-ASSOCIATE accept" in dissection
    assert "C-STORE-RSP" in dissection
    assert gateway.stop()[0] == 0
    archive.stop()
