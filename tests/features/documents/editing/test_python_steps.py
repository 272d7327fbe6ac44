"""`python` steps in the routes of a running documents service, and in previews."""

import asyncio
import json
import logging

import pytest

from gateway.core.documents.document_editing import Content
from gateway.features.documents.preview.outputs import Previewer
from gateway.features.documents.resending.edited import EditedDocuments
from gateway.pipeline.edit import function_steps
from gateway.pipeline.plan.document_kinds import DocumentKinds
from tests.aio.memory import until
from tests.features.documents.folder_rig import ADT, FolderRig, run
from tests.support.declared_limits import reaches
from tests.support.plugin_files import plugins
from tests.support.timeouts import scaled_timeout

__all__ = ["plugins"]
pytestmark = pytest.mark.slow

SOURCE = """
    @step
    def fix(message):
        with open(__file__ + ".calls", "a+") as calls:
            calls.write("x")
            count = calls.tell()
        print(message.data)
        match message["OBR-4"] or message["PID-3"]:
            case "drop": raise Drop("a test patient")
            case "reject": raise Reject(f"unknown: {message['PID-5']}")
            case "raise": {}[message["PID-5"]]
            case "garble": message.data = b"no message"
            case "hang": time.sleep(600)
            case "retry" if not os.path.exists(__file__ + ".go"): raise Retry("the database is down")
        message["MSH-5"] = f"{message['MSH-3']}|{count}"
"""
STEP = {"python": "lab.fix"}
ROUTE = {"to": "lab", "edit": [{"set": {"MSH-3": "A"}}, STEP, {"copy": {"MSH-6": "MSH-5"}}]}


@pytest.fixture(autouse=True)
def file(plugins):
    return plugins.write("lab", SOURCE)


def message(patient):
    return ADT.replace(b"PID|1||7", f"PID|1||{patient}||Doe".encode())


def fixed(patient, count):
    return message(patient).replace(b"WARD||OLD|", rb"A||A\F\%d|A\F\%d" % (count, count))


def audit(folder):
    lines = "".join(path.read_text() for path in folder.glob("audit/traffic-*.jsonl")).splitlines()
    return [(item["did"], item.get("reason")) for item in map(json.loads, lines) if "destination" in item]


def last_error(site):
    return site.documents._service.senders["lab"].last_error


def test_the_result_is_stored_once_and_a_replay_calls_the_function_again(tmp_path):
    async def fail(site):
        await site.do("hold")
        await site.accept(message(1))
        (tmp_path / "out").rmdir()
        (tmp_path / "out").touch()
        await site.do("release")
        await until(lambda: last_error(site))
        (tmp_path / "out").unlink()

    async def deliver(site):
        assert await site.sent() == [fixed(1, 1)]
        await site.do("replay")
        assert await site.sent() == [fixed(1, 2)]
        service = site.documents._service
        rules = site.documents.documents_source().rules()
        compared = EditedDocuments(rules, service.store, "lab").contents((await site.records())[0])
        assert [content.data for content in compared] == [fixed(1, 2)]  # without a third call
        service.store.step_results.prune([(0, 0, *(await site.records())[-1].position)])
        compared = EditedDocuments(rules, service.store, "lab").contents((await site.records())[0])
        assert b"|A||OLD|OLD|" in next(compared).data

    run(tmp_path, [ROUTE], fail)
    run(tmp_path, [ROUTE], deliver)


