"""The dialogs that export and import tags."""

from __future__ import annotations

import pytest

from tests.console.page_rig import FIND, SCRIPT
from tests.support.peers import require

pytestmark = pytest.mark.interop


def test_export_edit_and_import(open_page, tmp_path):
    require("axe-core")
    page = open_page("erik", "devices", bypass_csp=True)
    page.click("[data-action=export]")
    with page.expect_download() as download:
        page.click("#tag-export button:text('CSV')")
    download.value.save_as(file := tmp_path / "tags.csv")
    device, tag, *_ = file.read_text().splitlines()[1].split(",")

    page.click("[data-action=import]")
    page.set_input_files("#tag-import [name=file]", file)
    page.wait_for_selector("#tag-import :text('There is nothing to import')")
    (file := tmp_path / "wrong.csv").write_text(f"device;tag;expr\n{device};<b>x</b>;1\n")
    page.set_input_files("#tag-import [name=file]", file)
    page.wait_for_selector("#tag-import td:has-text('<b>x</b>')")
    assert page.is_disabled("#tag-import button.main")
    table = f"device;tag;description;device.link;device.unit\n{device};{tag};Počet;;\nspare;;;plc;77\n"
    (file := tmp_path / "new.csv").write_text(table, "cp1250")
    page.set_input_files("#tag-import [name=file]", file)
    page.select_option("#tag-import [name=encoding]", "cp1252")
    page.wait_for_selector("#tag-import samp:text('Poèet')")
    page.select_option("#tag-import [name=encoding]", "cp1250")
    page.wait_for_selector("#tag-import .result :is(li:has-text('Počet'), .bad)")
    assert "1 device to create" in page.inner_text("#tag-import .result")
    page.add_script_tag(path=SCRIPT)
    assert page.evaluate(FIND, None) == []
    try:
        page.click("#tag-import button.main")
        page.wait_for_selector("#draft-bar[data-state=draft]")
    finally:  # other tests share the site
        static = page.evaluate("new URL('.', document.querySelector('link[rel=stylesheet]').href).href")
        discard = "async (url) => (await import(url)).api('DELETE', 'config/draft')"
        page.evaluate(discard, f"{static}console.js")


def test_file_above_the_limit_names_the_command(open_page, tmp_path):
    (file := tmp_path / "station.scd").write_text(f"<SCL>{' ' * (17 << 20)}</SCL>")
    page = open_page("erik", "devices")
    page.click("[data-action=import]")
    page.set_input_files("#tag-import [name=file]", file)
    text = page.inner_text("#tag-import .bad")
    assert "limit of 16 MiB. Use the command: gateway import scl FILE" in text
