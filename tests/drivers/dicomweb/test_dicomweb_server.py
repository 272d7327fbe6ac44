"""A real gateway stores, searches and serves objects. Each test uses studies of its own."""

from __future__ import annotations

import base64
import http.client
import io
import re
import socket
from contextlib import closing
from pathlib import Path
from xml.etree import ElementTree

import pytest
from pydicom import dcmread

from drivers.dicom.committed import CommittedObjects
from tests.drivers.dicom.sample_image import IMAGE
from tests.drivers.dicomweb.web_rig import MULTIPART, SCANNER, VIEWER, WebSite, image, multipart, values
from tests.features.documents.audit_rig import lines as audit_lines
from tests.support.declared_limits import reaches
from tests.support.peers import require
from tests.support.planted_patients import NUMBER
from tests.support.timeouts import scaled_timeout
from tests.system.documents.document_rig import PLANTED
from tests.system.waiting import LOOPBACK, until

pytestmark = pytest.mark.slow

STUDY, INSTANCE, FAILED, STORED, REASON = "0020000D", "00080018", "00081198", "00081199", "00081197"
AS_STORED = 'multipart/related; type="application/dicom"; transfer-syntax=*'


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("dicomweb")
    with WebSite(folder, max_object="3MB", origins=["https://viewer.example"]).running() as running:
        yield running
        files = running.gateway.state / "dicomweb/temporary"  # each is removed after its response
        until(lambda: not list(files.glob("*/*")), "the removal of the temporary files")
    assert not any(PLANTED.search(file.read_bytes()) for file in (running.gateway.state / "audit").iterdir())


def sample(name: str) -> tuple[bytes, str]:
    """Return a file that pydicom ships, and its path below the service."""
    data_set = dcmread(path := IMAGE.with_name(name))
    uids = data_set.StudyInstanceUID, data_set.SeriesInstanceUID, data_set.SOPInstanceUID
    return path.read_bytes(), "/studies/{}/series/{}/instances/{}".format(*uids)


@pytest.mark.interop
def test_dicomweb_client_stores_searches_and_retrieves(site) -> None:
    require("dicomweb-client")
    from dicomweb_client import DICOMwebClient

    scanner, viewer = (
        DICOMwebClient(site.url, headers={"Authorization": f"Bearer {token}"}, chunk_size=10_000)
        for token in (SCANNER, VIEWER)
    )
    sent = [dcmread(io.BytesIO(image(1, series, number))) for series, number in ((1, 1), (1, 2), (2, 1))]
    response = scanner.store_instances(sent, study_instance_uid="1.2.1")
    assert [item.ReferencedSOPInstanceUID for item in response.ReferencedSOPSequence] == [
        "1.2.1.1.1", "1.2.1.1.2", "1.2.1.2.1",
    ]  # fmt: skip
    (study,) = viewer.search_for_studies(search_filters={"StudyInstanceUID": "1.2.1", "PatientID": NUMBER})
    assert [study[tag]["Value"] for tag in ("00201206", "00201208", "00080061")] == [[2], [3], ["CT"]]
    assert values(viewer.search_for_series("1.2.1"), "00201209") == [2, 1]
    assert len(viewer.search_for_instances("1.2.1", limit=2, get_remaining=True)) == 3
    assert viewer.retrieve_study("1.2.1") == sent
    assert viewer.retrieve_instance("1.2.1", "1.2.1.2", "1.2.1.2.1") == sent[2]


@pytest.mark.interop
def test_dicomweb_client_retrieves_frames_metadata_and_bulk_data(site) -> None:
    require("dicomweb-client")
    from dicomweb_client import DICOMwebClient

    viewer = DICOMwebClient(site.url, headers={"Authorization": f"Bearer {VIEWER}"})
    pixels = dcmread(IMAGE).PixelData
    site.store(image(10), image(10, 1, 2))
    assert viewer.retrieve_instance_frames("1.2.10", "1.2.10.1", "1.2.10.1.1", [1]) == [pixels]
    metadata = viewer.retrieve_series_metadata("1.2.10", "1.2.10.1")
    assert values(metadata, INSTANCE) == ["1.2.10.1.1", "1.2.10.1.2"]
    url = metadata[0]["7FE00010"]["BulkDataURI"]
    assert url.startswith(site.url)
    assert viewer.retrieve_bulkdata(url) == [pixels]
    assert viewer.retrieve_bulkdata(url, byte_range=(10, 19)) == [pixels[10:20]]


