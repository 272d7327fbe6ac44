"""Pages and panels of installed features, including ones that fail."""

import asyncio
from contextlib import contextmanager

import pytest

from gateway.console.page_list import all_parts
from tests.console.console_in_memory import Gateway, console, send_request
from tests.support.declared_limits import reaches
from tests.support.feature_packages import on_path, write_package

pytestmark = pytest.mark.slow

FEATURE = "from gateway.core.feature import Feature\nFEATURE = Feature(contract=1, pages=('pages:PAGES',))"
PAGES = """
from gateway.console.page import Page, Panel

async def show(request):
    return {"text": %s}

PAGES = (
    Page(path="%s", template="note.html", show=show, menu="Note", section="note"),
    Panel(slot="tag-details", template="note_panel.html", show=show),
)
"""
FILES = {
    "feature.py": FEATURE,
    "pages.py": PAGES % ("'<b>'", "/note"),
    "templates/note.html": '{% extends "layout.html" %}{% block content %}page {{ text }}{% endblock %}',
    "templates/note_panel.html": "panel {{ text }} of {{ row.name }}",
    "static/note.js": "// note",
}
STATUS = {
    "version": "1",
    "uptime_s": 1,
    "config_version": "abc",
    "interventions": [],
    "changes": [],
    "actions": [],
    "alarms": [],
}


@contextmanager
def installed_feature(folder, files):
    write_package(folder, "note", FILES | files)
    all_parts.cache_clear()
    try:
        with on_path(folder):
            yield
    finally:
        all_parts.cache_clear()


def get(folder, path, **settings):
    async def main():
        app = console(folder)
        Gateway(lambda _: (200, STATUS)).connect_console(app, **settings)
        response = await send_request(app, "GET", path, cookie="gateway-session=of-anna")
        return response.code, response.body.decode()

    return asyncio.run(main())


def test_a_feature_adds_a_page_a_panel_and_a_script(tmp_path):
    with installed_feature(tmp_path, {}):
        assert "page &lt;b&gt;" in get(tmp_path, "/note")[1]
        assert "panel &lt;b&gt; of oven/0" in get(tmp_path, "/tags/oven/0")[1]
        assert get(tmp_path, "/static/0/note.js") == (200, "// note")
        assert ">Note</a>" not in get(tmp_path, "/system")[1]
        assert ">Note</a>" in get(tmp_path, "/system", sections=("note",))[1]


@pytest.mark.parametrize(
    ("files", "reason"),
    [
        ({"pages.py": "1 / 0"}, "feature note failed to load: ZeroDivisionError"),
        ({"pages.py": "PAGES = (1,)"}, "feature note has int among its pages"),
        (
            {"pages.py": PAGES % ("''", "/tags")},
            "feature note defines the page /tags, which already exists in the console",
        ),
        (
            {"static/console.js": ""},
            "feature note defines the file static/console.js, which already exists in the console",
        ),
    ],
)
def test_unusable_pages_are_reported_and_skipped(tmp_path, files, reason):
    with installed_feature(tmp_path, files):
        assert get(tmp_path, "/note")[0] == 404
        assert reason in get(tmp_path, "/system")[1]


@pytest.mark.parametrize(
    "files", [{"pages.py": PAGES % ("1 / 0", "/note")}, {"templates/note_panel.html": "{{ undefined }}"}]
)
def test_failing_panel_does_not_break_page(tmp_path, files, caplog):
    with installed_feature(tmp_path, files):
        code, page = get(tmp_path, "/tags/oven/0")
    assert code == 200
    assert "The feature note failed to show this panel." in page
    assert [record.feature for record in caplog.records if record.exc_info] == ["note"]


def declaring(part, body="return {'text': 'x'}"):
    """Return the files of a feature with one part, whose callback `show` has this body."""
    source = f"""
import asyncio
from functools import partial
from gateway.console.page import Page, Panel, SystemEntry

async def show(request):
    {body}

page = partial(Page, path="/note", template="note.html", show=show, menu="Note")
panel = partial(Panel, slot="tag-details", template="note_panel.html", show=show)
PAGES = ({part},)
"""
    return {"pages.py": source}


@pytest.mark.parametrize(
    ("part", "reason"),
    [
        ("page(role='admin')", "role must be one of"),
        ("page(path='note')", "path must start with a slash"),
        ("page(path='/note/{id:integer}')", "path has a parameter of an unknown type"),
        ("page(path='/note/{id}/{id}')", "Duplicated param name"),
        ("page(order='50')", "order must be int, not str"),
        ("page(system='Note')", "system must be SystemEntry, not str"),
        ("panel(slot='tag')", "slot must be one of"),
    ],
)
def test_invalid_declaration_is_reported_and_skipped(tmp_path, part, reason):
    with installed_feature(tmp_path, declaring(part)):
        assert get(tmp_path, "/note")[0] == 404
        code, page = get(tmp_path, "/system")
    assert code == 200
    assert "feature note has an invalid" in page
    assert reason in page


FAILURES = ["1 / 0", "raise asyncio.CancelledError", "raise SystemExit", "await asyncio.Event().wait()"]


@reaches("gateway.console.page.PART_TIMEOUT_S")
@pytest.mark.parametrize("body", [*FAILURES, "return None", "return {'text': 'x', 'headline': 1}"])
def test_a_page_is_shown_without_a_panel_that_fails_or_hangs(tmp_path, monkeypatch, body):
    monkeypatch.setattr("gateway.console.page.PART_TIMEOUT_S", 0.3)
    with installed_feature(tmp_path, declaring("panel()", body)):
        code, page = get(tmp_path, "/tags/oven/0")
    assert code == 200
    assert "The feature note failed" in page


@pytest.mark.parametrize("body", FAILURES)
def test_the_system_page_omits_an_entry_whose_condition_fails(tmp_path, monkeypatch, caplog, body):
    monkeypatch.setattr("gateway.console.page.PART_TIMEOUT_S", 0.3)
    with installed_feature(tmp_path, declaring("page(system=SystemEntry('Note', 'all notes', show))", body)):
        code, page = get(tmp_path, "/system")
    assert code == 200
    assert "versions and licences" in page
    assert "all notes" not in page
    assert "/note" in [record.page for record in caplog.records if record.exc_info]


def test_a_path_parameter_does_not_shadow_other_pages(tmp_path):
    with installed_feature(tmp_path, declaring("page(path='/{name}', order=-1)")):
        assert "page x" in get(tmp_path, "/other")[1]
        assert "<h1>System</h1>" in get(tmp_path, "/system")[1]
        paths = [page.path for page in all_parts().routed]
        assert paths.index("/alarms") < paths.index("/{name}")
