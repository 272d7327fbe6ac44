"""Real hospital messages pass through the gateway byte for byte and are valid in Wireshark."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner

from drivers.hl7.documents import KIND
from drivers.hl7.wire.acks import ACCEPTED, ack_codes
from drivers.hl7.wire.header import read_header
from gateway.cli.main import cli
from gateway.features.demo.ports import free_port
from tests.drivers.hl7.input_rig import FOLDER, read_index
from tests.drivers.hl7.receivers import Caller, receiving
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.documents.mllp_rig import message, site
from tests.system.process import Gateway
from tests.system.waiting import Background, until

END = b"\x1c\r"


def mllp_frame(data: bytes) -> bytes:
    return b"\x0b" + data + END


def send_message(link: socket.socket, data: bytes, response_count: int) -> list[bytes]:
    """Send a message and return the responses."""
    link.sendall(mllp_frame(data))
    received = b""
    while received.count(END) < response_count:
        more = link.recv(65_536)
        assert more, "the gateway closed the connection"
        received += more
    return [frame + END for frame in received.split(END)[:-1]]


def dissect(folder: Path, frames: list[bytes]) -> list[list[str]]:
    """Return Wireshark's summary, fields and malformation flags for each frame."""
    capture = folder / "traffic.pcap"
    packets = "".join(f"I\n000000 {frame.hex(' ')}\n" for frame in frames)
    subprocess.run(
        [require("text2pcap"), "-q", "-D", "-T", "2575,40000", "-", str(capture)],
        input=packets.encode(), check=True, capture_output=True, timeout=scaled_timeout(30),
    )  # fmt: skip
    columns = ("_ws.col.Info", "hl7.field", "hl7.malformed", "_ws.malformed", "_ws.expert.message")
    done = subprocess.run(
        [require("tshark"), "-r", str(capture), "-d", "tcp.port==2575,hl7", "-T", "fields",
         *(word for column in columns for word in ("-e", column))],
        check=True, capture_output=True, timeout=scaled_timeout(60),
    )  # fmt: skip
    return [line.split("\t") for line in done.stdout.decode(errors="replace").splitlines()]


@pytest.mark.interop
def test_messages_pass_unchanged_and_wireshark_parses_all_output(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    """Uses all shared messages, if available, and some that are rejected."""
    messages = [message(1), message(2).replace(b"\r", b"\n"), b"\xef\xbb\xbf" + message(3), message(4)[:-1]]
    messages.append(message(7, kind="ADT^A40^ADT_A39") + b"MRG|815\r")  # merges are passed on
    messages += [(FOLDER / row["file"]).read_bytes() for row in read_index()]
    self_merge = message(6, kind="ADT^A40") + b"PID|||815\rMRG|815\r"
    rejected = [
        (b"hello", b"AR"),
        (message(5).replace(b"ORM^O01", b""), b"AR"),
        (message(5).replace(b"ORM^O01", b"").replace(b"|2.5\r", b"|2.5|||AL|NE\r"), b"CR"),
        (self_merge, b"AE"),
        (self_merge.replace(b"|2.5\r", b"|2.5|||AL|NE\r"), b"CE"),
    ]

    async def accept(caller: Caller, data: bytes) -> None:
        caller.acknowledge(data)

    opened = receiving(accept)
    lab = background.call(opened.__aenter__())
    background.at_end.append(lambda: background.call(opened.__aexit__(None, None, None)))
    port = free_port()
    gateway = make_gateway(site(port, lab.port))
    gateway.start()
    until(lambda: gateway.log.count("listening"), "the source")
    responses: list[bytes] = []
    with socket.create_connection(("127.0.0.1", port), timeout=scaled_timeout(10)) as sender:
        for raw in messages:
            codes = ack_codes(read_header(raw), ACCEPTED)
            acks = send_message(sender, raw, len(codes))
            assert [response.split(b"\rMSA|")[1][:2].decode() for response in acks] == list(codes)
            responses += acks
        for raw, code in rejected:
            (response,) = send_message(sender, raw, 1)
            assert b"\rMSA|" + code in response
            responses.append(response)
    until(lambda: len(lab.messages) == len(messages), "all messages at the laboratory")
    assert lab.messages == messages
    replay = ["journal", "replay", "lab", "--where", "MSH-10=C4", "--state", str(gateway.state)]
    assert "1 document requeued for lab" in CliRunner().invoke(cli, replay).output
    until(lambda: lab.messages[len(messages) :] == [message(4)[:-1]], "the message again")
    assert gateway.stop()[0] == 0

    generated = KIND.write(["MSH-9.1", "MSH-9.2", "PID-3", "PID-5.1", "PID-5.2", "OBX-5"])(
        ["ORU", "R01", "42", "Doe|x", "Jane", "1.50"]
    )
    sent = [*responses, *map(mllp_frame, lab.messages), mllp_frame(generated)]
    dissection = dissect(tmp_path, sent)
    assert len(dissection) == len(sent)
    for raw, (event, _fields, *malformed) in zip(sent, dissection, strict=True):
        header = read_header(raw[1:])
        summary = f"{header.type} ({header.trigger})" if header.trigger else header.type
        # otherwise it starts with a byte order mark
        assert event.strip() == (summary if raw.startswith(b"\x0bMSH") else ""), raw[:100]
        assert malformed == [""] * 3, raw[:100]
    assert {r"Doe\F\x^Jane", "1.50"} <= set(dissection[-1][1].split(","))