def test_objects_are_forwarded_unchanged_and_duplicates_only_once(site) -> None:
    small, large = image(2), image(2, 1, 2, PixelData=b"\r\n--cu\0\1" * 300_000)
    assert site.store(small, large, small).status == 200
    last = image(2, 1, 3)
    assert (
        site.request("POST", "/studies", last, token=SCANNER, Content_Type="application/dicom").status == 200
    )
    until(lambda: last in site.delivered(), "the last object")
    assert [site.delivered().count(data) for data in (small, large)] == [1, 1]
    assert [data for _, data in site.get("/studies/1.2.2", Accept=AS_STORED).parts()] == [small, large, last]


@reaches("drivers.dicomweb.config.DicomWebSource.object_bytes_max")
def test_each_failed_object_is_listed_and_not_stored(site) -> None:
    too_large = image(3, 1, 2, PixelData=bytes(3_000_000))
    reply = site.store(image(3), image(4), too_large, b"no DICOM", path="/studies/1.2.3")
    assert reply.status == 202
    assert "object 2: found another StudyInstanceUID" in reply.headers["Warning"]
    assert values(reply.json()[STORED]["Value"], "00081155") == ["1.2.3.1.1"]
    assert values(reply.json()[FAILED]["Value"], REASON) == [0xA900, 0x0110]
    assert values(reply.json()["0008119A"]["Value"], REASON) == [0xC000]
    assert values(site.get("/instances?StudyInstanceUID=1.2.3,1.2.4").json(), INSTANCE) == ["1.2.3.1.1"]
    reply = site.store(image(4), path="/studies/1.2.3", Accept="application/dicom+xml")
    assert reply.status == 409
    reason = ElementTree.fromstring(reply.body).find(f".//*[@tag='{REASON}']/*")
    assert reason.text == str(0xA900)


def test_incomplete_object_is_never_stored(site) -> None:
    body = multipart(image(5), image(5, 1, 2))[:-500]
    assert site.request("POST", "/studies", body, token=SCANNER, Content_Type=MULTIPART).status == 400
    single = image(5, 1, 3)
    with closing(site.connect()) as connection:
        headers = {"Authorization": f"Bearer {SCANNER}", "Content-Type": "application/dicom"}
        connection.request(
            "POST", "/dicom-web/studies", single[:-9], headers | {"Content-Length": len(single)}
        )
    site.gateway.await_log("a store request was not completed")
    assert values(site.get("/studies/1.2.5/instances").json(), INSTANCE) == ["1.2.5.1.1"]


@pytest.mark.parametrize(
    ("method", "path", "token", "status"),
    [
        ("POST", "/studies", "", 401),
        ("POST", "/studies", VIEWER, 403),
        ("POST", "/studies", SCANNER, 415),
        ("GET", "/studies", "", 401),
        ("GET", "/studies", VIEWER[:-1], 401),
        ("GET", "/studies", SCANNER, 403),
        ("GET", "/studies/1.2.1", SCANNER, 403),
        ("GET", "/studies/1.2.1/metadata", SCANNER, 403),
        ("DELETE", "/studies/1.2.1", VIEWER, 405),
        ("GET", "/studies/9.9", VIEWER, 404),
        ("GET", "/studies/9.9/metadata", VIEWER, 404),
        ("GET", "/studies/*", VIEWER, 404),
        ("GET", "/metadata", VIEWER, 404),
        ("GET", "/studies/1.2.1/rendered", VIEWER, 404),
        ("GET", "/studies?PatientID=nobody", VIEWER, 204),
        ("GET", f"/studies?OtherPatientIDs={NUMBER}", VIEWER, 400),
        ("GET", "/studies?StudyDate=2026-01-31", VIEWER, 400),
        ("GET", "/studies?limit=-1", VIEWER, 400),
        ("GET", "/studies?PatientName=M%FCller", VIEWER, 400),
    ],
)
def test_status(site, method, path, token, status) -> None:
    reply = site.request(method, path, token=token)
    assert reply.status == status
    assert not PLANTED.search(reply.body)


def test_rejected_upload_gets_its_status_and_a_connection_is_reused(site) -> None:
    assert site.store(bytes(5_000_000), token="").status == 401
    login = {"Authorization": f"Basic {base64.b64encode(f'anyone:{VIEWER}'.encode()).decode()}"}
    with closing(site.connect()) as connection:
        for path, status in (("/studies/9.9", 404), ("/studies?PatientID=nobody", 204)):
            connection.request("GET", f"/dicom-web{path}", headers=login)
            response = connection.getresponse()
            response.read()
            assert (response.status, response.will_close) == (status, False)


