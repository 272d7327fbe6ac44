"""Each recipe in docs/hospitals/edit-recipes.md has the effect that the page shows."""

from __future__ import annotations

import re
from pathlib import Path
from textwrap import indent

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.config.load import check
from gateway.pipeline.plan.document_kinds import DocumentKinds
from tests.config.kinds import kinds

pytestmark = pytest.mark.slow

PAGE = (Path(__file__).parents[4] / "docs/hospitals/edit-recipes.md").read_text()
RECIPES = {
    section.partition("\n")[0]: re.findall(r"^```\w+\n(.*?)^```$", section, re.DOTALL | re.MULTILINE)
    for section in PAGE.split("\n## ")[1:]
}
HEADER = "MSH|^~\\&|LAB||||20260131||ORU^R01|1|P|2.5"


def write_site(folder, route, type_="hl7v2"):
    """Write a configuration with one route, and return the warnings about its edit."""
    (folder / "gateway.yaml").write_text(
        "version: 1\ngateway: {name: gw}\ndocuments:\n"
        f"  sources: {{ward: {{driver: folder, path: /srv/in, type: {type_}, time_zone: UTC}}}}\n"
        "  destinations: {lab: {driver: folder, path: /srv/out}}\n  routes:\n    - to: lab\n"
        + indent(route, " " * 6)
    )
    result = check(folder, kinds())
    assert not result.errors
    return [text for text in result.warnings if "/srv/" not in text]


def document(diff, sign, type_):
    lines = [line[1:] for line in diff.splitlines() if line[0] in {" ", sign}]
    if type_ == "dicom":
        return DocumentKinds()[type_].example(dict(line.split(": ") for line in lines))
    return "".join(f"{line}\r" for line in (lines if "MSH|" in diff else [HEADER, *lines])).encode()


@pytest.mark.parametrize("title", RECIPES)
def test_recipe(tmp_path, monkeypatch, title):
    (route, diff), type_ = RECIPES[title], "dicom" if "DICOM" in title else "hl7v2"
    assert write_site(tmp_path, route, type_) == []
    (tmp_path / "input").write_bytes(document(diff, "-", type_))
    monkeypatch.chdir(tmp_path)
    result = CliRunner().invoke(cli, ["documents", "preview", "input", "--for", "lab", "--output", "sent"])
    assert result.exit_code == 0, result.output
    sent = [file.read_bytes() for file in sorted(tmp_path.glob("sent*"))]
    assert b"".join(sent).splitlines() == document(diff, "+", type_).splitlines()
    assert len(sent) == result.output.count(" to lab") == max(1, diff.count("+MSH"))


@pytest.mark.parametrize(
    ("step", "warning"),
    [
        ('{set: {MSH-4: "{MSH-4}-x", OBX-6: "{cells}/uL"}}', "`build` to insert"),
        ("{remove: PID-3, when: {PID-3.5: SS}}", "one repetition of PID-3"),
        ('{each: OBX, when: {"OBX[*]-2": ED}, remove: "."}', "changes every OBX"),
    ],
)
def test_a_misleading_step_gets_a_warning_and_still_loads(tmp_path, step, warning):
    (text,) = write_site(tmp_path, f"edit: [{step}]")
    assert warning in text


@pytest.mark.parametrize(
    ("part", "output"), [("part: 2,", "none failed"), ("part: 3,", "2 parts"), ("", "2 parts")]
)
def test_a_case_selects_a_part(tmp_path, part, output):
    write_site(tmp_path, "edit: [{split: order}]")
    (tmp_path / "cases").mkdir()
    (tmp_path / "cases" / "edits.yaml").write_text(
        f"cases: [{{name: a, to: lab, {part} expect: {{OBR-2: B}}, document: ['{HEADER}', OBR||A, OBR||B]}}]"
    )
    assert output in CliRunner().invoke(cli, ["test-maps", str(tmp_path)]).output
