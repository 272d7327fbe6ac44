"""An imported map gives the values of its database, and an importer reports each guess."""

from __future__ import annotations

import logging
import math
import random
from pathlib import Path

import pytest

from drivers.can.assemble import compile_link
from drivers.can.database.load import read_database
from drivers.can.protocol import ProtocolHost
from drivers.can.signals.encoding import put_raw
from drivers.can.signals.reserved import reserved_ranges
from drivers.can.tools.import_database import read_messages
from drivers.can.tools.import_eds import read_eds
from drivers.can.wire.frame import EXTENDED
from gateway.cli.importing import render_files, validate_files, write
from gateway.config.draft import Draft
from gateway.config.load import load
from gateway.core import quality as q
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.can.signals_rig import Rig
from tests.support.outside_data import SHARED
from tests.support.seeds import sample

CORPUS = SHARED / "corpora" / "can" / "dbc"
J1939 = 'BA_DEF_ "ProtocolType" STRING;\nBA_ "ProtocolType" "J1939";\n'


class ImportedDevice(Rig):
    """A device that uses one imported map, on a link without a database."""

    def __init__(self, folder: Path, draft: Draft, name: str) -> None:
        folder = folder / name
        write({f"maps/{name}.yaml": render_files(draft, driver="can")[f"maps/{name}.yaml"]}, folder)
        (folder / "gateway.yaml").write_text(
            "version: 1\ngateway: {name: gw}\nlinks: {bus: {driver: can, channel: can0, fd: true}}\n"
            f'devices: {{unit: {{link: bus, use: "{name}"}}}}'
        )
        site = load(folder, kinds())
        parts = compile_link(site.links["bus"], site.devices_of("bus"), site.scans)
        assert not parts.problems
        (self.device,) = site.devices_of("bus")
        self.now_ns, self.taken, self.sent, self.reason = 0, 0, [], ""
        self.values = [(None, q.BAD | q.NOT_YET_READ)] * len(self.device.tags)
        host = ProtocolHost(
            sender=self, readings={"unit": self}, clock=self, state=lambda *_: None,
            forget_receivers=lambda: None, deadline_changed=lambda: None,
        )  # fmt: skip
        self.protocols = [compiled.make(host) for compiled in parts.protocols.values()]
        for protocol in self.protocols:
            protocol.on_open(0)

    def receive(self, identifier: int, data: str) -> None:
        for protocol in self.protocols:
            if (receive := protocol.receiver(identifier)) is not None:
                receive((identifier, bytes.fromhex(data), self.wall_ns()))


def import_draft(text: str) -> Draft:
    draft = read_messages(text.encode(), "plant.dbc", kind="dbc")
    assert validate_files(render_files(draft, driver="can")) == []
    return draft


def message(identifier: int, name: str, *signals: str, sender: str = "Ecu") -> str:
    number = identifier | EXTENDED if identifier > 0x7FF else identifier
    return f"BO_ {number} {name}: 8 {sender}\n" + "".join(f' SG_ {signal} [0|0] "" X\n' for signal in signals)


def guessed_fields(draft: Draft) -> dict[str, tuple[str, ...]]:
    tags = [tag for template in draft.templates.values() for tag in template.tags.values()]
    return {tag.name: tag.guessed for tag in tags if tag.guessed}


def test_a_signal_is_read_under_each_of_its_multiplexer_values(tmp_path: Path) -> None:
    text = message(
        768, "Report", "Phase M : 0|8@1+ (1,0)", "Sub m1M : 8|8@1+ (1,0)", "Amps m1 : 16|8@1+ (1,0)"
    )
    draft = import_draft(
        text
        + "SG_MUL_VAL_ 768 Sub Phase 1-3, 7-7;\n"
        + "SG_MUL_VAL_ 768 Amps Sub 1-1;\nSG_MUL_VAL_ 768 Amps Sub 4-5;\n"
    )
    assert draft.remarks == []
    device = ImportedDevice(tmp_path, draft, "Ecu")
    for data, expected in (("010101", 1), ("030402", 2), ("070503", 3), ("040104", 3), ("020205", 3)):
        device.receive(768, data + "00" * 5)
        assert device.reading("Amps") == (expected, "good")


def test_each_source_address_has_its_own_map(tmp_path: Path) -> None:
    text = message(0x18FF0000, "Left", "Level : 0|8@1+ (1,0)") + message(
        0x18FF0021, "Right", "Level : 8|8@1+ (1,0)"
    )
    draft = import_draft(text + J1939)
    assert {name: template.keys for name, template in draft.templates.items()} == {
        "Ecu_00": {"source": 0},
        "Ecu_21": {"source": 0x21},
    }
    assert guessed_fields(draft) == {}
    device = ImportedDevice(tmp_path, draft, "Ecu_21")
    device.receive(0x18FF0021 | EXTENDED, "0102ffffffffffff")
    device.receive(0x18FF0000 | EXTENDED, "0304ffffffffffff")
    assert device.reading("Level") == (2, "good")


