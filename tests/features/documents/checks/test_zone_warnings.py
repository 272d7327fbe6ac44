"""The warning about a missing time zone leaves a map's own errors to its check."""

from click.testing import CliRunner

from gateway.cli.main import cli

SITE = """\
version: 1
gateway: {name: gw1}
documents:
  sources: {his: {driver: hl7, listen: "127.0.0.1:2575"}}
  destinations: {files: {driver: folder, path: /srv/out}}
  routes: [{to: files, map: own}]
"""
MAP = """\
map: {title: own, sources: [{title: a, address: "https://lab.example/a"}]}
read: {type: hl7v2, fields: {code: OBX-3.1}}
write: [{topic: x, type: dicom, set: {PatientID: "{code}"}}]
cases:
  - {name: a, example: computed, given: ["MSH|^~\\\\&|||||||ORU^R01|1|P|2.5", "OBX|1|NM|K"], expect: {x: []}}
"""


def test_a_map_that_writes_dicom_is_an_error(tmp_path):
    (tmp_path / "gateway.yaml").write_text(SITE)
    (tmp_path / "maps/documents/site").mkdir(parents=True)
    (tmp_path / "maps/documents/site/own.yaml").write_text(MAP)
    checked = CliRunner().invoke(cli, ["check", str(tmp_path)], catch_exceptions=False)
    assert checked.exit_code == 78
    assert "maps cannot create DICOM objects" in checked.output
