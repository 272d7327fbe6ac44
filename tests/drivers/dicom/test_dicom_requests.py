"""Tests a running gateway with unusual DICOM objects and requests."""

from __future__ import annotations

import contextlib
import io
import json
import socket
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from pydicom import dcmread
from pydicom.dataset import Dataset
from pydicom.uid import (
    CTImageStorage,
    ExplicitVRLittleEndian,
    ImplicitVRLittleEndian,
    MRImageStorage,
    RLELossless,
)
from pynetdicom import AE, _config, build_role, evt

from drivers.dicom.index import ObjectIndex
from drivers.dicom.tools.search import search_peer
from drivers.dicom.wire.terms import (
    PROCEDURE_STEP,
    STUDY_ROOT_FIND,
    STUDY_ROOT_GET,
    STUDY_ROOT_MOVE,
    VERIFICATION,
)
from gateway.cli.main import cli
from gateway.features.demo.ports import free_port
from tests.drivers.dicom.peers import send_unchanged
from tests.drivers.dicom.sample_image import IMAGE
from tests.drivers.dicom.unusual_objects import IMPLICIT_CODE, WRONG_LENGTH, blob, image_with, sequence
from tests.system.process import Gateway, no_tracebacks
from tests.system.waiting import LOOPBACK, until

pytestmark = pytest.mark.slow
REJECTED = "REJECT_THIS"  # the peer rejects an object with this text


def data_set(**attributes):
    result = Dataset()
    result.update(attributes)
    return result


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex((LOOPBACK, port)) == 0


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """The source `all` forwards everything, `kept` only to a folder, and `picky` has conditions."""
    folder, requests, peer = tmp_path_factory.mktemp("site"), [], AE()

    def record(event):
        requests.append(event.request)
        if event.event != evt.EVT_C_STORE:
            return 0x0107, None
        return 0xC123 if REJECTED.encode() in event.request.DataSet.getvalue() else 0

    for sop_class in (CTImageStorage, PROCEDURE_STEP, VERIFICATION):
        peer.add_supported_context(sop_class)
    handlers = [(event, record) for event in (evt.EVT_C_STORE, evt.EVT_N_CREATE, evt.EVT_N_SET)]
    host = (
        f"{LOOPBACK}:{peer.start_server((LOOPBACK, 0), block=False, evt_handlers=handlers).server_address[1]}"
    )
    ports, reader = {name: free_port() for name in ("all", "picky", "kept")}, {"READER": [LOOPBACK]}
    sources = {name: {"driver": "dicom", "listen": f"{LOOPBACK}:{port}"} for name, port in ports.items()}
    sources["all"] |= {
        "query": reader,
        "worklist": reader,
        "move_to": {"PEER": host, "OFF": f"{LOOPBACK}:{free_port()}"},
    }
    destinations = {"ris": {"driver": "dicom", "host": host, "title": "PEER", "procedure_steps": True}}
    for name in ("archive", "stroke", "research"):
        (folder / name).mkdir()
        destinations[name] = {"driver": "folder", "path": str(folder / name)}
    routes = [
        {"from": "all", "to": ["archive", "ris"]},
        {"from": "kept", "to": "archive"},
        {"from": "picky", "to": "stroke", "where": {"BodyPartExamined": "HEAD", "SliceThickness": "5*"}},
        {"from": "picky", "to": "research", "where": {"PatientID": "!VIP*"}},
    ]
    documents = {"sources": sources, "destinations": destinations, "routes": routes, "readers": ["anna"]}
    config = {"version": 1, "gateway": {"name": "gw"}, "http": {"listen": f"{LOOPBACK}:0"}}
    gateway = Gateway(folder / "gateway", {**config, "documents": documents})
    try:
        gateway.start()
        until(lambda: all(map(is_listening, ports.values())), "the listeners")
        yield SimpleNamespace(folder=folder, ports=ports, requests=requests, gateway=gateway)
    finally:
        gateway.kill()
        peer.shutdown()
    no_tracebacks([gateway])


@contextlib.contextmanager
def calling(site, sop_class, source="all"):
    caller = AE("READER")
    caller.add_requested_context(sop_class, ExplicitVRLittleEndian)
    association = caller.associate(LOOPBACK, site.ports[source])
    try:
        yield association
    finally:
        association.release()


