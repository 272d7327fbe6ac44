"""Tests for maps that publish key attributes of images as messages. Pixel data is never included."""

from __future__ import annotations

import json
import re
from pathlib import Path

import msgspec
import pydicom.data
import pytest

from drivers.dicom.documents import KIND
from gateway.cli.planning.map_cases import check_document_map
from gateway.config.mapfiles.documents import load_document_map
from gateway.core.documents.document import ABSENT, Document
from gateway.features.documents.translation import Translation, inapplicable_maps, translate_document
from gateway.pipeline.plan.documents import document_translator
from tests.drivers.dicom.unusual_objects import WRONG_LENGTH, blob, image_with

MAP = """
map:
  title: Key attributes of images
  sources: [{title: PS3.3, address: "https://dicom.nema.org"}]
read:
  type: dicom
  when: {Modality: CT}
  fields: {modality: Modality, station: StationName, rows: Rows, kvp: "(0018,0060)"}
write:
  - topic: "images/{site}/{modality}"
cases:
  - name: an image
    example: computed
    given: {Modality: CT, StationName: Gerät 2, Rows: "512", "(0018,0060)": "120.5"}
    expect:
      images/site/CT: {modality: CT, station: Gerät 2, rows: 512, kvp: "120.5"}
"""


@pytest.fixture
def path(tmp_path: Path) -> Path:
    (tmp_path / "image.yaml").write_text(MAP)
    return tmp_path / "image.yaml"


def test_map_cases_give_attributes_instead_of_files(path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert check_document_map(path) == 0
    path.write_text(MAP.replace("{Modality: CT, StationName", "{Modality: MR, StationName"))
    assert check_document_map(path) == 1
    assert "1 failed" in capsys.readouterr().out


def test_map_in_the_manual_is_valid(tmp_path: Path) -> None:
    text = (Path(__file__).parents[3] / "drivers/dicom/README.md").read_text()
    (block,) = re.findall(r"^```yaml map\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)
    (tmp_path / "images.yaml").write_text(block)
    assert check_document_map(tmp_path / "images.yaml") == 0


def test_only_the_head_of_a_large_image_is_read(path: Path) -> None:
    translator = document_translator(load_document_map(path), gateway="gw1", site="clinic")
    data = (Path(pydicom.data.__file__).parent / "test_files/CT_small.dcm").read_bytes()
    large = msgspec.structs.replace(Document.of("dicom", data), data=None, size_bytes=500_000_000)
    requested = []

    def load(most: int) -> bytes:
        requested.append(most)
        return data

    assert inapplicable_maps(large, [("m", translator)], load) == frozenset()
    messages = translate_document(large, Translation(maps=("m",)), {"m": translator}, load)
    assert requested == [KIND.head_bytes] * 2
    assert messages[1].topic == b"images/clinic/CT"
    assert json.loads(messages[1].document.data) == {
        "modality": "CT",
        "station": "CT01_OC0",
        "rows": 128,
        "kvp": "120",
    }


@pytest.mark.parametrize("name", ["CT_small.dcm", "MR_small_bigendian.dcm", "image_dfl.dcm", "JPEG2000.dcm"])
def test_pixel_data_cannot_be_selected(name: str) -> None:
    part = KIND.look((Path(pydicom.data.__file__).parent / "test_files" / name).read_bytes())
    assert KIND.select("Modality")(part) is not ABSENT
    assert KIND.select("(7FE0,0010)")(part) is ABSENT


def test_a_map_reads_beyond_the_head_or_fails(path: Path) -> None:
    translators = {"m": document_translator(load_document_map(path), gateway="gw1", site="clinic")}

    def translate(data: bytes) -> bytes:
        spooled = msgspec.structs.replace(Document.of("dicom", data), data=None)
        return translate_document(spooled, Translation(maps=("m",)), translators, lambda n: data[:n])[
            1
        ].document.data

    assert json.loads(translate(image_with(blob(2 << 20))))["rows"] == 128
    with pytest.raises(ValueError, match="cannot read"):
        translate(image_with(WRONG_LENGTH))
