"""Messages as hospitals' systems really send them, byte for byte through the gateway and in Wireshark."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner

from drivers.hl7.documents import KIND
from drivers.hl7.wire.answers import ACCEPTED, codes_for
from drivers.hl7.wire.header import read_header
from gateway.cli.main import cli
from gateway.features.demo.ports import free_port
from tests.drivers.hl7.input_rig import FOLDER, listed
from tests.drivers.hl7.receivers import Caller, receiving
from tests.patience import patience
from tests.peers import require
from tests.system.mllp_rig import message, site
from tests.system.process import Gateway
from tests.system.waiting import Background, until

END = b"\x1c\r"


def framed(data: bytes) -> bytes:
    return b"\x0b" + data + END


def ask(link: socket.socket, data: bytes, answers: int) -> list[bytes]:
    """What comes back for a message."""
    link.sendall(framed(data))
    found = b""
    while found.count(END) < answers:
        more = link.recv(65_536)
        assert more, "the gateway closed the connection"
        found += more
    return [one + END for one in found.split(END)[:-1]]


def dissected(folder: Path, frames: list[bytes]) -> list[list[str]]:
    """What Wireshark says of each: what it is, the fields in it, and what is malformed."""
    capture = folder / "traffic.pcap"
    packets = "".join(f"I\n000000 {frame.hex(' ')}\n" for frame in frames)
    subprocess.run(
        [require("text2pcap"), "-q", "-D", "-T", "2575,40000", "-", str(capture)],
        input=packets.encode(), check=True, capture_output=True, timeout=patience(30),
    )  # fmt: skip
    columns = ("_ws.col.Info", "hl7.field", "hl7.malformed", "_ws.malformed", "_ws.expert.message")
    done = subprocess.run(
        [require("tshark"), "-r", str(capture), "-d", "tcp.port==2575,hl7", "-T", "fields",
         *(word for column in columns for word in ("-e", column))],
        check=True, capture_output=True, timeout=patience(60),
    )  # fmt: skip
    return [line.split("\t") for line in done.stdout.decode(errors="replace").splitlines()]


@pytest.mark.interop
def test_what_was_not_changed_leaves_as_it_came_and_wireshark_reads_all_that_is_sent(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    """All shared messages, where they are, and some that are refused."""
    messages = [message(1), message(2).replace(b"\r", b"\n"), b"\xef\xbb\xbf" + message(3), message(4)[:-1]]
    messages.append(message(7, kind="ADT^A40^ADT_A39") + b"MRG|815\r")  # merges are passed on
    messages += [(FOLDER / row["file"]).read_bytes() for row in listed()]
    self_merge = message(6, kind="ADT^A40") + b"PID|||815\rMRG|815\r"
    refused = [
        (b"hello", b"AR"),
        (message(5).replace(b"ORM^O01", b""), b"AR"),
        (message(5).replace(b"ORM^O01", b"").replace(b"|2.5\r", b"|2.5|||AL|NE\r"), b"CR"),
        (self_merge, b"AE"),
        (self_merge.replace(b"|2.5\r", b"|2.5|||AL|NE\r"), b"CE"),
    ]

    async def accept(caller: Caller, data: bytes) -> None:
        caller.answer(data)

    opened = receiving(accept)
    lab = background.call(opened.__aenter__())
    background.at_end.append(lambda: background.call(opened.__aexit__(None, None, None)))
    port = free_port()
    gateway = make_gateway(site(port, lab.port))
    gateway.start()
    until(lambda: gateway.log.count("listening"), "the source")
    answers: list[bytes] = []
    with socket.create_connection(("127.0.0.1", port), timeout=patience(10)) as his:
        for one in messages:
            codes = codes_for(read_header(one), ACCEPTED)
            found = ask(his, one, len(codes))
            assert [answer.split(b"\rMSA|")[1][:2].decode() for answer in found] == list(codes)
            answers += found
        for one, code in refused:
            (answer,) = ask(his, one, 1)
            assert b"\rMSA|" + code in answer
            answers.append(answer)
    until(lambda: len(lab.messages) == len(messages), "all messages at the laboratory")
    assert lab.messages == messages
    replay = ["journal", "replay", "lab", "--where", "MSH-10=C4", "--state", str(gateway.state)]
    assert "1 document goes to lab again" in CliRunner().invoke(cli, replay).output
    until(lambda: lab.messages[len(messages) :] == [message(4)[:-1]], "the message again")
    assert gateway.stop()[0] == 0

    made = KIND.write(["MSH-9.1", "MSH-9.2", "PID-3", "PID-5.1", "PID-5.2", "OBX-5"])(
        ["ORU", "R01", "42", "Doe|x", "Jane", "1.50"]
    )
    sent = [*answers, *map(framed, lab.messages), framed(made)]
    shown = dissected(tmp_path, sent)
    assert len(shown) == len(sent)
    for one, (event, _fields, *malformed) in zip(sent, shown, strict=True):
        header = read_header(one[1:])
        said = f"{header.type} ({header.trigger})" if header.trigger else header.type
        assert event.strip() == (said if one.startswith(b"\x0bMSH") else ""), one[:100]  # else it has a mark
        assert malformed == [""] * 3, one[:100]
    assert {r"Doe\F\x^Jane", "1.50"} <= set(shown[-1][1].split(","))