def test_continue_is_sent_only_to_an_authorised_client(site) -> None:
    for token, status in ((SCANNER, b"100"), (VIEWER, b"403")):
        with socket.create_connection((LOOPBACK, site.port), scaled_timeout(10)) as peer:
            fields = f"Authorization: Bearer {token}\r\nContent-Type: {MULTIPART}\r\nContent-Length: 9"
            fields += "\r\nExpect: 100-continue"
            peer.sendall(f"POST /dicom-web/studies HTTP/1.1\r\nHost: x\r\n{fields}\r\n\r\n".encode())
            assert peer.recv(100).split()[1] == status


def test_search_matches_and_pages(site) -> None:
    name = {"SpecificCharacterSet": "ISO_IR 100", "PatientName": "Müller^Jörg", "PatientID": "search"}
    objects = [
        image(60 + day, StudyDate=f"2026010{day}", Modality=modality, **name)
        for day, modality in enumerate(("CT", "MR", "US"), 1)
    ]
    assert site.store(*objects).status == 200

    def found(query: str) -> list[str]:
        return values(site.get(f"/studies?00100020=search&{query}").json(), STUDY)

    assert found("PatientName=M%C3%9CL*&includefield=all&AccessionNumber=") == ["1.2.61", "1.2.62", "1.2.63"]
    assert found("StudyDate=20260102-") == ["1.2.62", "1.2.63"]
    assert found("ModalitiesInStudy=CT,US") == ["1.2.61", "1.2.63"]
    page = site.get("/studies?PatientID=search&limit=1&offset=1")
    assert "additional results" in page.headers["Warning"]
    assert values(page.json(), "00100010") == [{"Alphabetic": "Müller^Jörg"}]
    assert values(page.json(), "00081190") == [f"{site.url}/studies/1.2.62"]
    assert site.get("/studies?PatientID=search&limit=1&offset=2").headers["Warning"] is None


def test_responses_refer_to_the_public_url(tmp_path) -> None:
    with WebSite(tmp_path, public_url="https://pacs.example:8443/ward/").running() as proxied:
        assert proxied.store(image(1)).status == 200
        found = proxied.get("/studies").json()
    assert values(found, "00081190") == ["https://pacs.example:8443/ward/studies/1.2.1"]


def test_reads_and_searches_are_audited_before_the_response(site) -> None:
    site.store(image(7))
    before = len(site.gateway.audit("traffic"))
    site.get(f"/series?PatientID={NUMBER}")
    site.get("/studies/1.2.7")
    records = [record for record in site.gateway.audit("traffic")[before:] if "by" in record]
    assert [(record["did"], record["by"]) for record in records[:2]] == [
        ("search", "viewer at 127.0.0.1"), ("read", "viewer at 127.0.0.1"),
    ]  # fmt: skip
    assert records[0]["places"] == ["PatientID"]
    assert records[1]["id"]


@pytest.mark.integration
def test_implicit_vr_is_converted_unless_the_stored_syntax_is_requested(site) -> None:
    data, path = sample("MR_small_implicit.dcm")
    site.store(data)
    ((content_type, converted),) = site.get(path).parts()
    assert content_type == "application/dicom; transfer-syntax=1.2.840.10008.1.2.1"
    assert dcmread(io.BytesIO(converted)).PixelData == dcmread(io.BytesIO(data)).PixelData
    assert site.get(path, Accept="application/dicom; transfer-syntax=*").body == data
    assert site.get(path, Accept="image/jpeg").status == 406


@pytest.mark.integration
def test_compressed_frames_are_served_as_stored(site) -> None:
    from pydicom.encaps import generate_frames

    data, path = sample("SC_rgb_rle_2frame.dcm")
    site.store(data)
    frames = list(generate_frames(dcmread(io.BytesIO(data)).PixelData, number_of_frames=2))
    raw = 'multipart/related; type="application/octet-stream"'
    content_type = "image/dicom-rle; transfer-syntax=1.2.840.10008.1.2.5"
    parts = site.get(f"{path}/frames/2,1", Accept=f"{raw}; transfer-syntax=*").parts()
    assert parts == [(content_type, frames[1]), (content_type, frames[0])]
    assert site.get(f"{path}/frames/1", Accept=raw).status == 406
    assert site.get(f"{path}/frames/3").status == 404


