"""Exports of vendors' tools import, pass `check`, and have the counts that their README states."""

import lzma
import re

import pytest

from drivers.iec61850.scl.importer import read_scl
from gateway.cli.importing import render_files, validate_files
from tests.support.outside_data import SHARED
from tests.support.seeds import sample

CORPUS = SHARED / "corpora/scl"
FILES = sorted(path.stem for path in CORPUS.glob("*.xz"))

pytestmark = [pytest.mark.slow, pytest.mark.outside_data(CORPUS)]


@pytest.mark.parametrize("name", sample(FILES, every=3))
def test_export_imports_with_the_stated_counts(name):
    data = lzma.decompress((CORPUS / f"{name}.xz").read_bytes())
    row = re.search(rf"^\| `{re.escape(name)}` \|(.*)", (CORPUS / "README.md").read_text(), re.MULTILINE)
    stated = re.findall(r"\d+", row[1])
    draft = read_scl(data, name, instance="1", **({"controls": "*"} if int(stated[-1]) else {}))
    assert re.findall(r"\d+", draft.remarks[-1].text) == stated
    assert len(draft.devices) == int(stated[1])
    assert validate_files(render_files(draft, driver="iec61850")) == []
