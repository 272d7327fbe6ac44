"""A year's bill with a move in mid-month and a replaced meter, in a browser and on the command line."""

from __future__ import annotations

import csv
import io
import json
import re
from datetime import datetime, timedelta

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from tests.console.console_process import start_site
from tests.console.form_rig import apply_draft
from tests.console.page_rig import FIND, SCRIPT
from tests.features.consumption.consumption_rig import copy_journal
from tests.features.consumption.tenant_model import TenantBuilding, tenant_config
from tests.pipeline.journal.meter_model import ZONE
from tests.pipeline.journal.recorded_building import RecordedBuilding
from tests.support.peers import require
from tests.system.process import no_tracebacks

pytestmark = pytest.mark.interop

END = (datetime.now(ZONE).date() - timedelta(days=2)).replace(day=1)
START = END.replace(year=END.year - 1)
MOVE = (START + timedelta(days=130)).replace(day=16)


@pytest.fixture(scope="module")
def building():
    days, moves = (END - START).days, [(MOVE - START).days]
    events = {"incidents": ["used meter"], "move_days": moves, "eventful": ["flat-1/energy"]}
    return TenantBuilding(1, START.isoformat(), days, scan_s=3600, **events)


@pytest.fixture(scope="module")
def console(plant, building, tmp_path_factory):
    def change(config):
        config |= tenant_config(f"127.0.0.1:{plant.port}") | {"scan": {"normal": "5s"}}
        config["bills"] = {"building": "Mill Lane 4", "sender": "Estate office\nMarket Square 1"}
        config["devices"]["flat-1"]["tags"]["energy"]["meter"]["number"] = "00112233"

    folder = tmp_path_factory.mktemp("site")
    copy_journal(RecordedBuilding(building, keep_days=30), folder / "state/journal")
    site = start_site(folder, plant, change)
    yield site
    site.kill()
    site.gateway.kill()
    assert "Traceback" not in site.log, site.log
    no_tracebacks([site.gateway])


def command(console, *arguments):
    result = CliRunner().invoke(cli, [*arguments, "--state", str(console.gateway.state)])
    assert result.exit_code == 0, result.output
    return result


def fill_in(page, entry):
    page.click("#add-entry")
    page.select_option("[name=kind]", entry["kind"])
    [tag] = entry["tag"]
    page.select_option("[name=tag]", tag.replace("flat-", "Flat ") if "*" in tag else tag)
    for name in entry.keys() - {"kind", "tag"}:
        page.fill(f"#entry-dialog [name={name}]", str(entry[name]))