def test_messages_of_one_pgn_to_two_destinations_are_distinct(tmp_path: Path) -> None:
    text = message(0x18EF1005, "ToLeft", "Left : 0|8@1+ (1,0)") + message(
        0x18EF2005, "ToRight", "Right : 0|8@1+ (1,0)"
    )
    device = ImportedDevice(tmp_path, import_draft(text + J1939), "Ecu")
    device.receive(0x18EF1005 | EXTENDED, "01" + "ff" * 7)
    device.receive(0x18EF2005 | EXTENDED, "02" + "ff" * 7)
    assert (device.reading("Left"), device.reading("Right")) == ((1, "good"), (2, "good"))


@pytest.mark.parametrize(
    ("bits", "table", "expected"),
    [
        ("0|2@1+ (1,0)", '0 "P" 1 "R" 2 "N" 3 "D"', {2: 2, 3: 3}),
        ("0|2@1+ (1,0)", '3 "D"', {2: None, 3: 3}),
        ("0|2@1+ (0.5,0)", '3 "D"', {1: 0.5, 2: None, 3: 1.5}),
        ("0|2@1+ (1,0)", '3 "Not available"', {1: 1, 3: None}),
        ("0|8@1+ (1,-40)", '100 "SNA"', {99: 59, 100: None, 254: None, 255: None}),
        ("0|8@1+ (1,0)", '251 "Park"', {251: 251, 252: None, 254: None}),
    ],
)
def test_the_value_table_decides_which_values_j1939_reserves(
    tmp_path: Path, bits: str, table: str, expected: dict[int, float | None]
) -> None:
    draft = import_draft(
        message(0x18FF0003, "Box", f"Gear : {bits}") + J1939 + f"VAL_ {0x18FF0003 | EXTENDED} Gear {table};"
    )
    assert draft.remarks == []
    device = ImportedDevice(tmp_path, draft, "Ecu")
    for raw, value in expected.items():
        device.receive(0x18FF0003 | EXTENDED, raw.to_bytes(8, "little").hex())
        assert device.reading("Gear")[0] == value


def test_signals_with_one_name_are_all_kept() -> None:
    text = message(1, "Cell", "Volts : 0|8@1+ (1,0)") + message(2, "Cell", "Volts : 0|8@1+ (1,0)")
    assert [*import_draft(text).templates["Ecu"].tags] == ["Cell.Volts", "Cell.Volts_2"]


@pytest.mark.parametrize(
    ("text", "guess", "line"),
    [
        (message(0x18FF00FE, "A", "X : 0|8@1+ (1,0)") + J1939, "source address", 1),
        (
            message(1, "A", "P M : 0|4@1+ (1,0)", "Q M : 4|4@1+ (1,0)", "X m1 : 8|8@1+ (1,0)"),
            "multiplexer",
            4,
        ),
        (message(1, "A", "X m : 8|8@1+ (1,0)"), "multiplexer", 2),
        (message(1, "A", "X : 0|136@1+ (1,0)").replace("A: 8", "A: 20"), "type", 1),
        (message(1, "A", "Y : 0|8@1+ (1,0)") + message(1, "B", "X : 0|16@1+ (1,0)"), "layout", 3),
        (
            message(1, "A", "X : 0|8@1+ (1,0)").replace("[0|0]", "[0|100]") + 'VAL_ 1 X 200 "Boost";',
            "reserved values",
            1,
        ),
    ],
)
def test_a_guess_of_the_dbc_importer_is_on_the_row_and_in_the_remarks(
    text: str, guess: str, line: int
) -> None:
    draft = import_draft(text)
    assert guessed_fields(draft) == {"X": (guess,)}
    (remark,) = draft.remarks
    assert str(remark).startswith(f"plant.dbc:{line}:1: ")
    assert f"guessed the {guess}" in remark.text


