"""Every map for documents that comes with the gateway, and what is said of one that is wrong."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.config.documents import load_document_map
from gateway.config.inventory import read_inventory
from gateway.config.load import load
from gateway.core.document import Document
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.documents import as_bytes, document_translator
from gateway.pipeline.plan.kinds import kinds
from tests.pipeline.maps.shipped import MAPS

FILES = sorted(MAPS.glob("*/*.yaml"))
ORU = MAPS / "hl7" / "oru-r01-to-observation.yaml"


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_its_cases_hold(file: Path) -> None:
    done = CliRunner().invoke(cli, ["test-maps", file.stem])
    assert done.exit_code == 0, done.output
    assert re.fullmatch(rf"{file.stem}: [1-9]\d* cases?, none wrong\n", done.output)


def test_a_result_comes_back_as_the_message_it_was() -> None:
    """HL7 v2 → FHIR → HL7 v2: what both maps know is the same."""
    there, back = (
        document_translator(load_document_map(MAPS / "hl7" / f"{name}.yaml"), gateway="gw", site="s")
        for name in ("oru-r01-to-observation", "observation-to-oru-r01")
    )
    case = next(case for case, _ in load_document_map(ORU).cases if case.example == "document")
    message = Document.of("hl7v2", as_bytes(case.given))
    first = there.forward(message)
    (resource,) = [one.document for one in first if one.document.type == "fhir"]
    ((_, returned),) = back.forward(resource)
    assert there.forward(returned)[1].document == resource
    assert first[1].document.digest == resource.digest


@pytest.mark.parametrize(
    ("before", "after", "said"),
    [
        ("value:    {at: OBX-5,", "value:    {at: OBX-0,", "found 'OBX-0', expected a place such as PID-5.1"),
        ("type: hl7v2", "type: hl7", "found documents of type 'hl7', expected json, hl7v2, fhir, dicom (did"),
        ('code.coding[0].code: "{code}"', 'code.coding[0].code: "{cod}"', "found no field 'cod', expected"),
        ("      resourceType: Observation\n", "", "found no resourceType, expected it among what is set"),
        ("each: OBX", "eech: OBX", "unknown key 'eech'"),
        ("as: number", "as: numbr", "did you mean 'number'"),
        ("v: 25, u: ug/dl", "v: 26, u: ug/dl", "      - v: 26\n      + v: 25"),
        ("refused: \"OBX-11", "refused: \"OBX-12", "- refused: OBX-12"),
    ],
)  # fmt: skip
def test_what_is_wrong_is_told_with_its_place(before: str, after: str, said: str, tmp_path: Path) -> None:
    text = ORU.read_text()
    assert before in text
    file = tmp_path / "own.yaml"
    file.write_text(text.replace(before, after, 1))
    done = CliRunner().invoke(cli, ["test-maps", str(file)])
    assert done.exit_code != 0
    told = done.output + (str(done.exception) if done.exception else "")
    assert said in told
    assert re.search(r"own\.yaml:\d+:\d+: ", told)


def test_a_sites_own_maps_are_run_with_it(tmp_path: Path) -> None:
    own = tmp_path / "maps" / "documents" / "lab"
    own.mkdir(parents=True)
    (own / "ours.yaml").write_text(ORU.read_text())
    (tmp_path / "gateway.yaml").write_text("version: 1\ngateway: {name: gw1}\n")
    (tmp_path / "cases").mkdir()
    (tmp_path / "cases" / "none.yaml").write_text("cases: []\n")
    done = CliRunner().invoke(cli, ["test-maps", str(tmp_path)])
    assert (done.exit_code, "ours: 6 cases, none wrong" in done.output) == (0, True), done.output


def test_a_site_shares_shapes_between_its_maps(tmp_path: Path) -> None:
    """A change of the shared file is a change of the configuration, and its faults have their place there."""
    own = tmp_path / "maps" / "documents" / "lab"
    (own / "shapes").mkdir(parents=True)
    shared = own / "shapes" / "ours.yaml"
    shared.write_text('shapes:\n  Name: {text: "{XPN.1}"}\n')
    (own / "named.yaml").write_text(NAMED)
    (tmp_path / "gateway.yaml").write_text(
        "version: 1\ngateway: {name: gw1}\ndocuments:\n"
        f"  sources: {{ward: {{driver: folder, path: {tmp_path}/in, type: hl7v2}}}}\n"
        f"  destinations: {{out: {{driver: folder, path: {tmp_path}/out}}}}\n"
        "  routes: [{to: out, map: named}]\n"
    )
    done = CliRunner().invoke(cli, ["test-maps", str(own / "named.yaml")])
    assert done.output == "named: 1 case, none wrong\n"
    assert shared in read_inventory(tmp_path, kinds()).files  # for backups
    first = compile_site(load(tmp_path / "gateway.yaml", kinds())).files
    shared.write_text('shapes:\n  Name: {text: "{XPN.2}"}\n')
    assert compile_site(load(tmp_path / "gateway.yaml", kinds())).files != first
    shared.write_text('shapes:\n  Name: {text: "{XPN.x}"}\n')
    done = CliRunner().invoke(cli, ["check", str(tmp_path)])
    assert f"{shared}:2:16: found 'XPN.x', expected a place" in done.output


NAMED = """
map: {title: Names, sources: [{title: ours, address: "https://lab.example"}]}
use: [ours, fhir-types]
read: {type: hl7v2}
write:
  - topic: x
    type: fhir
    body: {resourceType: Patient, name: "{PID-5[*] | Name}", gender: "{PID-8 | gender}"}
cases:
  - name: one
    example: computed
    given: ["MSH|^~\\\\&|||||||ADT^A01", "PID|||||Doe^Jane|||F"]
    expect: {x: {name: [{text: Doe}], gender: female}}
"""