def store(site, source, private, uid):
    (path := site.folder / "image").write_bytes(
        image_with(private, SOPInstanceUID=f"{uid}.1", StudyInstanceUID=uid)
    )
    with pytest.MonkeyPatch.context() as patch, calling(site, CTImageStorage, source) as association:
        patch.setattr(_config, "STORE_SEND_CHUNKED_DATASET", True)  # sends the file's own bytes
        return association.send_c_store(path).Status


def find(site, **keys):
    """Return the status of each match."""
    with calling(site, STUDY_ROOT_FIND) as association:
        responses = association.send_c_find(data_set(QueryRetrieveLevel="STUDY", **keys), STUDY_ROOT_FIND)
        return [status.Status for status, _ in responses][:-1]


def queue(site, name):
    queues = site.gateway.status()["services"]["documents"]["destinations"]
    return next(queue for queue in queues if queue["name"] == name)


def test_routes_read_the_real_attributes_or_reject_the_object(site):
    private = [sequence(b"UN", IMPLICIT_CODE), blob(5 << 20), WRONG_LENGTH]
    assert [store(site, "picky", data, f"1.1.{n}") for n, data in enumerate(private)] == [0, 0, 0xA900]
    until(lambda: queue(site, "stroke")["delivered_total"] == 2, "both images")
    until(lambda: "cannot read (00" in site.gateway.log, "the reason")
    research = queue(site, "research")
    assert (research["waiting"], research["delivered_total"]) == (0, 0)


def test_a_damaged_object_is_forwarded_without_conditions_but_not_indexed(site):
    assert store(site, "all", WRONG_LENGTH, "1.2") == 0
    until(
        lambda: any(WRONG_LENGTH in path.read_bytes() for path in site.folder.glob("archive/[!.]*")),
        "the image",
    )
    until(lambda: "cannot add a DICOM object to the query index" in site.gateway.log, "the warning")
    assert find(site, SOPInstanceUID="1.2.1") == []


def test_queries_find_the_object_and_flag_ignored_conditions(site):
    assert store(site, "all", blob(2 << 20), "1.3") == 0
    until(lambda: find(site, StudyInstanceUID="1.3", PatientID="VIP7"), "the index")
    for keys, status in [
        ({"Manufacturer": "Other"}, 0xFF01),
        ({"ProcedureCodeSequence": [data_set(CodeValue="X")]}, 0xFF01),
        ({"Manufacturer": "*", "ProcedureCodeSequence": [data_set(CodeValue="")]}, 0xFF01),
        ({"Rows": None}, 0xFF01),
        ({"RetrieveAETitle": "", "InstanceAvailability": ""}, 0xFF00),
        ({"NumberOfStudyRelatedSeries": None, "SpecificCharacterSet": "ISO_IR 100"}, 0xFF00),
    ]:
        assert find(site, StudyInstanceUID="1.3", **keys) == [status]


def test_queries_return_an_operators_correction(site):
    def documents(*words):
        done = CliRunner().invoke(cli, ["documents", *words, "--state", str(site.gateway.state)])
        assert done.exit_code == 0, (done.output, done.exception)
        return done.stdout

    assert store(site, "all", b"", "1.9") == 0
    until(lambda: find(site, StudyInstanceUID="1.9", PatientID="VIP7"), "the index")
    until(lambda: not queue(site, "archive")["waiting"], "the delivery")
    original = json.loads(documents("list", "--where", "StudyInstanceUID=1.9", "--json"))["id"]
    documents("correct", "archive", original, "--set", "PatientID=4711", "--send", "--by", "anna")
    until(lambda: find(site, StudyInstanceUID="1.9", PatientID="4711"), "the correction")
    assert find(site, StudyInstanceUID="1.9", PatientID="VIP7") == []


def retrieve(site, to="PEER", *, level="STUDY", **keys):
    """Request a C-MOVE, and return its last status and identifier."""
    with calling(site, STUDY_ROOT_MOVE) as association:
        query = data_set(QueryRetrieveLevel=level, **keys)
        return list(association.send_c_move(query, to, STUDY_ROOT_MOVE, msg_id=7))[-1]


def store_files(site, *files):
    """Store objects unchanged at the source that forwards only to a folder."""
    paths = [site.folder / f"file{number}" for number in range(len(files))]
    for path, data in zip(paths, files, strict=True):
        path.write_bytes(data)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_config, "STORE_SEND_CHUNKED_DATASET", True)  # `send_unchanged` would leave it set
        send_unchanged(paths, port=site.ports["kept"])


