"""Documents in the console: who sees that they are there, who may look into them, and that nothing leaks."""

from __future__ import annotations

import random
import re
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from gateway.api.users.store import UserStore
from gateway.core.document import DOCUMENT_BYTES_MAX
from tests.api.roles import FOR_READERS
from tests.console.api_client import ApiClient
from tests.console.asking import ask
from tests.console.console_process import Console
from tests.console.documents_site import start_with_documents
from tests.patience import patience
from tests.system.document_rig import drop
from tests.system.plant import Plant
from tests.system.waiting import until

pytestmark = pytest.mark.interop

FAMILY, NUMBER, STREET = "Quimbleford", "886420133", "Larkspur"
PLANTED = re.compile(f"{FAMILY}|{NUMBER}|{STREET}".encode(), re.IGNORECASE)


def message(number: int, kind: str = "ADT^A01") -> bytes:
    """About a patient whose name is nowhere else."""
    return (
        f"MSH|^~\\&|HIS|WARD|LAB|CLINIC|20260101||{kind}|C{number}|P|2.5\r"
        f"PID|1||{NUMBER}^^^HIS||{FAMILY}^Ottoline|||F|||{STREET} 7\rZXY|a\\T\\b\r"
    ).encode()


@pytest.fixture(scope="module")
def console(plant: Plant, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Console]:
    """Three messages, a resource and a picture came in."""
    folder = tmp_path_factory.mktemp("site")
    made = start_with_documents(folder, plant)
    for number in range(3):
        drop(folder / "ward", f"{FAMILY}-{number}.hl7", message(number))
    drop(folder / "fhir", f"{NUMBER}.json", f'{{"resourceType":"Patient","id":"{NUMBER}","x":1.50}}'.encode())
    drop(folder / "scans", f"{FAMILY}.png", b"\x89PNG\0\0")
    vera = ApiClient(made, "vera")
    until(lambda: len(vera("GET", "documents?outcome=delivered").json["documents"]) == 5, "documents")
    yield made
    made.kill()
    made.gateway.kill()


def ids(console: Console) -> dict[str, str]:
    """Label or type → id, of the newest."""
    found = ApiClient(console, "vera")("GET", "documents").json["documents"]
    return {one["label"].partition(" ")[0] or one["type"]: one["id"] for one in reversed(found)}


def may_look(console: Console, name: str, *, is_allowed: bool = True) -> None:
    said = ApiClient(console, "anna")("PATCH", f"users/{name}", {"reads_documents": is_allowed})
    assert said.json["reads_documents"] is is_allowed


def test_everybody_sees_what_became_of_documents_and_nothing_of_patients(console: Console) -> None:
    vera = ApiClient(console, "vera")
    first = vera("GET", "documents?limit=2").json
    second = vera("GET", f"documents?limit=3&before={first['next']}").json
    assert [len(one["documents"]) for one in (first, second)] == [2, 3]
    assert second["next"] is None
    whole = vera("GET", "documents")
    assert whole.json["documents"] == first["documents"] + second["documents"]
    assert not PLANTED.search(whole.body)
    ward = vera("GET", "documents?source=ward&for=away&outcome=waiting&from=-1h&find=adt").json["documents"]
    assert [one["label"] for one in ward] == [f"ADT^A01 C{number} from WARD" for number in (2, 1, 0)]
    assert vera("GET", f"documents/{ward[0]['id']}").json == ward[0]
    assert vera("GET", "documents?from=soon").code == 400
    assert vera("GET", "documents/1/1").code == 404


