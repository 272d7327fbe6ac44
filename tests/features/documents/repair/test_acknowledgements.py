"""An integrator sees what an HL7 source has responded, and which messages it has rejected."""

import json
import socket

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.features.demo.ports import free_port
from gateway.features.documents.storage.rejected import (
    MESSAGE_BYTES_MAX,
    MESSAGES_MAX,
    RejectedStore,
    StoredRejection,
)
from tests.features.documents.repair.messages import hl7, send_mllp
from tests.support.declared_limits import reaches
from tests.support.timeouts import scaled_timeout
from tests.system.documents.document_rig import FAMILY, PLANTED
from tests.system.process import Gateway, no_tracebacks
from tests.system.waiting import LOOPBACK, until

pytestmark = pytest.mark.slow

PID = f"PID|||1||{FAMILY}"


class Site:
    def __init__(self, folder):
        self.mllp, self.http = free_port(), free_port()
        sources = {
            "his": {"driver": "hl7", "listen": f"{LOOPBACK}:{self.mllp}"},
            "web": {"driver": "hl7", "listen": f"{LOOPBACK}:{self.http}", "protocol": "http"},
        }
        (folder / "out").mkdir()
        documents = {
            "readers": ["anna"],
            "sources": sources,
            "destinations": {"out": {"driver": "folder", "path": str(folder / "out")}},
            "routes": [{"to": "out"}],
        }
        config = {"version": 1, "gateway": {"name": "gw"}, "http": {"listen": f"{LOOPBACK}:0"}}
        self.gateway = Gateway(folder, {**config, "documents": documents})

    def run(self, *words, by="anna"):
        user = [] if words[0] == "list" else ["--by", by]
        done = CliRunner().invoke(cli, ["documents", *words, *user, "--state", str(self.gateway.state)])
        return done.stdout if "--json" in words else done.output + str(done.exception or "")

    def rows(self, *words):
        return [json.loads(line) for line in self.run(*words, "--json").splitlines()]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    site = Site(tmp_path_factory.mktemp("site"))
    try:
        site.gateway.start()
        yield site
        site.gateway.stop()
    finally:
        site.gateway.kill()
    no_tracebacks([site.gateway])
    assert not [
        file for file in (site.gateway.state / "audit").iterdir() if PLANTED.search(file.read_bytes())
    ]


@pytest.mark.parametrize("ids", [["SHORT"], ["FIRST", "SECOND"], ["L" * 9]])
def test_each_document_has_the_acknowledgement_that_its_sender_got(site, ids):
    note = "NTE|1||" + "x" * (200_000 if "L" * 9 in ids else 1)
    acks = send_mllp(site.mllp, b"".join(hl7("ADT^A01", id_, PID, note) for id_ in ids), acks=len(ids))
    for row, ack in zip(site.rows("list")[-len(ids) :], acks, strict=True):
        shown = site.run("responses", row["id"])
        assert all(segment in shown for segment in ack.decode().split("\r"))
        assert "no response" not in shown
        assert not site.rows("responses", row["id"])  # this lists only receivers


def test_a_rejected_message_is_shown_to_readers_and_survives_a_restart(site):
    (ack,) = send_mllp(site.mllp, hl7("ADT^A40", "SELF", PID, "MRG|1"))
    with socket.create_connection((LOOPBACK, site.http), timeout=scaled_timeout(10)) as client:
        client.sendall(b"POST / HTTP/1.1\r\nHost: gw\r\nContent-Length: 5\r\n\r\nhello")
        assert b" 400 " in client.recv(4096)
    site.gateway.stop()
    site.gateway.start()
    merge, request = until(lambda: site.rows("rejected"), "the rejected messages")
    assert (merge["source"], merge["sender"], merge["reason"][:21]) == (
        "his",
        LOOPBACK,
        "MRG-1: found the same",
    )
    assert PID in merge["text"].splitlines()
    assert merge["acknowledgement"].splitlines() == ack.decode().splitlines()
    assert (request["source"], request["text"], request["acknowledgement"]) == ("web", "", "HTTP 400")
    assert f"> {PID}" in site.run("rejected")
    assert "otto is not allowed" in site.run("rejected", by="otto")
    audited = [(row["did"], row["outcome"]) for row in site.gateway.audit("documents")[-2:]]
    assert audited == [("rejections", "done"), ("rejections", "failed")]


def rejection(source, time_ns, content=b"x"):
    return StoredRejection(source, time_ns, "peer", "reason \udc80", len(content), content, b"")


@reaches(
    "gateway.features.documents.storage.rejected.MESSAGES_MAX",
    "gateway.features.documents.storage.rejected.MESSAGE_BYTES_MAX",
)
def test_a_flood_is_bounded_and_displaces_no_other_source(tmp_path):
    store = RejectedStore(tmp_path)
    store.add(rejection("quiet", 1, bytes(MESSAGE_BYTES_MAX + 1)))
    for time_ns in range(2, 202):
        store.add(rejection("loud", time_ns))
        if time_ns == 170:
            store.maintain(0)
    *loud, quiet = store.read(0)
    store.close()
    assert [message.time_ns for message in loud] == list(range(201, 201 - MESSAGES_MAX, -1))
    assert (len(quiet.content), quiet.size_bytes) == (MESSAGE_BYTES_MAX, MESSAGE_BYTES_MAX + 1)


def test_retention_erases_a_message_also_after_a_restart(tmp_path):
    store = RejectedStore(tmp_path)
    store.add(rejection("his", 10, FAMILY.encode()))
    store.close()
    store = RejectedStore(tmp_path)
    for since_ns, is_stored in ((10, True), (11, False)):
        assert store.is_due(since_ns)
        store.maintain(since_ns)
        assert not store.is_due(since_ns)
        assert any(FAMILY.encode() in file.read_bytes() for file in tmp_path.iterdir()) == is_stored
    store.close()
