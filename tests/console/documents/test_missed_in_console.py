"""Catching up with missed documents, and discarding them, in the console."""

from __future__ import annotations

import pytest

from tests.console.api_client import ApiClient
from tests.console.documents_site import start_with_documents
from tests.system.documents.document_rig import command, count_delivered_files, drop, message
from tests.system.waiting import until

pytestmark = pytest.mark.interop


def count(console, outcome):
    return len(ApiClient(console, "vera")("GET", f"documents?for=away&outcome={outcome}").json["documents"])


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("site")


@pytest.fixture(scope="module")
def console(plant, folder):
    site = start_with_documents(
        folder,
        plant,
        lambda config: config["documents"]["destinations"]["away"].update(optional=True, max="1MB"),
    )
    yield site
    site.kill()
    site.gateway.kill()


def test_operators_catch_up_and_engineers_discard(console, folder, open_page):
    for number in range(3):
        drop(folder / "ward", f"{number}.hl7", message("ADT^A08", number, 600_000))
    until(lambda: count(console, "missed") == 2, "the missed documents")
    (folder / "away").mkdir()
    command(console.gateway, "release", "away")
    until(lambda: count(console, "delivered") == 1, "the queued document")
    page = open_page("otto", "documents")
    assert "2 missed while the queue was full" in page.inner_text("#queues")
    assert page.inner_text("#found .missed").startswith("away: missed")
    page.click("[aria-label='Catch up: away']")
    page.click("dialog[open] button.main")
    until(lambda: len(count_delivered_files(folder / "away")) == 2, "the document that fits")
    assert ApiClient(console, "otto")("DELETE", "documents/queues/away/missed?all=true").code == 403
    page = open_page("erik", "documents")
    page.click("[aria-label='Discard 1 missed: away']")
    page.click("dialog[open] button.main")
    until(lambda: count(console, "deleted") == 1, "the discarded document")
    assert {"catch-up", "dismiss"} <= {record["did"] for record in console.gateway.audit("documents")}