def study(uid, *variations):
    return [
        image_with(StudyInstanceUID=uid, SOPInstanceUID=f"{uid}.{number}", **attributes)
        for number, attributes in enumerate(variations, 1)
    ]


def outcome(site, reason):
    """Return the audit record of the last retrieval with this reason, which the log must also have."""

    def records():
        audited = (record for record in site.gateway.audit("traffic") if record["did"] == "retrieve")
        return [record for record in audited if record.get("reason", "").startswith(reason)]

    until(lambda: records() and reason in site.gateway.log, reason)
    return records()[-1]


def test_a_study_that_has_just_arrived_is_moved_whole_in_the_name_of_its_caller(site):
    store_files(site, *study("1.4", {"AccessionNumber": "A17"}, {"AccessionNumber": "", "PatientID": ""}))
    status, _ = retrieve(site, StudyInstanceUID="1.4", PatientID="VIP7", AccessionNumber="A17")
    assert (status.Status, status.NumberOfCompletedSuboperations) == (0, 2)
    request = site.requests[-1]
    assert (request.MoveOriginatorApplicationEntityTitle, request.MoveOriginatorMessageID) == ("READER", 7)
    success = {"did": "retrieve", "by": f"READER at {LOOPBACK}", "destination": "PEER", "documents": 2}
    until(lambda: any(success.items() <= item.items() for item in site.gateway.audit("traffic")), "the audit")


def test_a_study_with_two_patient_ids_is_moved_only_for_one_of_them_and_not_with_success(site):
    store_files(site, *study("1.10", {"PatientID": "1"}, {"PatientID": "2"}))
    failure, _ = retrieve(site, StudyInstanceUID="1.10")
    assert (failure.Status, "different patient IDs" in failure.ErrorComment) == (0xC000, True)
    status, failed = retrieve(site, StudyInstanceUID="1.10", PatientID="2")
    assert (status.Status, status.NumberOfCompletedSuboperations) == (0xB000, 1)
    assert (site.requests[-1].AffectedSOPInstanceUID, failed.FailedSOPInstanceUIDList) == ("1.10.2", "1.10.1")


@pytest.mark.parametrize(
    ("to", "keys", "status", "reason"),
    [
        ("OFF", {}, 0xA702, "0 of 1 objects sent: no association with OFF: 127.0.0.1:"),
        ("OTHER", {}, 0xA801, "0 of 0 objects sent: the destination is not listed in `move_to`"),
        (
            "OFF",
            {"StudyInstanceUID": "*"},
            0xA900,
            "0 of 0 objects sent: the request has no StudyInstanceUID",
        ),
        ("OFF", {"PatientID": "8"}, 0xC000, "0 of 0 objects sent: the stored objects have another patient"),
        ("OFF", {"PatientID": "VIP*"}, 0xA900, "0 of 0 objects sent: a retrieval cannot have wildcards"),
    ],
)
@pytest.mark.filterwarnings("ignore:Invalid value for VR UI")
def test_a_failed_move_names_its_cause(site, to, keys, status, reason):
    store_files(site, *study("1.11", {}))
    assert retrieve(site, to, **{"StudyInstanceUID": "1.11", **keys})[0].Status == status
    record = outcome(site, f"status {status:04X}, {reason}")
    assert (record["destination"], record["outcome"]) == (to, "failed")


def test_a_partly_deleted_study_is_not_moved_with_success_until_it_is_resent(site):
    def move():
        status, _ = retrieve(site, StudyInstanceUID="1.15")
        return status.Status, status.NumberOfCompletedSuboperations, status.NumberOfFailedSuboperations

    store_files(site, *(files := study("1.15", {}, {})))
    assert move() == (0, 2, 0)
    with contextlib.closing(ObjectIndex(site.gateway.state / f"dicom/{site.ports['all']}.index")) as index:
        first, second = index.queries.select("STUDY", {"StudyInstanceUID": "1.15"}).objects
        index.remove(first.document)
        assert move() == (0xB000, 1, 1)
        outcome(site, "status B000, 1 of 2 objects sent: some accepted objects have been deleted")
        index.remove(second.document)
        assert move() == (0xA702, 0, 2)
    store_files(site, *(data.replace(b"VIP7", b"VIP8") for data in files))
    assert move() == (0, 2, 0)


