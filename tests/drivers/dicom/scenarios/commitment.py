"""Storage commitment scenarios, with the gateway as SCU and as SCP."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from typing import Any

from pydicom.dataset import Dataset
from pydicom.filereader import dcmread, read_file_meta_info

from tests.drivers.dicom.peers import (
    ARCHIVE,
    PORT,
    documents,
    echo,
    images,
    instance_uid,
    send,
    site,
)
from tests.kit.simulate.simulator import gateway as command
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import until


def request_for(files: Iterable[Path], transaction: str) -> Dataset:
    """Build the commitment request that a modality sends before it deletes `files`."""
    request = Dataset()
    request.TransactionUID, items = transaction, []
    for path in files:
        item, meta = Dataset(), read_file_meta_info(path)
        item.ReferencedSOPClassUID = meta.MediaStorageSOPClassUID
        item.ReferencedSOPInstanceUID = meta.MediaStorageSOPInstanceUID
        items.append(item)
    request.ReferencedSOPSequence = items
    return request


def parse_report(event: Any) -> tuple[int, list[str], list[str]]:
    """Return (event type, committed UIDs, failed UIDs) from a commitment report."""
    information = event.event_information
    lists = (information.get("ReferencedSOPSequence") or [], information.get("FailedSOPSequence") or [])
    committed, failed = ([str(item.ReferencedSOPInstanceUID) for item in items] for items in lists)
    return event.event_type, committed, failed


def release(association: Any) -> None:
    """Release an association on which a report may have arrived.

    pynetdicom waits for a flag that its paused reactor sets once. The thread that handles a report resets
    this flag when it ends, and `release` would then wait forever.
    """
    for thread in threading.enumerate():  # a response to the report must not follow the release request
        if getattr(thread, "_target", None) == association._serve_request:
            thread.join()
    with ThreadPoolExecutor(1) as pool:
        released = pool.submit(association.release)
        while wait([released], timeout=1).not_done:
            association._is_paused = True
        released.result()


def without_an_archive_nothing_is_committed(file: Path) -> None:
    """Without an archive that commits, commitment fails, so the modality must not delete the object."""
    from pynetdicom import AE, evt
    from pynetdicom.sop_class import StorageCommitmentPushModel as Commitment

    reports: list[tuple[int, list[str], list[str]]] = []

    def on_report(event: evt.Event) -> tuple[int, None]:
        reports.append(parse_report(event))
        return 0, None

    modality = AE(ae_title="CT1")
    modality.add_requested_context(Commitment)
    handlers = [(evt.EVT_N_EVENT_REPORT, on_report)]
    association = modality.associate("127.0.0.1", PORT, ae_title="GATEWAY", evt_handlers=handlers)
    request = request_for([file], "1.2.9")
    assert association.send_n_action(request, 1, Commitment, "1.2.840.10008.1.20.1.1")[0].Status == 0
    until(lambda: reports, "a report")
    assert reports == [(2, [], [instance_uid(file)])]
    release(association)


def commitment_to_a_modality(folder: Path) -> None:
    """The modality gets a report at its listening address once the archive commits. Unknown objects fail."""
    from pynetdicom import AE, evt
    from pynetdicom.sop_class import StorageCommitmentPushModel as Commitment

    file, other = (
        next(path for path in images() if path.name == name) for name in ("CT_small.dcm", "MR_small.dcm")
    )
    reports: list[tuple[int, list[str], list[str]]] = []

    def commit(event: evt.Event) -> tuple[int, None]:
        request, result = event.action_information, Dataset()
        result.TransactionUID, result.ReferencedSOPSequence = (
            request.TransactionUID,
            request.ReferencedSOPSequence,
        )
        arguments = (result, 1, Commitment, "1.2.840.10008.1.20.1.1")
        threading.Timer(0.2, event.assoc.send_n_event_report, arguments).start()
        return 0, None

    def on_report(event: evt.Event) -> tuple[int, None]:
        reports.append(parse_report(event))
        return 0, None

    archive, modality = AE(ae_title="ARCHIVE"), AE(ae_title="CT1")
    archive.add_supported_context(read_file_meta_info(file).MediaStorageSOPClassUID)
    archive.add_supported_context(Commitment)
    modality.add_supported_context(Commitment, scu_role=True, scp_role=True)
    archive_handlers = [(evt.EVT_C_STORE, lambda _event: 0), (evt.EVT_N_ACTION, commit)]
    servers = [
        archive.start_server(("127.0.0.1", ARCHIVE), block=False, evt_handlers=archive_handlers),
        modality.start_server(
            ("127.0.0.1", 11114), block=False, evt_handlers=[(evt.EVT_N_EVENT_REPORT, on_report)]
        ),
    ]
    modality.require_calling_aet = ["GATEWAY"]  # the title that it calls
    config = site(report_to={"CT1": "127.0.0.1:11114"}, commit_within="4s")
    del config["documents"]["sources"]["ct"]["title"]
    config["documents"]["destinations"]["pacs"]["commit"] = True
    gateway = Gateway(folder / "gateway", config)
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    assert send(file).returncode == 0

    def request_commitment(*files: Path, stays: bool = False) -> None:
        request = request_for(files, f"1.2.{len(files)}")
        modality.requested_contexts = []
        modality.add_requested_context(Commitment)
        association = modality.associate(
            "127.0.0.1", PORT, ae_title="GATEWAY", evt_handlers=[(evt.EVT_N_EVENT_REPORT, on_report)]
        )
        status, _ = association.send_n_action(request, 1, Commitment, "1.2.840.10008.1.20.1.1")
        assert status.Status == 0
        if stays:
            servers[1].shutdown()  # forces the report onto this association
            until(lambda: len(reports) == 3, "a report on the same association", within_s=30)
        release(association)

    request_commitment(file)
    until(lambda: reports == [(1, [instance_uid(file)], [])], "a commitment", within_s=30)
    request_commitment(file, other)
    until(
        lambda: reports[1:] == [(2, [instance_uid(file)], [instance_uid(other)])],
        "what nobody has",
        within_s=30,
    )
    request_commitment(file, other, stays=True)
    assert reports[2] == reports[1]
    assert gateway.stop()[0] == 0
    servers[0].shutdown()


def commitment_to_a_corrected_object(folder: Path) -> None:
    """A version that an edit or the archive rejects is not covered by the commitment to an earlier one."""
    from pynetdicom import AE, evt
    from pynetdicom.sop_class import StorageCommitmentPushModel as Commitment

    file = next(path for path in images() if path.name == "CT_small.dcm")
    image, reports = dcmread(file), []

    def commit(event: evt.Event) -> tuple[int, None]:
        arguments = (event.action_information, 1, Commitment, "1.2.840.10008.1.20.1.1")
        threading.Timer(0.2, event.assoc.send_n_event_report, arguments).start()
        return 0, None

    def is_committed(patient: str) -> bool:
        image.PatientID = patient
        reports.clear()
        handlers = [(evt.EVT_N_EVENT_REPORT, lambda event: (reports.append(event.event_type) or 0, None))]
        association = modality.associate("127.0.0.1", PORT, ae_title="GATEWAY", evt_handlers=handlers)
        assert association.send_c_store(image).Status == 0
        until(lambda: queue_status(gateway)["waiting"] == 0, "the end of the delivery", within_s=30)
        association.send_n_action(request_for([file], "1.2.9"), 1, Commitment, "1.2.840.10008.1.20.1.1")
        until(lambda: reports, "a report", within_s=30)
        release(association)
        return reports == [1]

    archive, modality = AE(ae_title="ARCHIVE"), AE(ae_title="CT1")
    for sop_class in (image.SOPClassUID, Commitment):
        archive.add_supported_context(sop_class)
        modality.add_requested_context(sop_class, image.file_meta.TransferSyntaxUID)
    handlers = [
        (evt.EVT_C_STORE, lambda event: 0xC000 if event.dataset.PatientID == "rejected" else 0),
        (evt.EVT_N_ACTION, commit),
    ]
    server = archive.start_server(("127.0.0.1", ARCHIVE), block=False, evt_handlers=handlers)
    config = site(commit_within="1s")
    config["documents"]["destinations"]["pacs"]["commit"] = True
    config["documents"]["routes"] = [{"to": "pacs", "edit": [{"copy": {"StudyID": "PatientID"}}]}]
    gateway = Gateway(folder / "gateway", config)
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    assert is_committed("first")
    assert not is_committed("too long for a study ID")
    assert not is_committed("rejected")
    gateway.kill()
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    assert not is_committed("rejected")
    assert is_committed("corrected")
    assert gateway.stop()[0] == 0
    server.shutdown()


def commitment_on_the_same_association(folder: Path) -> None:
    """An object stays queued until the archive has stored and committed it, even after initial failures."""
    from pynetdicom import AE, evt
    from pynetdicom.sop_class import StorageCommitmentPushModel

    file, requests = next(path for path in images() if path.name == "CT_small.dcm"), []

    def commit(event: evt.Event) -> tuple[int, None]:
        requests.append(event.action_information)
        threading.Timer(0.2, report, (event.assoc, event.action_information, len(requests) == 1)).start()
        return 0, None

    def report(association, request, is_failed) -> None:
        if not is_failed:
            seen.wait(scaled_timeout(60))
        result = Dataset()
        result.TransactionUID = request.TransactionUID
        items = request.ReferencedSOPSequence
        if is_failed:
            items[0].FailureReason = 0x0213
            result.FailedSOPSequence = items
        else:
            result.ReferencedSOPSequence = items
        association.send_n_event_report(
            result, 2 if is_failed else 1, StorageCommitmentPushModel, "1.2.840.10008.1.20.1.1"
        )

    seen = threading.Event()
    stored = []

    def store(_event: evt.Event) -> int:
        stored.append(0xB000 if stored else 0xA700)  # out of resources, then stored with a warning
        return stored[-1]

    archive = AE(ae_title="ARCHIVE")
    archive.add_supported_context(read_file_meta_info(file).MediaStorageSOPClassUID)
    archive.add_supported_context(StorageCommitmentPushModel)
    handlers = [(evt.EVT_C_STORE, store), (evt.EVT_N_ACTION, commit)]
    server = archive.start_server(("127.0.0.1", ARCHIVE), block=False, evt_handlers=handlers)
    config = site()
    config["documents"]["destinations"]["pacs"]["commit"] = True
    gateway = Gateway(folder / "gateway", config)
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    assert send(file).returncode == 0
    until(lambda: requests, "the first request")
    until(lambda: "out of resources" in documents(gateway)["destinations"][0]["reason"], "the reason")
    assert documents(gateway)["destinations"][0]["waiting"] == 1
    seen.set()
    until(lambda: documents(gateway)["destinations"][0]["delivered_total"] == 1, "a commitment", within_s=30)
    assert [request.ReferencedSOPSequence[0].ReferencedSOPInstanceUID for request in requests] == [
        instance_uid(file)
    ] * 2
    assert stored == [0xA700, 0xB000, 0xB000]
    assert gateway.stop()[0] == 0
    server.shutdown()


def late_commitment(folder: Path) -> None:
    """The archive commits late and out of order, and later objects do not wait for it."""
    from pynetdicom import AE, build_role, evt
    from pynetdicom.sop_class import StorageCommitmentPushModel as Commitment

    files = [
        next(path for path in images() if path.name == name) for name in ("CT_small.dcm", "MR_small.dcm")
    ]
    stored: list[str] = []
    requests: list[Dataset] = []

    def store(event: evt.Event) -> int:
        stored.append(event.request.AffectedSOPInstanceUID)
        return 0

    def on_request(event: evt.Event) -> tuple[int, None]:
        requests.append(event.action_information)
        return 0, None

    def commit(request: Dataset) -> None:
        """Send the commitment report on a new association to the gateway's listening port."""
        archive.requested_contexts = []
        archive.add_requested_context(Commitment)
        association = archive.associate(
            "127.0.0.1", PORT, ae_title="GATEWAY", ext_neg=[build_role(Commitment, scp_role=True)]
        )
        status, _ = association.send_n_event_report(request, 1, Commitment, "1.2.840.10008.1.20.1.1")
        assert status.Status == 0
        release(association)

    archive = AE(ae_title="ARCHIVE")
    for file in files:
        archive.add_supported_context(read_file_meta_info(file).MediaStorageSOPClassUID)
    archive.add_supported_context(Commitment)
    server = archive.start_server(
        ("127.0.0.1", ARCHIVE),
        block=False,
        evt_handlers=[(evt.EVT_C_STORE, store), (evt.EVT_N_ACTION, on_request)],
    )
    config, answers_within_s = site(), scaled_timeout(1)
    config["documents"]["destinations"]["pacs"] |= {"commit": True, "timeout": f"{answers_within_s:.0f}s"}
    gateway = Gateway(folder / "gateway", config)
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    instances = [instance_uid(file) for file in files]
    for file in files:
        assert send(file).returncode == 0
    until(lambda: len(requests) == 2, "both objects at the archive")
    until(lambda: "2 sent, awaiting confirmation" in queue_status(gateway)["reason"], "what they wait for")
    time.sleep(answers_within_s + 0.5)  # longer than the archive's response timeout
    assert (queue_status(gateway)["state"], queue_status(gateway)["waiting"], stored) == ("ok", 2, instances)
    commit(requests[1])
    until(lambda: queue_status(gateway)["delivered_total"] == 1, "the second object committed")
    # The counter rises before the delivery is on disk, whereas a list waits for that.
    assert command("documents", "list", "--state", str(gateway.state)).returncode == 0
    gateway.kill()  # uncommitted objects are sent again
    gateway.start()
    until(lambda: len(requests) == 3, "the first object again")
    assert stored == [*instances, instances[0]]
    commit(requests[2])
    until(lambda: queue_status(gateway)["waiting"] == 0, "the first object committed")
    assert gateway.stop()[0] == 0
    server.shutdown()


def queue_status(gateway: Gateway) -> dict[str, Any]:
    """Return the status of the archive's queue."""
    return documents(gateway)["destinations"][0]
