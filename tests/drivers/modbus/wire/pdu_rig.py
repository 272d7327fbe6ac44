"""Example PDUs, a server's memory, and fuzz targets for Modbus PDUs."""

from __future__ import annotations

from drivers.modbus.wire import pdu
from drivers.modbus.wire.describe import describe_request, describe_response
from drivers.modbus.wire.line_server import LineServer
from drivers.modbus.wire.model import DeferredWrite
from drivers.modbus.wire.pdu import ExceptionCode, Table
from drivers.modbus.wire.pdu_files import FileRecord
from drivers.modbus.wire.pdu_identity import Identity, IdentityReader, ReadDeviceId
from drivers.modbus.wire.pdu_response import response_error
from drivers.modbus.wire.pdu_size import NEEDS_MORE, UNKNOWN_SIZE, request_size, response_size
from drivers.modbus.wire.respond import Responder
from gateway.core.errors import RemoteProtocolError

# Request, response: the example tables of MODBUS Application Protocol Specification V1.1b3, by clause.
EXAMPLES = {
    "6.1 read coils 20-38": ("01 0013 0013", "01 03 CD6B05"),
    "6.2 read discrete inputs 197-218": ("02 00C4 0016", "02 03 ACDB35"),
    "6.3 read holding registers 108-110": ("03 006B 0003", "03 06 022B 0000 0064"),
    "6.4 read input register 9": ("04 0008 0001", "04 02 000A"),
    "6.5 write coil 173 on": ("05 00AC FF00", "05 00AC FF00"),
    "6.6 write register 2": ("06 0001 0003", "06 0001 0003"),
    "6.7 read exception status": ("07", "07 6D"),
    "6.8 return query data": ("08 0000 A537", "08 0000 A537"),
    "6.9 get comm event counter": ("0B", "0B FFFF 0108"),
    "6.10 get comm event log": ("0C", "0C 08 0000 0108 0121 20 00"),
    "6.11 write ten coils from 20": ("0F 0013 000A 02 CD01", "0F 0013 000A"),
    "6.12 write two registers from 2": ("10 0001 0002 04 000A 0102", "10 0001 0002"),
    "6.14 read two spans of files 4 and 3": (
        "14 0E 06 0004 0001 0002 06 0003 0009 0002",
        "14 0C 05 06 0DFE 0020 05 06 33CD 0040",
    ),
    "6.15 write three registers of file 4": (
        "15 0D 06 0004 0007 0003 06AF 04BE 100D",
        "15 0D 06 0004 0007 0003 06AF 04BE 100D",
    ),
    "6.16 mask write register 5": ("16 0004 00F2 0025", "16 0004 00F2 0025"),
    "6.17 write three registers from 15, read six from 4": (
        "17 0003 0006 000E 0003 06 00FF 00FF 00FF",
        "17 0C 00FE 0ACD 0001 0003 000D 00FF",
    ),
    "6.18 read the queue at 1246": ("18 04DE", "18 0006 0002 01B8 1284"),
    # The example's strings are longer than its stated lengths, so they are truncated.
    "6.21 basic identification": (
        "2B 0E 01 00",
        "2B 0E 01 01 00 00 03 00 16" + b"Company identification\1\x0dProduct code \2\5V2.11".hex(),
    ),
}


def example(clause: str) -> tuple[bytes, bytes]:
    (texts,) = (texts for name, texts in EXAMPLES.items() if name.startswith(clause + " "))
    request, response = (bytes.fromhex(text) for text in texts)
    return request, response


REQUESTS = [example(name.split(maxsplit=1)[0])[0] for name in EXAMPLES]


def fuzz_response(choice: int, data: bytes) -> None:
    """Check that validating an arbitrary response never raises."""
    request = REQUESTS[choice % len(REQUESTS)]
    head, _ = pdu.response_head(request)
    assert isinstance(response_error(request, len(head), head + data), str)


def fuzz_sizes(data: bytes) -> None:
    """Check that a PDU size can be computed from any bytes and does not change once it is known."""
    for size_of in (request_size, response_size):
        previous = NEEDS_MORE
        for cut in range(min(len(data), 270) + 1):
            size = size_of(data[:cut])
            assert size in {UNKNOWN_SIZE, NEEDS_MORE} or size > 0
            assert previous in {NEEDS_MORE, size}, "a reported size does not change"
            previous = size


def fuzz_identity(parts: list[bytes]) -> None:
    """Check that arbitrary identification responses are parsed or rejected, within 256 responses."""
    reader = IdentityReader(ReadDeviceId.EXTENDED)
    for part in parts:
        if reader.request() is None:
            break
        try:
            reader.handle_response(part)
        except RemoteProtocolError:
            break


def fuzz_description(request: bytes, response: bytes) -> None:
    """Check that any bytes have a printable description of bounded length."""
    for description in (
        describe_request(request),
        describe_response(response, request),
        describe_response(response),
    ):
        assert 0 < len(description) < 6000
        assert description.isprintable()


