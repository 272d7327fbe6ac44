"""Tests of the parsed `documents` section. Its errors are covered by tests/cases/config/documents*."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.config.document_models import DocumentsSpec
from gateway.config.load import Report, check
from gateway.config.secrets.inventory import read_inventory
from tests.config.kinds import kinds

ENDPOINTS = """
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


def check_config(directory: Path, text: str) -> Report:
    (directory / "gateway.yaml").write_text(text)
    report = check(directory, kinds())
    assert report.errors == ()
    return report


def test_without_routes_everything_goes_everywhere(tmp_path: Path) -> None:
    report = check_config(tmp_path, ENDPOINTS)
    assert report.warnings == ()
    assert report.site is not None
    section = report.site.section(DocumentsSpec)
    assert section is not None
    assert [route.to for route in section.routes] == [("lab", "archive")]
    assert section.destinations["archive"].model.max_bytes == 20 * 10**9
    assert section.sources["scans"].model.type == "file"


def test_unrouted_source_or_destination_gets_a_warning(tmp_path: Path) -> None:
    report = check_config(tmp_path, f"{ENDPOINTS}  routes: [{{from: ward, where: {{PID-3: 1*}}, to: lab}}]\n")
    warnings = [line.removeprefix(f"{tmp_path}/").partition(", expected ")[0] for line in report.warnings]
    assert warnings == [
        "gateway.yaml:7:5: found source scans, whose documents match no route",
        "gateway.yaml:10:5: found destination archive, which no route uses",
    ]


def test_a_site_without_the_section_has_no_documents(tmp_path: Path) -> None:
    report = check_config(tmp_path, "version: 1\ngateway: {name: gw}\ndocuments:\n")
    assert report.site is not None
    assert report.site.section(DocumentsSpec) is None


def test_backup_includes_the_maps_of_routes_and_treats_tokens_as_secrets(tmp_path: Path) -> None:
    custom_map = tmp_path / "maps" / "documents" / "lab" / "results.yaml"
    custom_map.parent.mkdir(parents=True)
    custom_map.write_text("map: {}\n")
    (tmp_path / "gateway.yaml").write_text(
        f"{ENDPOINTS}  routes: [{{to: lab, map: results}}, {{to: lab, map: oru-r01-to-observation}}]\n"
        "http: {commands: {hmi: {token_file: hmi.token}}}\n"
    )
    inventory = read_inventory(tmp_path, kinds())
    assert inventory.files == (tmp_path / "gateway.yaml", custom_map)
    assert [(file.path, file.is_secret) for file in inventory.named] == [(tmp_path / "hmi.token", True)]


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
    report = check_config(tmp_path, VALUES.format(more="t: time, u: unit", map=name))
    expected = f"found fields without quality, while the map '{name}' reads q, expected a quality field"
    assert [line for line in report.warnings if f"gateway.yaml:9:6: {expected}" in line], report.warnings
    report = check_config(tmp_path, VALUES.format(more="t: time, u: unit, q: quality", map=name))
    assert not [line for line in report.warnings if "quality" in line]


def test_the_quality_warning_accepts_a_map_with_computed_fields(tmp_path: Path) -> None:
    report = check_config(tmp_path, VALUES.format(more="t: time, u: unit", map="vital-signs-to-oru-r01"))
    assert [line for line in report.warnings if "found fields without quality" in line], report.warnings
