"""The import dialog with a signal list."""

from __future__ import annotations

import pytest

from tests.console.console_process import start_site
from tests.console.page_rig import FIND, SCRIPT
from tests.support.peers import require

pytestmark = pytest.mark.interop
SAVE = "#tag-import button.main"


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    def add_server(config):
        config["links"]["centre"] = {"driver": "iec104", "role": "server", "listen": "127.0.0.1:0"}
        points = {"oven/r2": {"at": 100, "type": "float"}}
        config["expose"] = [{"link": "centre", "common_address": 1, "points": points}]

    site = start_site(tmp_path_factory.mktemp("site"), plant, add_server)
    yield site
    site.kill()
    site.gateway.kill()


def test_moves_and_commands_must_be_ticked(open_page, console, tmp_path):
    require("axe-core")
    page = open_page("erik", "devices", bypass_csp=True)
    page.click("[data-action=import]")
    with page.expect_download() as download:
        page.click("#tag-import button:text('Download a template')")
    download.value.save_as(file := tmp_path / "template.xlsx")
    page.set_input_files("#tag-import [name=file]", file)
    page.wait_for_selector("#tag-import :text('There is nothing to import')")

    heads = "tag;centre address;centre type;centre command address\n"
    (file := tmp_path / "wrong.csv").write_text(f"{heads}oven/<b>x</b>;1;float;\n")
    page.set_input_files("#tag-import [name=file]", file)
    page.wait_for_selector("#tag-import td:has-text('oven/<b>x</b>')")
    assert page.is_disabled(SAVE)

    rows = "oven/r2;0.0.101;float;\noven/sp;200;scaled;5200\noven/r4;300;float;5300\n"
    (file := tmp_path / "list.csv").write_text(heads + rows)
    page.set_input_files("#tag-import [name=file]", file)
    page.select_option("#tag-import [name=octets]", "high-first")
    page.check("#tag-import [name=moves]")
    assert page.is_disabled(SAVE)
    page.add_script_tag(path=SCRIPT)
    assert page.evaluate(FIND, None) == []
    page.check("#tag-import [name=keep]")
    page.wait_for_selector("#tag-import li:has-text('kept: moves from 100')")
    assert page.is_disabled(SAVE)
    page.check("#tag-import [name=confirm_outputs]")
    page.click(SAVE)
    page.wait_for_selector("#draft-bar[data-state=draft]")
    entries = console.client("erik")("GET", 'config/entries?path=["expose",0,"points"]').json["entries"]
    assert {entry["key"]: entry["value"] for entry in entries} == {
        "oven/r2": {"at": 100, "type": "float"},
        "oven/sp": {"at": 200, "type": "scaled", "write": True, "command_at": 5200},
        "oven/r4": {"at": 300, "type": "float"},
    }
