"""Real gateways with Orthanc's DICOMweb plug-in and with each other, over TLS and with large objects."""

from __future__ import annotations

import base64
import http.client
import io
import json
import re
import subprocess
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest
from pydicom import dcmread

from gateway.features.demo.ports import free_port
from tests.drivers.dicom.peers import enlarge, send_unchanged
from tests.drivers.dicom.sample_image import IMAGE
from tests.drivers.dicomweb.web_rig import SCANNER, VIEWER, WebSite, image, values
from tests.support.certificates import Authority
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.documents.document_rig import PLANTED
from tests.system.waiting import LOOPBACK, until

pytestmark = pytest.mark.integration


@contextmanager
def orthanc(folder: Path, port: int, gateway_url: str):
    """Run Orthanc, and yield a function that calls its REST API."""
    servers = {name: [f"{gateway_url}/", name, token] for name, token in (("in", SCANNER), ("out", VIEWER))}
    settings = {
        "StorageDirectory": str(folder / "orthanc"), "HttpPort": port, "DicomServerEnabled": False,
        "AuthenticationEnabled": True, "RegisteredUsers": {"gw": "secret"},
        "Plugins": [require("orthanc-dicomweb")], "DicomWeb": {"Enable": True, "Servers": servers},
    }  # fmt: skip
    (folder / "orthanc.json").write_text(json.dumps(settings))

    def call(path: str, body: object = None, method: str = "GET"):
        with closing(http.client.HTTPConnection(LOOPBACK, port, timeout=scaled_timeout(60))) as connection:
            login = {"Authorization": f"Basic {base64.b64encode(b'gw:secret').decode()}"}
            connection.request("POST" if body else method, path, body and json.dumps(body), login)
            response = connection.getresponse()
            data = response.read()
            assert response.status == 200, data
            return json.loads(data)

    def is_up():
        with suppress(OSError):
            return call("/system")

    command = [require("Orthanc"), str(folder / "orthanc.json")]
    with (
        (folder / "orthanc.log").open("wb") as log,
        subprocess.Popen(command, stdout=log, stderr=log) as peer,
    ):
        try:
            until(is_up, "Orthanc")
            yield call
        finally:
            peer.kill()


@pytest.mark.interop
def test_orthanc_in_both_directions(tmp_path) -> None:
    port, dimse = free_port(), free_port()
    (tmp_path / "password").write_text("secret\n")
    login = {"username": "gw", "password_file": str(tmp_path / "password")}
    documents = {
        "sources": {"ct": {"driver": "dicom", "listen": f"{LOOPBACK}:{dimse}"}},
        "destinations": {
            "pacs": {"driver": "dicomweb", "url": f"http://{LOOPBACK}:{port}/dicom-web", **login}
        },
        "routes": [{"from": "ct", "to": "pacs", "edit": [{"set": {"InstitutionName": "EDITED"}}]}],
    }
    files = [tmp_path / "1.dcm", tmp_path / "2.dcm", IMAGE.with_name("JPEG2000.dcm")]
    files[0].write_bytes(image())
    files[1].write_bytes(image(1, 1, 2, PixelData=bytes(5_000_000)))
    with WebSite(tmp_path, documents=documents).running() as site:
        send_unchanged(files, port=dimse)
        assert len(site.get("/instances").json()) == 3
        until(lambda: "refused" in site.queue("pacs")["reason"], "the outage in the status")
        with orthanc(tmp_path, port, site.url) as call:
            until(lambda: site.queue("pacs")["delivered_total"] == 3, lambda: str(site.queue("pacs")))
            assert {study["MainDicomTags"]["InstitutionName"] for study in call("/studies?expand")} == {
                "EDITED"
            }

            call("/dicom-web/servers/in/stow", {"Resources": call("/studies"), "Synchronous": True})
            assert values(site.get("/studies/1.2.1/metadata").json(), "00080080") == ["EDITED"] * 2

            for study in call("/studies"):
                call(f"/studies/{study}", method="DELETE")
            query = {"Uri": "/studies", "Arguments": {"StudyInstanceUID": "1.2.1"}}
            assert len(call("/dicom-web/servers/out/qido", query)) == 1
            call("/dicom-web/servers/out/retrieve", {"Resources": [{"Study": "1.2.1"}]})
            assert len(call("/instances")) == 2


def peak_bytes(site: WebSite) -> int:
    status = Path(f"/proc/{site.gateway.running.pid}/status").read_text()
    return int(re.search(r"VmHWM:\s+(\d+)", status)[1]) * 1024


@pytest.mark.cold_start
@pytest.mark.parametrize("megabytes", [70, pytest.param(200, marks=pytest.mark.long)])
def test_large_object_passes_two_gateways_over_tls_in_constant_memory(tmp_path, megabytes) -> None:
    authority = Authority(tmp_path, "ca")
    (cert, key), (client_cert, client_key) = authority.issue("archive"), authority.issue("edge")
    archive = WebSite(tmp_path / "archive", cert=str(cert), key_file=str(key), ca=str(authority.file))
    destination = {
        "driver": "dicomweb", "url": archive.url, "token_file": str(tmp_path / "archive/scanner"),
        "ca": str(authority.file), "cert": str(client_cert), "key_file": str(client_key),
    }  # fmt: skip
    edge = WebSite(tmp_path / "edge", documents={"destinations": {"pacs": destination}})
    enlarge(IMAGE, large := tmp_path / "large.dcm", megabytes * 1_000_000)
    with archive.running(), edge.running():
        edge.store(image())
        until(archive.delivered, lambda: str(edge.queue("pacs")))
        before = [peak_bytes(site) for site in (edge, archive)]
        with large.open("rb") as file:
            reply = edge.request("POST", "/studies", file, token=SCANNER, Content_Type="application/dicom")
        assert reply.status == 200
        until(lambda: edge.queue("pacs")["delivered_total"] == 2, "the large object", within_s=60)
        (url,) = values(edge.get("/instances?SOPInstanceUID=1.2.3.4").json(), "00081190")
        path = url.removeprefix(edge.url)
        assert len(edge.get(path, Accept="application/dicom").body) == large.stat().st_size
        assert edge.get(f"{path}/frames/{30 * megabytes}").parts()[0][1] == bytes(32_768)
        growth = [peak_bytes(site) - start for site, start in zip((edge, archive), before, strict=True)]
    assert max(growth) < 30_000_000


def test_deidentification_and_decompression(tmp_path) -> None:
    archive = WebSite(tmp_path / "archive")
    destination = {"driver": "dicomweb", "url": archive.url, "token_file": str(tmp_path / "archive/scanner")}
    options = {"deidentify": True, "decompress": True}
    edge = WebSite(tmp_path / "edge", documents={"destinations": {"pacs": destination | options}})
    compressed, plain = (IMAGE.with_name(name) for name in ("MR_small_RLE.dcm", "MR_small.dcm"))
    with archive.running(), edge.running():
        edge.store(image(BurnedInAnnotation="YES"), image(1, 1, 2), compressed.read_bytes())
        until(lambda: len(archive.delivered()) == 2, lambda: str(edge.queue("pacs")), within_s=60)
        assert edge.queue("pacs")["refused"] == 1
        assert not any(map(PLANTED.search, archive.delivered()))
        accept = 'multipart/related; type="application/dicom"; transfer-syntax=1.2.840.10008.1.2.1'
        ((_, retrieved),) = edge.get(f"/studies/{dcmread(plain).StudyInstanceUID}", Accept=accept).parts()
        for data in (retrieved, min(archive.delivered(), key=len)):
            assert dcmread(io.BytesIO(data)).PixelData == dcmread(plain).PixelData
