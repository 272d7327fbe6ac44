"""Eclipse Milo and open62541: compiles the programs in `milo_peer` and `open62541_peer`, and runs them.

Both stacks have a server and a client with the same arguments, so one test covers both.
"""

from __future__ import annotations

import select
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from gateway.features.demo.ports import free_port
from tests.drivers.opcua.scripted_client import CLIENT_URI, certificate_of, der, key_of
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

HERE: Final = Path(__file__).parent
USER, PASSWORD = "anna", "open the press"


class Stack(NamedTuple):
    """The commands that start the server and the client of one stack."""

    name: str
    server: list[str]
    client: list[str]


def build(name: str, folder: Path) -> Stack:
    """Compile the programs of `milo` or `open62541` into `folder`."""
    library = Path(require(name))
    if name == "milo":
        class_path = f"{library}/*:{folder}"
        _run("javac", "-cp", class_path, "-d", folder, *(HERE / "milo_peer").glob("*.java"))
        java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", class_path]  # starts sooner
        return Stack(name, [*java, "Server"], [*java, "Client"])
    flags = [
        f"-I{library}/include",
        f"-L{library}/lib",
        "-lopen62541",
        "-lssl",
        "-lcrypto",
        "-lm",
        "-lpthread",
    ]
    for program in ("server", "client"):
        _run(require("gcc"), "-o", folder / program, HERE / "open62541_peer" / f"{program}.c", *flags)
    return Stack(name, [str(folder / "server")], [str(folder / "client")])


def _run(*command: str | Path) -> None:
    subprocess.run(command, check=True, timeout=scaled_timeout(120))


def key_files(folder: Path, name: str, uri: str = CLIENT_URI) -> list[str]:
    """Write a certificate and its key as DER files, and return their paths."""
    certificate, key = folder / f"{name}.der", folder / f"{name}.key"
    certificate.write_bytes(der(certificate_of(name, uri=uri)))
    key.write_bytes(key_of(name).private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption()))
    return [str(certificate), str(key)]


@contextmanager
def serving(stack: Stack, folder: Path) -> Iterator[str]:
    """Run the stack's server on a free port of loopback, and yield its URL."""
    port, log = free_port(), folder / "server.log"
    command = [*stack.server, str(port), *key_files(folder, "peer", "urn:test:peer"), USER, PASSWORD]
    with (
        log.open("wb") as errors,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors) as process,
    ):
        try:
            assert process.stdout is not None
            has_output = select.select([process.stdout], [], [], scaled_timeout(60))[0]
            assert has_output and process.stdout.readline() == b"READY\n", log.read_text()  # noqa: PT018
            yield f"opc.tcp://127.0.0.1:{port}"
        finally:
            process.kill()