def test_only_listed_origins_may_call_from_a_browser(site) -> None:
    allowed = site.request("OPTIONS", "/studies", Origin="https://viewer.example")
    assert allowed.headers["Access-Control-Allow-Origin"] == "https://viewer.example"
    assert site.request("OPTIONS", "/studies", Origin="https://other.example").status == 403
    assert site.get("/studies", Origin="https://other.example").headers["Access-Control-Allow-Origin"] is None


def test_acknowledged_objects_survive_a_kill_and_defaults_disclose_nothing(tmp_path: Path) -> None:
    site = WebSite(tmp_path, clients={})
    site.out.rmdir()  # so that the objects stay queued
    objects = [image(9), image(9, 1, 2, PixelData=bytes(2_000_000))]
    with site.running():
        assert site.store(*objects, token="").status == 200
        assert [site.request("GET", path).status for path in ("/studies", "/studies/1.2.9")] == [403, 403]
        site.gateway.kill()
        site.out.mkdir()
        site.start()
        until(lambda: sorted(site.delivered()) == sorted(objects), "both objects")


def test_undone_correction_is_stored_again(site) -> None:
    original = image(30)
    for data in (original, image(30, PatientID="other"), original):
        assert site.store(data).status == 200
    assert [data for _, data in site.get("/studies/1.2.30", Accept=AS_STORED).parts()] == [original]


def test_truncated_or_unidentified_objects_are_rejected(site) -> None:
    whole = image(31)
    reply = site.store(
        whole[:-999], whole[:1001], image(31, StudyInstanceUID=""), image(31, SeriesInstanceUID="")
    )
    assert reply.status == 409
    assert values(reply.json()[FAILED]["Value"], REASON) == [0xC000, 0xC000, 0xA900, 0xA900]
    assert "ends in the middle of an attribute" in reply.headers["Warning"]


def test_study_uid_after_much_private_data(site) -> None:
    data_set = dcmread(io.BytesIO(image(32)))
    data_set.private_block(0x0013, "TEST", create=True).add_new(1, "OB", bytes(1_500_000))
    data_set.save_as(out := io.BytesIO())
    assert site.store(out.getvalue(), path="/studies/1.2.33").status == 409
    assert site.store(out.getvalue(), path="/studies/1.2.32").status == 200


def test_denied_requests_are_audited(site) -> None:
    before = len(audit_lines(site.gateway.state))
    for token in (SCANNER, SCANNER, "wrong", "wrong"):
        site.request("GET", "/studies", token=token)
    records = audit_lines(site.gateway.state)
    denied = [(line["by"], *line["resources"]) for line in records[before:] if line["did"] == "denied"]
    assert denied[:2] == [(f"scanner at {LOOPBACK}", "DICOMweb search")] * 2
    assert sum(line.get("resources") == ["DICOMweb request with unknown token"] for line in records) == 1


@pytest.mark.parametrize(
    ("field", "part"), [("2-5", slice(2, 6)), ("30000-", slice(30000, None)), ("-3", slice(-3, None))]
)
def test_a_range_of_bulk_data(site, field, part) -> None:
    site.store(image(40))
    pixels = dcmread(IMAGE).PixelData
    path = "/studies/1.2.40/series/1.2.40.1/instances/1.2.40.1.1/bulk/7FE00010"
    reply = site.get(path, Range=f"bytes={field}", Accept="application/octet-stream")
    start, stop, _ = part.indices(len(pixels))
    assert (reply.status, reply.body) == (206, pixels[part])
    assert reply.headers["Content-Range"] == f"bytes {start}-{stop - 1}/{len(pixels)}"
    assert site.get(path, Range=f"bytes={len(pixels)}-").status == 416
    for fields in (
        {"Range": "bytes=0-"},
        {"Range": "bytes=0-1,4-5"},
        {"Range": "bytes=0-1", "If_Range": '"a"'},
    ):
        assert [data for _, data in site.get(path, **fields).parts()] == [pixels]


def test_a_range_of_several_compressed_frames_is_rejected(site) -> None:
    data, path = sample("SC_rgb_rle_2frame.dcm")
    site.store(data)
    assert len(site.get(f"{path}/bulk/7FE00010", Range="bytes=0-").parts()) == 2
    assert site.get(f"{path}/bulk/7FE00010", Range="bytes=0-9").status == 416


def test_other_resources_have_no_ranges(site) -> None:
    assert site.get("/studies", Range="bytes=0-1").headers["Accept-Ranges"] == "none"