class Memory:
    """Memory shared by units 1 and 2: all 65536 items of each table except item 60000, files 1 to 10, and
    queues.
    """

    HOLE = 60000

    def __init__(self) -> None:
        self.bits = bytearray(0x10000)
        self.words = bytearray(0x20000)
        self.files = {number: bytearray(20_000) for number in range(1, 11)}
        self.queues: dict[int, bytes] = {}
        self.later: list[int] | None = None  # tokens of deferred writes
        self.writes = 0

    def has_unit(self, unit: int) -> bool:
        return unit in {1, 2}

    def read_bits(self, unit: int, table: Table, start: int, count: int) -> bytes | ExceptionCode:
        return self._exception_code(start, count) or pdu.pack_bits(
            map(bool, self.bits[start : start + count])
        )

    def read_registers(self, unit: int, table: Table, start: int, count: int) -> bytes | ExceptionCode:
        return self._exception_code(start, count) or bytes(self.words[2 * start : 2 * (start + count)])

    def write_bits(
        self, unit: int, start: int, count: int, data: bytes
    ) -> ExceptionCode | DeferredWrite | None:
        if exception := self._exception_code(start, count):
            return exception
        self.writes += 1
        self.bits[start : start + count] = bytes(pdu.unpack_bits(data, count))
        return None

    def write_registers(self, unit: int, start: int, data: bytes) -> ExceptionCode | DeferredWrite | None:
        if exception := self._exception_code(start, len(data) // 2):
            return exception
        self.writes += 1
        self.words[2 * start : 2 * start + len(data)] = data
        if self.later is not None:
            self.later.append(self.writes)
            return DeferredWrite(self.writes)
        return None

    def read_file(self, unit: int, file: int, record: int, count: int) -> bytes | ExceptionCode:
        content = self.files.get(file)
        if content is None:
            return ExceptionCode.ILLEGAL_DATA_ADDRESS
        return bytes(content[2 * record : 2 * (record + count)])

    def write_files(self, unit: int, records: tuple[FileRecord, ...]) -> ExceptionCode | None:
        if any(file not in self.files for file, _, _ in records):
            return ExceptionCode.ILLEGAL_DATA_ADDRESS
        for file, record, data in records:
            self.files[file][2 * record : 2 * record + len(data)] = data
        return None

    def read_queue(self, unit: int, address: int) -> bytes | ExceptionCode:
        return self.queues.get(address, ExceptionCode.ILLEGAL_DATA_ADDRESS)

    def _exception_code(self, start: int, count: int) -> ExceptionCode | None:
        return ExceptionCode.ILLEGAL_DATA_ADDRESS if start <= self.HOLE < start + count else None


OBJECTS = {0: b"Company identification", 1: b"Product codeX", 2: b"V2.11"}


def responder(memory: Memory, objects: dict[int, bytes] | None = None) -> Responder:
    return Responder(
        memory,
        identity=Identity(objects or OBJECTS, server_id=b"\x09\xffgateway"),
        files=memory,
        queues=memory,
        exception_status=lambda unit: 0x6D if unit == 1 else ExceptionCode.SERVER_DEVICE_FAILURE,
        custom={0x41: lambda unit, data: data[::-1] if data else ExceptionCode.ILLEGAL_DATA_VALUE},
    )


def example_memory() -> Memory:
    """Return a memory with the contents used in the standard's examples."""
    memory = Memory()
    memory.bits[19:38] = bytes(pdu.unpack_bits(bytes.fromhex("CD6B05"), 19))
    memory.bits[196:218] = bytes(pdu.unpack_bits(bytes.fromhex("ACDB35"), 22))
    for address, content in (
        (107, "022B00000064"),
        (8, "000A"),
        (4, "0012"),
        (3, "00FE0ACD00010003000D00FF"),
    ):
        memory.words[2 * address : 2 * address + len(content) // 2] = bytes.fromhex(content)
    memory.files[4][2:6], memory.files[3][18:22] = bytes.fromhex("0DFE0020"), bytes.fromhex("33CD0040")
    memory.queues[1246] = bytes.fromhex("01B81284")
    return memory


EXTENDED = {**OBJECTS, 3: b"http://example.org", 0x80: b"a" * 200, 0x81: b"b" * 244, 0xFF: b"last"}
SERVER = LineServer(responder(Memory()), set_delimiter=lambda _: None)


def fuzz_server(unit: int, request: bytes) -> None:
    """Check that any non-empty request gets a valid response, an exception response, or none."""
    response = SERVER.respond(unit, request)
    if response is None:
        return
    assert isinstance(response, bytes)
    assert 2 <= len(response) <= pdu.PDU_SIZE_MAX
    assert response[0] & 0x7F == request[0] & 0x7F
    if response[0] & 0x80:
        assert len(response) == 2
        assert 1 <= response[1] <= 4
        return
    # any request that the server accepts is one that a client could build
    head, size = pdu.response_head(request)
    assert response.startswith(head)
    assert size in {0, len(response)}
    assert response_error(request, len(head), response) == ""