def test_no_role_includes_the_right_to_look_and_each_look_is_written_down(console: Console) -> None:
    known = ids(console)
    place = f"documents/{known['ADT^A01']}"
    epoch, number = known["ADT^A01"].split("/")
    for name in ("anna", "otto"):
        for route in FOR_READERS:
            method, path = route.format(epoch=epoch, number=number).split(" /")
            said = ApiClient(console, name)(method, path)
            assert said.code == 403
            assert "a right of its own" in said.json["detail"]
            assert not PLANTED.search(said.body)
    may_look(console, "vera")
    vera = ApiClient(console, "vera")
    said = vera("GET", f"{place}/content")
    fields = {
        one["place"]: (one.get("name"), one["text"]) for part in said.json["parts"] for one in part["fields"]
    }
    assert fields["PID-5"] == ("Patient name", f"{FAMILY}^Ottoline")
    assert fields["ZXY-1"] == (None, "a&b")
    assert vera("GET", f"{place}/original").body == message(int(fields["MSH-10"][1][1:]))
    resource = vera("GET", f"documents/{known['Patient']}/content").json
    assert resource["text"] == f'{{\n  "resourceType": "Patient",\n  "id": "{NUMBER}",\n  "x": 1.50\n}}'
    picture = vera("GET", f"documents/{known['file']}/content").json
    assert (picture["text"], picture["parts"]) == ("", [])
    erik = ApiClient(console, "erik")
    until(lambda: b'"received"' in erik("GET", f"{place}/history").body, "its arrival in the audit")
    history = erik("GET", f"{place}/history")
    events = [(one["did"], one.get("by"), one.get("outcome")) for one in history.json["events"]]
    assert events[0][0] == "received"
    assert ("show", "otto", "failed") in events
    assert events[-2:] == [("show", "vera", "done")] * 2
    assert not PLANTED.search(history.body)
    may_look(console, "vera", is_allowed=False)
    assert vera("GET", f"{place}/content").code == 403


def test_texts_in_documents_are_found_by_those_who_may_look(console: Console) -> None:
    vera = ApiClient(console, "vera")
    search = {"where": {"PID-3": NUMBER}, "source": ["ward"]}
    may_look(console, "vera", is_allowed=False)
    assert vera("POST", "documents/search", search).code == 403
    may_look(console, "vera")
    assert len(vera("POST", "documents/search", search).json["documents"]) == 3
    assert vera("POST", "documents/search", {**search, "where": {"PID-3": "4711"}}).json["documents"] == []
    wrong = vera("POST", "documents/search", {"where": {"a place": "4711"}})
    assert (wrong.code, "expected" in wrong.json["detail"]) == (400, True)


def test_queues_are_held_and_emptied_by_role(console: Console) -> None:
    otto, erik = ApiClient(console, "otto"), ApiClient(console, "erik")

    def away() -> dict[str, Any]:
        queues = otto("GET", "documents/queues").json["destinations"]
        return next(one for one in queues if one["name"] == "away")

    assert ApiClient(console, "vera")("PUT", "documents/queues/away", {"do": "hold"}).code == 403
    assert otto("PUT", "documents/queues/away", {"do": "hold", "why": "new server"}).code == 200
    assert (away()["state"], away()["reason"]) == ("held", "new server (otto)")
    assert otto("PUT", "documents/queues/away", {"do": "aside"}).json["documents"] == 1
    assert away()["refused"] == 1
    [aside] = otto("GET", "documents?outcome=refused").json["documents"]
    assert otto("PUT", "documents/queues/away", {"do": "retry", "ids": [aside["id"]]}).json["documents"] == 1
    assert otto("PUT", "documents/queues/away", {"do": "aside"}).code == 200
    assert otto("DELETE", "documents/queues/away/refused?all=true").code == 403
    assert erik("DELETE", "documents/queues/away/refused").code == 400
    assert erik("DELETE", "documents/queues/away/refused?all=true").json["documents"] == 1
    assert erik("DELETE", "documents/queues/away").code == 409
    assert otto("PUT", "documents/queues/nobody", {"do": "hold"}).code == 409
    assert otto("PUT", "documents/queues/away", {"do": "release"}).code == 200
    assert away()["state"] == "waiting"


def test_a_program_looks_with_a_token_that_says_so(console: Console) -> None:
    anna = ApiClient(console, "anna")
    place = f"api/v1/documents/{ids(console)['ADT^A01']}/content"
    for reads, code in ((False, 403), (True, 200)):
        new = {"name": f"program {reads}", "reads_documents": reads}
        token = anna("POST", "tokens", new).json["token"]
        said = ask(console.url, "GET", place, token=token)
        assert said.code == code
    assert said.headers["cache-control"] == "no-store"
    display = {"name": "wall", "opens_pages": True, "reads_documents": True}
    assert anna("POST", "tokens", display).code == 400


