"""In an installation without the extras of some protocols, the forms name the extra."""

import os

import pytest

from tests.console.console_process import start_site
from tests.console.form_rig import FORM, choose_device, fill, run_test
from tests.system.process import no_tracebacks
from tests.system.waiting import ROOT

pytestmark = [pytest.mark.interop, pytest.mark.timeout(240)]


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    hiding = tmp_path_factory.mktemp("hiding")
    (hiding / "sitecustomize.py").write_text("import sys\nsys.modules.update(asyncua=None, snap7=None)\n")
    site = start_site(tmp_path_factory.mktemp("site"), plant, python_path=f"{hiding}{os.pathsep}{ROOT}")
    site.gateway.await_good()
    yield site
    site.kill()
    site.gateway.kill()
    no_tracebacks([site.gateway])


def test_the_list_the_test_and_find_tags_name_the_extra(open_page):
    page = open_page("erik", "devices?add=device")
    page.wait_for_selector("[data-choice=opcua]")
    marks = page.locator("#device-catalogue .protocols small").all_inner_texts()
    assert sorted(marks) == ["needs the extra opcua", "needs the extra s7"]
    choose_device(page, "opcua")
    fill(page, {"name": "press", "link.url": "opc.tcp://127.0.0.1:1"})
    outcome, text = run_test(page)
    assert outcome == "failed"
    assert "install 'edge-gateway[opcua]'" in text
    page.click(f"{FORM} button.main")
    page.wait_for_selector("text=press cannot be read: found no package asyncua, expected the extra opcua")
