"""A document that was given up during a cut never arrives, so its correction stays last."""

from __future__ import annotations

import asyncio
import contextlib
import json
import subprocess

import pytest
from pydicom.uid import CTImageStorage
from pynetdicom import AE, evt

from drivers.dicom.child import sending as dicom_sending
from drivers.dicom.child import waiting
from drivers.dicom.config import DicomDestination as DicomModel
from drivers.dicom.destination import DicomDestination
from gateway.core.contracts.document_transport import OutgoingDocument
from gateway.core.documents.document import Document
from gateway.core.errors import LinkError
from tests.drivers.dicom.unusual_objects import image_with
from tests.drivers.fhir.rest import fhir_servers
from tests.drivers.hl7 import receivers
from tests.support.cable import private_network
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import Background, until

pytestmark = pytest.mark.integration
VERSIONS = ("first", "original", "correction")


class Hl7:
    type = "hl7v2"
    destination = staticmethod(receivers.destination)

    def serving(self):
        async def accept(caller, message):
            caller.acknowledge(message)

        return receivers.receiving(accept)

    def keys(self, port):
        return {"driver": "hl7", "host": f"127.0.0.1:{port}"}

    def data(self, version):
        return receivers.message(VERSIONS.index(version) + 1, rest=f"NTE|1||{version}")

    def outgoing(self, version):
        return receivers.outgoing(self.data(version))

    def versions(self, receiver):
        return [message.strip().rpartition(b"|")[2].decode() for message in receiver.messages]


class Fhir:
    type = "fhir"
    destination = staticmethod(fhir_servers.destination)
    serving = staticmethod(fhir_servers.serving)

    def keys(self, port):
        return {"driver": "fhir", "url": f"http://127.0.0.1:{port}{fhir_servers.BASE}"}

    def data(self, version):
        return json.dumps(fhir_servers.observation(1, id="k", note=[{"text": version}])).encode()

    def outgoing(self, version):
        return fhir_servers.outgoing(self.data(version), VERSIONS.index(version) + 1)

    def versions(self, server):
        return [
            version for request in server.asked for version in VERSIONS if version.encode() in request.body
        ]


KINDS = pytest.mark.parametrize("kind", [Hl7(), Fhir()], ids=["hl7", "fhir"])


async def until_async(is_true, description):
    await asyncio.to_thread(until, is_true, description)


@KINDS
def test_a_killed_gateway_leaves_no_original_that_could_follow_the_correction(kind, tmp_path):
    inbox = tmp_path / "in"
    inbox.mkdir()

    def file(version):
        (tmp_path / version).write_bytes(kind.data(version))
        (tmp_path / version).rename(inbox / version)

    with private_network() as cable, contextlib.closing(Background()) as servers:
        stack = contextlib.AsyncExitStack()
        receiver = servers.call(stack.enter_async_context(kind.serving()))
        documents = {
            "sources": {
                "lab": {"driver": "folder", "path": str(inbox), "type": kind.type, "settled": "100ms"}
            },
            "destinations": {"chart": {**kind.keys(receiver.port), "timeout": "5m"}},
        }
        gateway = Gateway(tmp_path, {"version": 1, "gateway": {"name": "gw"}, "documents": documents})
        try:
            gateway.launch()
            file("first")
            until(lambda: kind.versions(receiver), lambda: gateway.log)
            cable.lose(receiver.port, b"original")
            file("original")
            until(lambda: cable.count_dropped() >= 2, "the kernel repeats the original")
            gateway.kill()
            assert cable.count_unacknowledged(receiver.port) == 0
            cable.heal()
            file("correction")
            gateway.launch()
            until(lambda: "correction" in kind.versions(receiver), lambda: gateway.log)
            assert [version for version in kind.versions(receiver) if version != "first"] == [*VERSIONS[1:]]
        finally:
            gateway.kill()
            servers.call(stack.aclose())


@KINDS
@pytest.mark.parametrize("end", ["timeout", "stop"])
def test_an_attempt_that_ends_during_a_cut_is_not_resent(kind, end):
    async def work(cable):
        timeout = f"{round(scaled_timeout(2000))}ms" if end == "timeout" else "5m"
        async with kind.serving() as receiver, kind.destination(receiver.port, timeout=timeout) as sender:
            cable.lose(receiver.port, b"original")
            sending = asyncio.create_task(sender.send(kind.outgoing("original")))
            if end == "stop":
                await until_async(lambda: cable.count_dropped() >= 2, "the kernel repeats the original")
                sending.cancel()
            with pytest.raises(asyncio.CancelledError if end == "stop" else (TimeoutError, LinkError)):
                await sending
            assert cable.count_dropped()
            assert cable.count_unacknowledged(receiver.port) == 0
            cable.heal()
            assert await sender.send(kind.outgoing("correction")) is None
            assert kind.versions(receiver) == ["correction"]

    with private_network() as cable:
        asyncio.run(work(cable))