@pytest.mark.long  # tests/features/consumption has the figures without a browser
def test_an_engineer_bills_a_year(open_page, console, building):
    require("axe-core")
    page = open_page(
        "anna", "consumption", viewport={"width": 1280, "height": 900}, locale="en-GB", bypass_csp=True
    )
    page.click(".usage-lengths a:text-is('Range')")
    page.fill("[name=from]", START.isoformat())
    page.fill("[name=to]", (START - timedelta(days=1)).isoformat())
    page.click("#range button")
    page.wait_for_selector("#range-problem:text-is('The last day is before the first day.')")
    page.fill("[name=to]", (END - timedelta(days=1)).isoformat())
    page.click("#range button")
    page.wait_for_url("**from=*")
    page.click("a:text-is('Entries')")
    page.click("text=Flats …")
    for flat in building.moves:
        page.fill(f"[data-device={flat}]", flat.replace("flat-", "Flat "))
    with page.expect_navigation():
        page.click("#flats-dialog .main")
    apply_draft(page)
    page.reload()
    assert len(building.entries) + 2 <= 8  # with the forms that assign the flats and apply them
    for entry in building.entries:
        fill_in(page, entry)
        with page.expect_navigation():
            page.click("#entry-dialog .main")
    assert page.locator("#entries tbody tr").count() == len(building.entries)
    replacement = building.entries[1]
    fill_in(page, replacement | {"old_reading": replacement["old_reading"] * 10})
    page.click("#entry-dialog .main")
    page.wait_for_selector("#entry-dialog [role=alert]:has-text('does not fit')")
    page.wait_for_selector(f"#nearby:has-text('{replacement['day']}')")
    assert page.is_visible("#entry-dialog [name=confirm]")
    page.add_script_tag(path=SCRIPT)
    assert page.evaluate(FIND, None) == []
    page.click("#entry-dialog [data-cancel]")
    with page.expect_navigation():
        page.click("a:text-is('Back to Consumption')")
    assert page.locator("#meters tbody tr").count() == 6
    assert page.locator(".usage-chart li").count() == 12

    with page.expect_navigation():
        page.click("a:text-is('By tenant')")
    true = {
        (name, tenant): amount
        for name in building.meters
        for tenant, amount in building.tenancies(name).items()
    }
    with page.expect_download() as download:
        page.click("[data-csv] >> nth=0")
    content = download.value.path().read_bytes()
    rows = list(csv.DictReader(io.StringIO(content.decode("utf-8-sig"))))
    assert {(row["meter"], row["tenant"]): float(row["consumption"]) for row in rows} == pytest.approx(
        true, abs=0.006
    )
    arguments = [
        "consumption",
        "--from",
        START.isoformat(),
        "--to",
        str(END - timedelta(days=1)),
        "--tenants",
    ]
    assert command(console, *arguments, "--csv").stdout_bytes == content
    assert "Replaced on" in command(console, *arguments).stdout
    for path in ("/metrics", "/v1/status", "/v1/points", "/v1/consumption", "/v1/consumption/entries"):
        assert b"Tenant" not in console.gateway.get(path).body, path

    assert [row for row in rows if row["state"] != "exact"] == []
    page.click("a:text-is('Sheets …')")
    page.click("a:text-is('Deutsch')")
    page.wait_for_selector(".bill[lang=de]")
    page.evaluate("window.print = () => { window.printed = true; }; 0")
    page.click("#print")
    assert page.evaluate("window.printed")
    page.add_script_tag(path=SCRIPT)
    assert page.evaluate(FIND, None) == []
    assert (
        page.locator(f".bill:has-text('Nr. 00112233'):has-text('Nr. {replacement['number']}')").count() >= 1
    )
    assert not re.search("flat-\\d+/|≈", page.inner_text("#sheets"))
    page.set_viewport_size({"width": 360, "height": 700})
    assert page.evaluate("document.documentElement.scrollWidth") <= 360
    page.emulate_media(media="print")
    sheets = [re.findall(r"Tenant \d of flat-\d+", text) for text in page.locator(".bill").all_inner_texts()]
    assert [{*names} for names in sheets] == [
        {f"Tenant {n} of flat-{flat}"} for n in (0, 1) for flat in (1, 2, 10)
    ]
    page.evaluate("document.querySelector('#sheets input').checked = false")
    assert len(re.findall(rb"/Type /Page\b(?!s)", page.pdf(format="A4"))) == len(sheets) - 1


def test_a_command_adds_an_entry_that_an_engineer_withdraws_and_both_are_audited(open_page, console):
    added = command(console, "meter-entries", "add", "leave-out", START.isoformat(), "flat-1/water", "--json")
    [key] = [entry["id"] for entry in json.loads(added.stdout)["entries"]]
    assert key in command(console, "meter-entries").stdout
    page = open_page("vera", "consumption/entries")
    assert "Left out" in page.inner_text("#entries")
    assert page.locator("#add-entry, [data-withdraw]").count() == 0
    page = open_page("anna", "consumption/entries")
    page.click(f"[data-withdraw='{key}']")
    with page.expect_navigation():
        page.click("#withdraw-dialog .main")
    assert key not in command(console, "meter-entries").stdout
    audit = "".join(
        path.read_text() for path in (console.gateway.state / "audit").rglob("access*") if path.is_file()
    )
    assert len(re.findall("(?:add|withdraw) meter entry.*flat-1/water: Left out", audit)) == 2


def test_a_table_of_readings_is_imported_by_a_form_and_by_a_command(open_page, console, tmp_path):
    (file := tmp_path / "readings.csv").write_text(f"meter,day,reading\nflat-2/water,{MOVE},1.5\n")
    page = open_page("anna", "consumption/entries")
    page.click("text=Import readings …")
    page.set_input_files("[name=file]", file)
    page.click("#import-dialog .main")
    page.wait_for_selector("#import-dialog [role=alert]:has-text('Row 2: the entry does not fit')")
    page.check("#import-dialog [name=confirm]")
    with page.expect_navigation():
        page.click("#import-dialog .main")
    assert "Read by hand" in page.inner_text("#entries")
    added = json.loads(command(console, "meter-entries", "import", str(file), "--confirm", "--json").stdout)
    command(console, "meter-entries", "withdraw", *(entry["id"] for entry in added["entries"]))
    assert "Read by hand" not in command(console, "meter-entries").stdout
