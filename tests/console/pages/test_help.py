"""Help serves the built manual with its own policy, and forms link to it."""

from __future__ import annotations

import json
import posixpath
import re
import subprocess

import pytest

from gateway.config.editing.forms import describe_forms
from gateway.console import help_pages
from gateway.pipeline.plan.kinds import kinds
from tests.console import console_in_memory
from tests.console.form_rig import FORM, fill, open_form
from tests.support.virtual_time import run
from tests.system.waiting import ROOT


@pytest.fixture
def get(tmp_path, monkeypatch):
    """Return a function that requests a path from a console whose site is `tmp_path/site`."""
    monkeypatch.setattr(help_pages, "SITES", (tmp_path / "site",))

    async def request(path, cookie="gateway-session=of-vera", **headers):
        app = console_in_memory.console(tmp_path)
        console_in_memory.Gateway().connect_console(app)
        return await console_in_memory.send_request(app, "GET", path, cookie=cookie, **headers)

    return lambda path, **headers: run(request(path, **headers))


@pytest.fixture
def small_site(tmp_path):
    (tmp_path / "site").mkdir()
    (tmp_path / "site/index.html").write_text("home")
    (tmp_path / "site/topics.json").write_text('{"links": "a.html", "links/b": "b.html#keys"}')
    (tmp_path / "outside.html").write_text("outside")


def test_help_says_how_to_build_a_missing_site(get):
    assert b"script/manual" in get("/help?topic=links").body


def test_pages_need_a_login_and_have_their_own_policy(get, small_site):
    assert "login" in get("/help/", cookie="").headers["location"]
    response = get("/help/")
    assert response.body == b"home"
    policy = response.headers["content-security-policy"]
    assert "form-action 'none'" in policy
    assert "unsafe" not in policy
    assert get("/help/", if_none_match=response.headers["etag"]).code == 304


@pytest.mark.slow
def test_only_files_of_the_site_are_served(get, small_site, tmp_path):
    for name in ("../outside.html", f"{tmp_path}/outside.html", "index.html/a", "%00.html"):
        assert get(f"/help/{name}").code == 404, name


@pytest.mark.slow
def test_topics_fall_back_to_their_section_and_to_the_home_page(get, small_site):
    for topic, url in {"links/b": "b.html#keys", "links/plugin": "a.html", "other": "index.html"}.items():
        assert get(f"/help?topic={topic}").headers["location"] == f"help/{url}"


@pytest.fixture(scope="module")
def built_site():
    subprocess.run([ROOT / "script/manual"], check=True)
    return ROOT / "build/manual"


@pytest.mark.interop
@pytest.mark.timeout(600)
class TestBuiltSite:
    def test_pages_refer_only_to_files_of_the_site_and_have_no_inline_code(self, built_site):
        files = {path.relative_to(built_site).as_posix() for path in built_site.rglob("*")}
        assert {"index.html", "drivers/modbus/index.html", "clients/go/index.html"} <= files
        for name in (name for name in files if name.endswith(".html")):
            text = (built_site / name).read_text()
            assert not re.search(r"<script>|<style|<[^<>]* style=", text), name
            for tag, url in re.findall(r'<(\w+)[^<>]* (?:href|src)="([^"#]+)', text):
                if tag != "a" or ":" not in url:
                    assert posixpath.normpath(f"{name}/../{url}") in files, (name, url)

    def test_every_form_and_linked_field_has_a_topic(self, built_site):
        topics = json.loads((built_site / "topics.json").read_text())
        forms = describe_forms(kinds())
        fields = [field for group in forms.groups.values() for field in group.fields if field.manual]
        assert {*forms.sections, *(field.manual for field in fields)} - topics.keys() == set()
        used = {f"{field.manual}/{field.key}" for field in fields}
        assert {topic for topic in topics if ".md/" in topic} - used == set()

    def test_server_form_opens_the_section_about_servers(self, built_site, open_page):
        page = open_page("anna", "connections")
        open_form(page, kind="server")
        fill(page, {"driver": "modbus"})
        page.goto(page.get_attribute(f"{FORM} a:text-is('Help')", "href"))
        assert page.text_content(":target") == "Server"

    def test_form_opens_its_section_and_the_search_finds_another(self, built_site, open_page):
        page = open_page("anna", "connections")
        open_form(page, kind="uplink")
        assert page.locator(f"{FORM} a[href$='slow-lines.md%2Fbudget']").count() == 1
        fill(page, {"kind": "postgres"})
        page.goto(page.get_attribute(f"{FORM} a:text-is('Help')", "href"))
        assert page.text_content(":target") == "PostgreSQL"
        page.fill("#site-search", "How do I use swinging doors?")
        page.click("#site-results a[href*='send/slow-lines']")
        page.wait_for_url("**/help/send/slow-lines.html*")
        page.fill("#site-search", "dicom xyzzy")  # loads the index
        page.wait_for_selector("#site-results a")
        assert page.text_content("#site-results p").endswith("Not in the manual: xyzzy")
        for query, section in {
            "anonymize dicom": "dicom/index.html#de-identification",
            "reprocess errored messages": "document-resending.html",
            "send data only on change": "publishing.html#sending-on-change",
            "store and forward": "publishing.html#buffering",
            "OPCUA event subscription": "#subscribing-to-events",
            "how to write data to PLC": "send/commands.html",
            "modbus write boolean to word": "#writing-one-bit-of-a-register",
            "opc da": "unsupported.html",
            "bacnet relinquish": "#writing-and-releasing",
            "monthly consumption": "operate/consumption.html",
            "billing": "operate/consumption.html",
            "CT ratio": "everyday-jobs.html#apply-a-ct-ratio",
            "supported meters": "supported-devices.html",
            "Huawei": "supported-devices.html#huawei",
            "Eastron SDM630": "supported-devices.html#eastron",
            "downgrade": "upgrading.html#downgrade",
            "upgrade": "upgrading.html",
            "0.2.0": "upgrading.html",
            "release notes": "CHANGELOG.html",
            "reverse proxy": "console.html#behind-a-proxy",
            "center": "control-centre.html",
            "StatusBadSessionIDInvalid": "opcua/index.html#quality-and-outages",
            "sparkplug keepalive": "#connecting-to-the-broker",
            "replicating acknowledgments": "redundancy.html#shared-state",
            "source time stamp": "opcua/index.html#reads-and-writes",
        }.items():
            urls = page.evaluate(
                "query => new ManualSearch(manualSections).find(query).sections.map(found => found.url)",
                query,
            )
            assert any(section in url for url in urls[:5]), query