@reaches("gateway.aio.plugin_calls.protocol.STEP_TIMEOUT_S")
def test_each_failure_has_its_outcome_and_leaks_nothing(tmp_path, caplog, capfd, monkeypatch):
    caplog.set_level(logging.DEBUG)

    async def scenario(site):
        await site.accept(*map(message, ["drop", "reject", "raise", "garble"]))
        await site.sent()
        monkeypatch.setattr(function_steps, "STEP_TIMEOUT_S", 0.25)
        await site.accept(message("hang"))
        await site.sent()
        monkeypatch.setattr(function_steps, "STEP_TIMEOUT_S", scaled_timeout(30))
        await site.accept(message(7))
        assert await site.sent() == [fixed(7, 6)]
        responses, _ = site.documents._service.responses.read((await site.records())[1].id)
        assert [item.text for item in responses] == ["lab.py, line 11 rejected it: unknown: Doe"]

    run(tmp_path, [ROUTE], scenario)
    assert audit(tmp_path) == [
        ("delivered", "no effect: edit step 2 (lab.fix): lab.py, line 10 dropped it: a test patient"),
        ("refused", "edit step 2 (lab.fix): lab.py, line 11 rejected it"),
        ("refused", "edit step 2 (lab.fix): lab.py, line 12 raised KeyError"),
        ("refused", "edit step 2 (lab.fix): lab.py, line 13 raised ValueError"),
        ("refused", "edit step 2 (lab.fix): lab.fix took more than 0.25 s"),
        ("delivered", None),
    ]
    assert "Doe" not in str([vars(record) for record in caplog.records]) + "".join(capfd.readouterr())


def test_documents_wait_in_order_for_a_missing_file_and_a_retry(tmp_path, file, plugins):
    file.unlink()

    async def scenario(site):
        await site.accept(message("retry"), message(2))
        await until(lambda: "lab.py does not exist" in last_error(site))
        plugins.write("lab", SOURCE)
        site.documents._service.senders["lab"].try_now()
        await until(lambda: "line 15 asked for a retry: the database is down" in last_error(site))
        assert not list((tmp_path / "out").glob("*.hl7"))
        await site.do("hold")
        file.with_suffix(".py.go").touch()
        await site.do("release")
        sent, count = await site.sent(), file.with_suffix(".py.calls").stat().st_size
        assert sent == sorted([fixed("retry", count - 1), fixed(2, count)])

    run(tmp_path, [ROUTE], scenario)


def test_a_drop_after_split_leaves_out_only_its_part(tmp_path):
    results = ADT.replace(b"ADT^A01", b"ORU^R01") + b"OBR|1|1||drop\rOBR|2|2||keep\r"

    async def scenario(site):
        await site.accept(results, results.replace(b"keep", b"drop").replace(b"|1|P|", b"|2|P|"))
        (sent,) = await site.sent()
        assert b"keep" in sent
        assert b"drop" not in sent

    run(tmp_path, [{"to": "lab", "edit": [{"split": "order"}, STEP]}], scenario)
    assert [reason.partition(":")[0] for _, reason in audit(tmp_path)] == ["a part was left out", "no effect"]


def test_a_hanging_step_before_a_map_delays_no_other_destination(tmp_path, file):
    to_fhir = {"map": "adt-to-json"}

    async def scenario(site):
        (tmp_path / "slow").mkdir()
        site.others = {"slow": {"driver": "folder", "path": str(tmp_path / "slow")}}
        await site.reload({"to": "slow", "edit": [STEP], **to_fhir}, {"to": "lab", **to_fhir})
        await site.accept(message("hang"))
        await until(file.with_suffix(".py.calls").exists)
        await site.accept(message(2))
        async with asyncio.timeout(20):  # less than the step's limit
            assert len(await site.sent()) == 2

    run(tmp_path, [{"to": "lab"}], scenario)


def test_the_preview_shows_each_outcome_with_its_detail(tmp_path):
    step = {**STEP, "when": {"PID-3": "!skip"}}
    previewer = Previewer(FolderRig(tmp_path, None).spec([{"to": "lab", "edit": [step]}]), DocumentKinds())
    previews = []
    for patient in (1, "skip", "drop", "raise", "retry"):
        content = Content.of(message(patient))
        previews += previewer.describe(
            "hl7v2", content, previewer.outputs("hl7v2", content, source="ward", fields={})
        )
    previewer.close()
    assert [preview.outcome for preview in previews] == [
        "edited",
        "unchanged",
        "dropped",
        "failed",
        "waiting",
    ]
    assert previews[3].reason.endswith("raised KeyError: 'Doe'")