def test_an_object_that_the_receiver_rejects_does_not_stop_the_others(site):
    store_files(site, *study("1.12", {"PatientSex": REJECTED}, {}, {"SOPClassUID": MRImageStorage}))
    status, failed = retrieve(site, StudyInstanceUID="1.12")
    assert (status.Status, status.NumberOfCompletedSuboperations) == (0xB000, 1)
    assert (status.NumberOfFailedSuboperations, failed.FailedSOPInstanceUIDList) == (2, ["1.12.1", "1.12.3"])
    reason = outcome(site, "status B000, 1 of 3 objects sent: document ")["reason"]
    assert reason.endswith("the receiver responded with C123")
    assert retrieve(site, level="IMAGE", SOPInstanceUID="1.12.3")[0].Status == 0xA702
    assert (
        "does not accept MR Image Storage" in outcome(site, "status A702, 0 of 1 objects sent: doc")["reason"]
    )


def test_retrieved_objects_are_converted_and_decompressed(site):
    files, received = [], []
    for number, name in enumerate(("MR_small_bigendian", "MR_small_RLE", "MR_small_jpeg_ls_lossless")):
        original = (IMAGE.parent / f"{name}.dcm").read_bytes()
        instance = dcmread(io.BytesIO(original)).SOPInstanceUID
        files.append(original.replace(instance.encode(), f"{instance[:-1]}{number}".encode()))
    store_files(site, *files)
    expected, caller = dcmread(IMAGE.parent / "MR_small.dcm"), AE("READER")
    caller.add_requested_context(STUDY_ROOT_GET)
    caller.add_requested_context(MRImageStorage, ImplicitVRLittleEndian)
    association = caller.associate(
        LOOPBACK,
        site.ports["all"],
        ext_neg=[build_role(MRImageStorage, scp_role=True)],
        evt_handlers=[(evt.EVT_C_STORE, lambda event: received.append(event.dataset.PixelData) or 0)],
    )
    query = data_set(QueryRetrieveLevel="STUDY", StudyInstanceUID=expected.StudyInstanceUID)
    status, _ = list(association.send_c_get(query, STUDY_ROOT_GET))[-1]
    association.release()
    assert (status.Status, received) == (0, [expected.PixelData] * 3)


def test_a_move_decompresses_for_a_receiver_that_needs_it(site):
    image = dcmread(io.BytesIO(study("1.13", {})[0]))
    pixels = image.PixelData
    image.compress(RLELossless, generate_instance_uid=False)
    image.save_as(out := io.BytesIO())
    store_files(site, out.getvalue())
    assert retrieve(site, StudyInstanceUID="1.13")[0].Status == 0
    assert pixels in site.requests[-1].DataSet.getvalue()


def test_the_probe_lists_the_modalities_of_a_study(site, capsys):
    store_files(site, *study("1.14", {}, {"Modality": "MR"}))
    with calling(site, STUDY_ROOT_FIND) as association:
        peer = SimpleNamespace(associate=lambda _contexts: association, place="gateway")
        audit = SimpleNamespace(write=lambda *_, **__: None)
        assert search_peer(peer, ["StudyInstanceUID=1.14"], audit, level="study") == 0
    assert "  CT, MR  1.14" in capsys.readouterr().out


def test_steps_keep_their_request_and_are_delivered_despite_a_warning(site):
    scheduled = [data_set(StudyInstanceUID="1.5")]
    step = data_set(PerformedProcedureStepStatus="IN PROGRESS", ScheduledStepAttributesSequence=scheduled)
    with calling(site, PROCEDURE_STEP) as association:
        assert association.send_n_create(step, PROCEDURE_STEP, "1.5.1")[0].Status == 0
        for status in ("IN PROGRESS", "COMPLETED"):
            step.PerformedProcedureStepStatus = status
            assert association.send_n_set(step, PROCEDURE_STEP, "1.5.1")[0].Status == 0
    until(lambda: (ris := queue(site, "ris"))["delivered_total"] + ris["refused"] == 3, "the steps")
    assert queue(site, "ris")["refused"] == 0
    assert [request.msg_type for request in site.requests[-3:]] == ["N-CREATE", "N-SET", "N-SET"]