@pytest.mark.long
def test_people_find_and_read_a_document_and_nothing_of_it_stays(
    console: Console, open_page: Callable[..., Any]
) -> None:
    UserStore(console.gateway.state).let_read_documents("otto", is_allowed=False)
    page = open_page("otto", "documents")
    asked: list[str] = []
    page.on("request", lambda one: asked.append(one.url))
    wait = {"timeout": patience(10) * 1000}
    page.locator("#found tr", has_text="ADT^A01 C2").wait_for(**wait)
    page.select_option("[name=source]", "fhir")
    page.wait_for_function("() => document.querySelectorAll('#found tbody tr').length === 1", **wait)
    page.click("#found a")
    page.locator("#inside", has_text="a separate permission").wait_for(**wait)
    assert page.locator("#look").count() == 0

    UserStore(console.gateway.state).let_read_documents("otto", is_allowed=True)

    def has_the_right() -> bool:  # the console believes the gateway's word about a session for two seconds
        page.goto(f"{console.url}/documents")
        return page.locator("[name=place]").count() == 1

    until(has_the_right, "the right to look")
    page.fill("[name=place]", "PID-3")
    page.fill("[name=text]", NUMBER)
    page.select_option("[name=source]", "ward")
    page.wait_for_function("() => document.querySelectorAll('#found tbody tr').length === 3", **wait)
    page.click("#found a")
    page.click("#look")
    page.locator("#shown td", has_text=FAMILY).wait_for(**wait)
    page.goto(f"{console.url}/documents")
    page.go_back()
    page.wait_for_selector("#look", **wait)
    assert FAMILY not in page.content()
    assert not PLANTED.search("\n".join(asked).encode())
    kept = page.evaluate("JSON.stringify([{...localStorage}, {...sessionStorage}, document.cookie])")
    assert not PLANTED.search(kept.encode())


@pytest.mark.long
def test_engineers_give_up_on_the_page_what_was_set_aside(
    console: Console, open_page: Callable[..., Any]
) -> None:
    otto = ApiClient(console, "otto")
    assert otto("PUT", "documents/queues/away", {"do": "aside"}).json["documents"] == 1
    assert open_page("otto", "documents").locator("text=Discard").count() == 0
    page = open_page("erik", "documents")
    row = page.locator("#queues tr.bad", has_text="cannot deliver")  # a fault, also with documents set aside
    row.locator("text=Discard 1").click()
    page.locator("dialog[open]", has_text="1 dead-lettered").locator("button.main").click()
    page.wait_for_selector("text=Discard 1", state="detached", timeout=patience(10) * 1000)
    away = next(one for one in otto("GET", "documents/queues").json["destinations"] if one["name"] == "away")
    assert away["refused"] == 0


def test_a_picture_of_any_size_can_be_loaded(console: Console) -> None:
    data = random.Random(1).randbytes(DOCUMENT_BYTES_MAX + 1)
    drop(console.gateway.folder / "scans", f"{FAMILY}-large.png", data)
    vera = ApiClient(console, "vera")

    def newest() -> dict[str, Any]:
        found: dict[str, Any] = vera("GET", "documents?source=scans&limit=1").json["documents"][0]
        return found if found["size_bytes"] == len(data) else {}

    identity = until(newest, "the picture")["id"]
    may_look(console, "vera")
    assert vera("GET", f"documents/{identity}/original").body == data


def test_nothing_that_is_written_down_has_a_patient(console: Console) -> None:
    """After all that the others have asked."""
    erik = ApiClient(console, "erik")
    said = {
        path: erik("GET", path).body for path in ("logs?level=debug", "audit", "status", "documents/queues")
    }
    said |= {
        "log of the gateway": console.gateway.logs().encode(),
        "log of the console": console.log.encode(),
    }
    said |= {one.name: one.read_bytes() for one in (console.gateway.state / "audit").iterdir()}
    assert {"documents-000001.jsonl", "traffic-000001.jsonl"} <= said.keys()
    assert [name for name, text in said.items() if PLANTED.search(text)] == []