def test_a_message_without_acknowledgement_is_delivered_only_once_the_receiver_has_it():
    async def work(cable):
        kind = Hl7()
        async with kind.serving() as lab, kind.destination(lab.port, ack_mode="none", timeout="5m") as sender:
            cable.lose(lab.port, b"original")
            sending = asyncio.create_task(sender.send(kind.outgoing("original")))
            await until_async(lambda: cable.count_dropped() >= 2, "the kernel repeats the message")
            assert not sending.done()
            cable.heal()
            assert await sending is None
            await until_async(lambda: lab.messages, "the message is read")
            assert (kind.versions(lab), lab.connections) == (["original"], 1)

    with private_network() as cable:
        asyncio.run(work(cable))


def test_a_long_message_that_needs_several_timeouts_on_a_slow_line_arrives_once():
    async def work():
        kind, data = Hl7(), receivers.message(1, rest="NTE|1||" + "x" * 400_000)
        async with kind.serving() as lab, kind.destination(lab.port, timeout="2s") as sender:
            assert await sender.send(receivers.outgoing(data)) is None
            assert lab.messages == [data]

    with private_network():
        subprocess.run(["ip", "link", "set", "lo", "mtu", "1500"], check=True)
        limit = "tc qdisc add dev lo root tbf rate 1mbit burst 4k limit 2m"
        if subprocess.run(limit.split(), check=False).returncode:
            pytest.skip("this kernel cannot limit a line's rate")
        asyncio.run(work())


def test_an_image_that_timed_out_is_not_resent(tmp_path):
    def outgoing(version):
        data = image_with(ImageComments=version)
        return OutgoingDocument(
            id=version, document=Document.of("dicom", data), label="", file_name="", may_be_repeated=False,
            chunks=lambda: iter([data]),
        )  # fmt: skip

    def store(event):
        stored.append(event.dataset.ImageComments)
        return 0

    async def work(cable, port):
        timeout = f"{round(scaled_timeout(2000))}ms"
        keys = {"driver": "dicom", "host": f"127.0.0.1:{port}", "title": "PACS", "timeout": timeout}
        with contextlib.closing(DicomDestination(DicomModel.model_validate(keys))) as archive:
            archive.set_state_dir(tmp_path)
            assert await archive.send(outgoing("first")) is None
            cable.lose(port, b"original")
            with pytest.raises(LinkError, match="did not respond to the storage request"):
                await archive.send(outgoing("original"))
            assert cable.count_unacknowledged(port) == 0
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})  # the child process exits

    stored, peer = [], AE()
    peer.network_timeout = None  # on a slow machine, its 60 s would end before the scaled timeout
    peer.add_supported_context(CTImageStorage)
    with private_network() as cable:
        server = peer.start_server(("127.0.0.1", 0), block=False, evt_handlers=[(evt.EVT_C_STORE, store)])
        try:
            asyncio.run(work(cable, server.server_address[1]))
        finally:
            peer.shutdown()
    assert stored == ["first"]


def test_a_line_that_the_kernel_gives_up_early_is_no_abort_by_the_archive(tmp_path, monkeypatch):
    """Repeated aborts make an object a dead letter, and timeouts do not."""
    monkeypatch.setattr(
        dicom_sending, "attempt_on", lambda association, _: waiting.attempt_on(association, 0.3)
    )
    (tmp_path / "image").write_bytes(image_with(ImageComments="original"))
    peer = AE()
    peer.add_supported_context(CTImageStorage)
    with private_network() as cable:
        port = peer.start_server(("127.0.0.1", 0), block=False).server_address[1]
        settings = {"host": "127.0.0.1", "port": port, "calling": "GW", "called": "PACS", "tls": None}
        settings |= {"timeout_s": 60, "idle_s": 60, "commit": False, "deidentify": False}
        cable.lose(port, b"original")
        try:
            result = dicom_sending.Sending(settings, print).send(
                {"path": str(tmp_path / "image"), "transaction": ""}
            )
        finally:
            cable.heal()
            peer.shutdown()
    assert list(result) == ["timeout"]
