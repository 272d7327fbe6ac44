"""What the package hl7apy finds missing in messages: segments and fields that their type must have.

It breaks down at many ordinary messages, so it works in a process of its own, and all it says is a warning.
"""

from __future__ import annotations

import importlib.util
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from drivers.hl7.wire.batches import split
from drivers.hl7.wire.header import read_header
from drivers.hl7.wire.message import as_sent, named_codec
from gateway.aio.children import python_command
from gateway.config.whole_file import read_whole
from gateway.core.errors import GatewayError

FILE_BYTES_MAX: Final = 200_000_000
WAIT_S: Final = 60.0  # it takes 0.1 s for an ordinary message
_MISSING: Final = "Error: Missing required child "
_CHILD: Final = """\
import sys, tempfile
from hl7apy.exceptions import HL7apyException
from hl7apy.parser import parse_message
message = parse_message(sys.stdin.buffer.read().decode(), find_groups=True, force_validation=False)
with tempfile.NamedTemporaryFile("r") as report:
    try:
        message.validate(report_file=report.name)
    except HL7apyException:
        pass  # the first one of those in the report
    sys.stdout.write(report.read())
"""


def findings(file: Path) -> Iterator[str]:
    """Lines for people. Raises `GatewayError` where nothing can be checked."""
    if importlib.util.find_spec("hl7apy") is None:
        raise GatewayError("the package hl7apy is missing, which knows the structures: pip install hl7apy")
    try:
        messages = split(read_whole(file, FILE_BYTES_MAX))
    except OSError as error:
        raise GatewayError(f"{file}: {error.strerror or error}") from None
    if not messages:
        raise GatewayError(f"{file}: found no HL7 message, expected MSH at the start of one")
    for number, message in enumerate(messages, 1):
        where = f"{file}: message {number}" if len(messages) > 1 else str(file)
        missing = _missing(as_sent(message))
        if missing is None:
            yield f"{where}: its structure cannot be checked: hl7apy does not understand it"
        elif not missing:
            yield f"{where}: nothing is missing"
        else:
            yield from (f"{where}: {one} is missing (warning)" for one in missing)


def _missing(message: bytes) -> list[str] | None:
    """Places that the message must have, such as EVN or PV1-2; None where the package breaks down."""
    header = read_header(message)
    text = message.decode(named_codec(header.character_set, header.delimiters) or "latin-1", "replace")
    try:
        done = subprocess.run(  # noqa: S603 - our own words; the message is its input
            python_command("-c", _CHILD),
            input=text.encode(),
            capture_output=True,
            timeout=WAIT_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return None
    if done.returncode:
        return None
    lines = done.stdout.decode(errors="replace").splitlines()
    places = [line.removeprefix(_MISSING) for line in lines if line.startswith(_MISSING)]
    # Of a choice it misses all the others.
    return list(
        dict.fromkeys(one.rpartition(".")[2].replace("_", "-") for one in places if "CHOICE" not in one)
    )
