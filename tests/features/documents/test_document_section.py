"""What a section `documents` comes to; its faults are in tests/cases/config/documents*."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.config.document_models import DocumentsSpec
from gateway.config.inventory import read_inventory
from gateway.config.load import Report, check
from tests.config.kinds import kinds

ENDS = """
version: 1
gateway: {name: gw}
documents:
  sources:
    ward: {driver: folder, path: /srv/ward, type: hl7v2}
    scans: {driver: folder, path: /srv/scans}
  destinations:
    lab: {driver: folder, path: /srv/lab}
    archive: {driver: folder, path: /srv/archive, max: 20GB}
"""


def checked(directory: Path, text: str) -> Report:
    (directory / "gateway.yaml").write_text(text)
    report = check(directory, kinds())
    assert report.errors == ()
    return report


def test_without_routes_everything_goes_everywhere(tmp_path: Path) -> None:
    report = checked(tmp_path, ENDS)
    assert report.warnings == ()
    assert report.site is not None
    section = report.site.section(DocumentsSpec)
    assert section is not None
    assert [route.to for route in section.routes] == [("lab", "archive")]
    assert section.destinations["archive"].model.max_bytes == 20 * 10**9
    assert section.sources["scans"].model.type == "file"


def test_what_no_route_is_about_gets_a_warning(tmp_path: Path) -> None:
    report = checked(tmp_path, f"{ENDS}  routes: [{{from: ward, where: {{PID-3: 1*}}, to: lab}}]\n")
    said = [line.removeprefix(f"{tmp_path}/").partition(", expected ")[0] for line in report.warnings]
    assert said == [
        "gateway.yaml:7:5: found source scans, whose documents no route takes",
        "gateway.yaml:10:5: found destination archive, where no route leads",
    ]


def test_a_site_without_the_section_has_no_documents(tmp_path: Path) -> None:
    report = checked(tmp_path, "version: 1\ngateway: {name: gw}\ndocuments:\n")
    assert report.site is not None
    assert report.site.section(DocumentsSpec) is None


def test_a_backup_has_the_maps_that_routes_name_and_knows_tokens_as_secrets(tmp_path: Path) -> None:
    own = tmp_path / "maps" / "documents" / "lab" / "results.yaml"
    own.parent.mkdir(parents=True)
    own.write_text("map: {}\n")
    (tmp_path / "gateway.yaml").write_text(
        f"{ENDS}  routes: [{{to: lab, map: results}}, {{to: lab, map: oru-r01-to-observation}}]\n"
        "http: {commands: {hmi: {token_file: hmi.token}}}\n"
    )
    found = read_inventory(tmp_path, kinds())
    assert found.files == (tmp_path / "gateway.yaml", own)
    assert [(one.path, one.is_secret) for one in found.named] == [(tmp_path / "hmi.token", True)]


VALUES = """
version: 1
gateway: {{name: gw}}
links: {{bus: {{driver: modbus, host: 127.0.0.1}}}}
devices: {{pump: {{link: bus, unit: 1, tags: {{flow: {{at: "ir:0", type: uint16}}}}}}}}
uplinks: {{values: {{kind: documents}}}}
publish:
  - {{match: "*/*", uplink: values, topic: "{{device}}/{{tag}}",
     fields: {{device: device, tag: tag, v: value, {more}}}}}
documents:
  destinations: {{ehr: {{driver: folder, path: /srv/fhir}}}}
  routes: [{{from: values, to: ehr, map: {map}}}]
"""


@pytest.mark.parametrize("name", ["value-to-fhir", "value-to-oru-r01"])
def test_values_without_quality_get_a_warning_where_a_map_reads_it(tmp_path: Path, name: str) -> None:
    report = checked(tmp_path, VALUES.format(more="t: time, u: unit", map=name))
    found = f"found fields without quality, while the map '{name}' reads q, expected quality among them"
    assert [line for line in report.warnings if f"gateway.yaml:9:6: {found}" in line], report.warnings
    report = checked(tmp_path, VALUES.format(more="t: time, u: unit, q: quality", map=name))
    assert not [line for line in report.warnings if "quality" in line]