@pytest.mark.parametrize(
    ("lines", "keys", "guesses"),
    [
        ("DataType=3\nAccessType=ro\nFactor=1", {}, ()),
        ("DataType=3\nAccessType=ro\nFactor=0.1", {"expr": "value * 0.1"}, ("scale",)),
        ("DataType=3\nAccessType=ro\nFactor=1/10", {}, ("scale",)),
        (
            "DataType=3\nAccessType=rw\nFactor=-0.5\nLowLimit=2\nHighLimit=10",
            {"expr": "value * -0.5", "write": {"min": -5, "max": -1}},
            ("scale",),
        ),
        ("DataType=3", {}, ("access",)),
        ("DataType=3\nAccessType=rw\nLowLimit=9\nHighLimit=1", {"write": {}}, ("limits",)),
        ("DataType=8\nAccessType=rw\nHighLimit=2.5", {"write": {"max": 2.5}}, ()),
    ],
)
def test_a_guess_of_the_eds_importer_is_on_the_row_and_in_the_remarks(
    lines: str, keys: dict, guesses: tuple
) -> None:
    draft = read_eds(f"[2000]\nParameterName=Level\nPDOMapping=1\n{lines}\n".encode(), "tank.eds")
    tag = draft.templates["tank"].tags["level"]
    assert ({key: value for key, value in tag.keys.items() if key != "at"}, tag.guessed) == (keys, guesses)
    assert [remark.text.split(": ")[1] for remark in draft.remarks] == [
        f"guessed the {guess}" for guess in guesses
    ]
    assert validate_files(render_files(draft, driver="can")) == []


def test_write_only_object_is_reported_as_skipped() -> None:
    draft = read_eds(b"[2000]\nParameterName=Reset\nDataType=5\nAccessType=wo\n", "tank.eds")
    assert [remark.text for remark in draft.remarks] == [
        "0x2000/0 (Reset) is skipped: AccessType=wo, so it cannot be read"
    ]


@pytest.mark.integration
@pytest.mark.outside_data(CORPUS)
@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    "file", sample(sorted(CORPUS.glob("*/*.[dD][bB][cC]")), every=7), ids=lambda file: file.name
)
def test_imported_maps_give_the_values_of_cantools(tmp_path: Path, file: Path) -> None:
    cantools = pytest.importorskip("cantools")
    logging.getLogger("cantools").setLevel(logging.ERROR)
    draft = read_messages(file.read_bytes(), file.name, kind="dbc")
    devices = {name: ImportedDevice(tmp_path, draft, name) for name in draft.templates}
    try:
        peer = cantools.database.load_file(file, strict=False)
    except cantools.database.UnsupportedDatabaseFormatError:
        return  # the maps compile; there is nothing to compare them with
    rows: dict[str, list[tuple[str, str]]] = {}
    for name, template in draft.templates.items():
        for tag in template.tags.values():
            rows.setdefault(tag.comment, []).append((name, tag.name))
    peer_messages = {(entry.name, entry.frame_id): entry for entry in peer.messages}
    dice, compared = random.Random(file.name), 0
    for our_message in read_database(file.read_bytes(), file.name).messages:
        other = peer_messages[our_message.name, our_message.identifier & ~EXTENDED]
        tags = dict(zip(our_message.by_name, rows.get(str(our_message), ()), strict=True))
        for data in payloads(our_message, dice):
            try:
                values, raws = (
                    other.decode(data, decode_choices=False, scaling=scale) for scale in (True, False)
                )
            except cantools.database.DecodeError:
                continue
            for signal in our_message.signals:
                if signal.name not in values:
                    continue
                device, tag = devices[tags[signal.name][0]], tags[signal.name][1]
                device.receive(our_message.identifier, data.hex())
                actual, expected = device.reading(tag)[0], values[signal.name]
                reserved = reserved_ranges(
                    signal, is_j1939=our_message.is_j1939, kind=signal.type, pgn=our_message.pgn
                )
                if not math.isfinite(expected) or any(raws[signal.name] in span for span, _ in reserved):
                    assert actual is None, (our_message.name, signal.name, data.hex())
                elif isinstance(actual, bytes):
                    assert int.from_bytes(actual, "big" if signal.is_big_endian else "little") == expected
                else:
                    assert actual == pytest.approx(expected, rel=1e-12, abs=1e-9), (
                        our_message.name,
                        signal.name,
                        data.hex(),
                    )
                    compared += 1
    assert compared or draft.remarks or not draft.tag_count  # cantools cannot decode overlapping signals
    print(f"{compared} values are equal")


def payloads(our_message, dice: random.Random) -> list[bytes]:
    """Return random data, and data with the first and last value of each multiplexer range."""
    frames = [dice.randbytes(our_message.length) for _ in range(10)]
    for selection in dict.fromkeys(signal.selection for signal in our_message.signals if signal.selection):
        for raw in {edge for span in selection.ranges for edge in (span[0], span[-1])}:
            data = bytearray(dice.randbytes(our_message.length))
            put_raw(our_message.by_name[selection.multiplexer], raw, data)
            frames.append(bytes(data))
    return frames
