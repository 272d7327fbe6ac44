"""Previews, overrides and their audit records, in the console and on the command line."""

from __future__ import annotations

import pytest

from tests.console.api_client import ApiClient
from tests.console.documents_site import start_with_documents
from tests.system.documents.document_rig import command, drop
from tests.system.waiting import until

pytestmark = pytest.mark.interop


def listed(console):
    return ApiClient(console, "vera")("GET", "documents?outcome=delivered").json["documents"][::-1]


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    """`away` has a skipped merge of a patient, a later update in its queue, and no route for the scan."""
    folder = tmp_path_factory.mktemp("site")
    site = start_with_documents(folder, plant)
    for number, source in enumerate(("ward", "ward", "scans"), 1):
        event, merged = (b"A40", b"MRG|6\r") if number == 1 else (b"A08", b"")
        message = b"MSH|^~\\&|HIS|H|||||ADT^%b|C%d|P|2.5\rPID|||7\r%b" % (event, number, merged)
        drop(folder / source, f"{number}.hl7", message)
        until(lambda count=number: len(listed(site)) == count, "the document")
    command(site.gateway, "skip", "away")
    yield site
    site.kill()
    site.gateway.kill()


def test_dialogs_name_the_later_version_and_offer_to_resend_it(console, open_page):
    first, second, _ = (document["id"] for document in listed(console))
    for path, button, start in (
        ("documents", "Resend 1: away", f"{first} is held back"),
        (f"documents/{first}", "Resend to away", "Warning"),
    ):
        page = open_page("otto", path)
        page.click(f"[aria-label='{button}']")
        text = page.inner_text(".resend-preview .notice")
        assert text.startswith(f"{start}: the receiver has a later version of the patient in {second}")
        assert page.is_enabled("dialog[open] button.main")
        page.check("[name=with_later_versions]")
        page.wait_for_selector("text=Documents that will be sent: 2.")
    unwarned = {"do": "retry", "ids": [first], "warned_of": []}  # as after a preview that preceded the update
    assert (
        "has a new warning"
        in ApiClient(console, "otto")("PUT", "documents/queues/away", unwarned).json["detail"]
    )
    assert listed(console)[0]["outcomes"]["away"]["state"] == "refused"
    assert (
        ApiClient(console, "otto")("PUT", "documents/queues/away", {"do": "hold", "preview": True}).code
        == 400
    )
    with page.expect_response(lambda response: response.request.method == "PUT"):
        page.click("dialog[open] button.main")
    assert console.gateway.audit("documents")[-1]["with_later_versions"]
    assert listed(console)[0]["outcomes"]["away"]["state"] == "waiting"


def test_overrides_are_explicit_and_audited(console):
    gateway = console.gateway
    first, _, scan = (document["id"] for document in listed(console))
    preview = command(gateway, "replay", "away", "--for", "archive", "--preview").splitlines()
    assert preview[0].startswith("2 documents would be requeued for away; 1 omitted without a route")
    assert [line.split()[1] for line in preview[2:5]] == ["send", "send", "omit"]
    assert command(gateway, "replay", "away", "--outcome", "missed").startswith("0 documents requeued")
    for words, option, key, id_ in (
        (("away", "--source", "scans"), "--ignore-routes", "sent_unrouted", scan),
        (("archive", "--where", "MSH-10=C1"), "--allow-outdated", "sent_outdated", first),
    ):
        assert command(gateway, "replay", *words).startswith("0 documents requeued")
        assert command(gateway, "replay", *words, option).startswith("1 document requeued")
        assert gateway.audit("documents")[-1][key] == [id_]
    assert "1 outside the routes" in command(gateway, "log", scan)