def test_client_that_closes_its_side_gets_the_response(site) -> None:
    data = image(34)
    head = (
        f"POST /dicom-web/studies HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {SCANNER}\r\n"
        f"Content-Type: application/dicom\r\nContent-Length: {len(data)}\r\n\r\n"
    )
    with socket.create_connection((LOOPBACK, site.port), scaled_timeout(20)) as client:
        client.sendall(head.encode() + data)
        client.shutdown(socket.SHUT_WR)
        with client.makefile("rb") as file:
            assert file.read().startswith(b"HTTP/1.1 200 ")


@pytest.mark.integration
def test_unreadable_object_from_another_source_does_not_break_its_study(tmp_path: Path) -> None:
    data_set = dcmread(io.BytesIO(image(35, 1, 2)))
    data_set.file_meta.TransferSyntaxUID = "1.2.840.10008.1.2"
    data_set.save_as(out := io.BytesIO())
    cut = out.getvalue()[:-999]
    (inbox := tmp_path / "in").mkdir()
    sources = {"files": {"driver": "folder", "type": "dicom", "path": str(inbox)}}
    with WebSite(tmp_path, documents={"sources": sources}).running() as site:
        site.store(image(35))
        (inbox / "cut.dcm").write_bytes(cut)
        until(lambda: cut in site.delivered(), "the file")
        metadata = site.get("/studies/1.2.35/metadata").json()
        assert values(metadata, INSTANCE) == ["1.2.35.1.1", "1.2.35.1.2"]
        assert [entry.get(REASON) for entry in metadata] == [None, {"vr": "US", "Value": [0xC000]}]
        assert [data for _, data in site.get("/studies/1.2.35").parts()] == [image(35), cut]
        site.gateway.await_log("is available only as stored")
        assert re.search(r"document \d+/\d+ is available only as stored", site.gateway.log)
        reply = site.get("/studies/1.2.35/series/1.2.35.1/instances/1.2.35.1.2/metadata")
        assert (reply.status, b"truncated" in reply.body) == (406, True)
        explicit = 'multipart/related; type="application/dicom"; transfer-syntax=1.2.840.10008.1.2.1'
        with pytest.raises(http.client.IncompleteRead):  # the first object has already been sent
            site.get("/studies/1.2.35", Accept=explicit)


@pytest.mark.integration
def test_metadata_of_big_endian_pixels_of_32_bits(site) -> None:
    data, path = sample("rtdose_expb.dcm")
    site.store(data)
    assert values(site.get(f"{path}/metadata").json(), "00280100") == [32]
    assert site.get(f"{path}/frames/1").status == 406


def test_a_stored_object_is_not_covered_by_the_commitment_to_another_version(site) -> None:
    sop_class = dcmread(IMAGE).SOPClassUID
    with closing(CommittedObjects(site.gateway.state / "dicom")) as committed:
        committed.add("1.2.977.1.1", sop_class=sop_class, digest="earlier", archive="pacs", document_id="1-1")
        assert not committed.failures({"1.2.977.1.1": sop_class}, sender="CT1")
        site.store(image(977, 1, 1))
        assert committed.failures({"1.2.977.1.1": sop_class}, sender="CT1")


def test_partly_corrected_study_is_not_served_as_one_patient(site) -> None:
    site.store(image(77, 1), image(77, 2), image(77, 2, PatientID="OTHER"))
    assert "different patient IDs" in site.get("/studies?PatientID=OTHER").headers["warning"]
    assert [site.get(f"/studies/1.2.77{end}").status for end in ("", "/metadata")] == [409, 409]
    assert len(site.get("/studies/1.2.77/series/1.2.77.2").parts()) == 1
    site.store(image(77, 1, PatientID="OTHER"))
    assert len(site.get("/studies/1.2.77").parts()) == 2


def test_a_condition_on_a_study_finds_all_of_its_series(site) -> None:
    first = image(78, 1, AccessionNumber="A78", StationName="ROOM1", InstitutionName="North")
    site.store(first, image(78, 2, AccessionNumber="", StudyDescription="Perfusion", StationName="ROOM2"))
    (study,) = site.get("/studies?AccessionNumber=A78&StudyDescription=Perfusion").json()
    assert [study[tag]["Value"] for tag in ("00080062", "00080080")] == [
        ["1.2.840.10008.5.1.4.1.1.2"],
        ["North"],
    ]
    assert values(site.get("/series?AccessionNumber=A78").json(), "00081010") == ["ROOM1", "ROOM2"]
    assert len(site.get("/instances?AccessionNumber=A78").json()) == 2
