"""Tests for real-world DBC files: invalid parts are skipped and reported with their line numbers."""

import pytest

from drivers.can.database.dbc import read_dbc
from drivers.can.database.load import load_databases, read_database
from drivers.can.wire.frame import EXTENDED
from gateway.core.errors import ConfigError

ENGINE = """VERSION "1.0"

NS_ :
\tNS_DESC_
\tCM_
\tBO_TX_BU_
\tSG_MUL_VAL_

BS_:

BU_: ECU HMI

BO_ 291 Engine: 8 ECU
 SG_ Speed : 0|16@1+ (0.125,0) [0|8000] "rpm" HMI
 SG_ Temperature : 16|8@1+ (1,-40) [-40|210] "°C" HMI,
   ECU
 SG_ Running : 24|1@1+ (1,0) [0|0] "" HMI

BO_ 2364540158 EEC1: 8 ECU
 SG_ Torque : 16|8@1+ (1,-125) [-125|125] "%" Vector__XXX

CM_ SG_ 291 Speed "Of the crankshaft; BO_ 1 is not a message
BO_ 5 Nor: 8 This";
BA_DEF_ BO_ "GenMsgCycleTime" INT 0 10000;
BA_DEF_ BO_ "VFrameFormat" ENUM "StandardCAN","ExtendedCAN","reserved","J1939PG";
BA_DEF_ SG_ "SPN" INT 0 524287;
BA_DEF_ SG_ "GenSigStartValue" INT 0 0;
BA_DEF_DEF_ "GenMsgCycleTime" 0;
BA_DEF_DEF_ "VFrameFormat" "StandardCAN";
BA_ "GenMsgCycleTime" BO_ 291 20;
BA_ "VFrameFormat" BO_ 2364540158 3;
BA_ "SPN" SG_ 2364540158 Torque 513;
BA_ "GenSigStartValue" SG_ 291 Speed 800;
VAL_ 291 Running 0 "off" 1 "on" ;
"""


def problems_of(text):
    return [str(problem) for problem in read_dbc(text, "engine.dbc").problems]


def edit_dbc(old, new):
    assert old in ENGINE
    return ENGINE.replace(old, new, 1)


def test_valid_file_is_parsed():
    database = read_dbc(ENGINE, "engine.dbc")
    engine, eec1 = database.messages
    assert database.problems == ()
    assert (engine.name, engine.identifier, engine.length, engine.cycle_ns) == (
        "Engine",
        0x123,
        8,
        20_000_000,
    )
    assert (engine.senders, engine.place, engine.is_j1939) == (("ECU",), "engine.dbc:13", False)
    speed, temperature, running = engine.signals
    assert (speed.scale, speed.unit, speed.high, speed.start_value) == (0.125, "rpm", 8000, 800)
    assert speed.comment == "Of the crankshaft; BO_ 1 is not a message\nBO_ 5 Nor: 8 This"
    assert (temperature.offset, temperature.unit) == (-40, "°C")
    assert (running.labels, running.low) == (((0, "off"), (1, "on")), None)
    assert (eec1.identifier, eec1.is_j1939, eec1.pgn) == (0x0CF004FE | EXTENDED, True, 61444)
    assert eec1.signals[0].spn == 513
    assert database.by_pgn[61444] is eec1


@pytest.mark.parametrize(
    ("old", "new", "left_out", "expected_text"),
    [
        (
            "BO_ 291 Engine",
            "BO_ 5000 Engine",
            "Engine",
            "engine.dbc:13: found the identifier 0x1388 of Engine",
        ),
        (
            "BO_ 291 Engine: 8 ECU",
            "BO_ 291 Engine 8 ECU",
            "Engine",
            "engine.dbc:13: found 'BO_ 291 Engine 8 ECU'",
        ),
        (
            "0|16@1+ (0.125,0)",
            "0|16@1+ (0,125,0)",
            "Engine.Speed",
            "engine.dbc:14: found 'SG_ Speed : 0|16@1+ (0,1",
        ),
        ("0|16@1+ (0.125,0)", "0|0@1+ (0.125,0)", "Engine.Speed", "engine.dbc:14: found Speed of 0 bits"),
        (
            "0|16@1+ (0.125,0)",
            "0|16@1+ (0,0)",
            "Engine.Speed",
            "engine.dbc:14: found Speed with a scale of 0",
        ),
        ("Speed :", "Speed m3 :", "Engine.Speed", "engine.dbc:14: found Speed, multiplexed by nothing"),
        (
            " SG_ Running",
            " SG_ Speed",
            "Engine.Speed",
            "engine.dbc:17: found Speed twice, expected each signal once",
        ),
    ],
)
def test_invalid_part_is_skipped_and_the_rest_is_loaded(old, new, left_out, expected_text):
    database = read_dbc(edit_dbc(old, new), "engine.dbc")
    problem = next(candidate for candidate in database.problems if candidate.about)
    assert (problem.about, problem.is_warning) == (left_out, False)
    assert str(problem).startswith(expected_text)
    assert "EEC1" in database.by_name
    message, _, signal = left_out.partition(".")
    if signal:
        assert "Temperature" in database.by_name[message].by_name
        assert len(database.by_name[message].signals) == 2
    else:
        assert message not in database.by_name


@pytest.mark.parametrize(
    ("old", "new", "expected_text"),
    [
        ("16|8@1+ (1,-40)", "8|8@1+ (1,-40)", "engine.dbc:15: found Temperature, whose bits overlap Speed"),
        ("Engine: 8", "Engine: 2", "engine.dbc:15: found Temperature, which ends in byte 3"),
        (
            "VAL_ 291 Running",
            "VAL_ 291 Walking",
            "engine.dbc:34: found a value table for the unknown signal Walking",
        ),
        ("BU_: ECU HMI", "BU_: ECU HMI\n(hello there", "engine.dbc:12: found '(hello there'"),
        ('BA_ "SPN" SG_', 'BA_ "SPN SG_', "engine.dbc:32: found"),
    ],
)
def test_harmless_problem_is_a_warning(old, new, expected_text):
    database = read_dbc(edit_dbc(old, new), "engine.dbc")
    assert {len(message.signals) for message in database.messages} == {3, 1}
    assert all(problem.is_warning for problem in database.problems)
    assert any(str(problem).startswith(expected_text) for problem in database.problems), database.problems


def test_nodes_may_be_listed_one_per_line():
    assert problems_of(edit_dbc("BU_: ECU HMI", "BU_:\n\tECU\n\tHMI")) == []


def test_names_may_start_with_a_digit():
    text = edit_dbc("Speed :", "2ndSpeed :").replace("291 Speed", "291 2ndSpeed")
    assert read_dbc(text, "engine.dbc").by_name["Engine"].signals[0].name == "2ndSpeed"
    assert problems_of(text) == []


def test_j1939_is_detected_from_protocol_type_alone():
    text = "\n".join(line for line in ENGINE.splitlines() if "VFrameFormat" not in line)
    assert not read_dbc(text, "engine.dbc").is_j1939
    database = read_dbc(text + '\nBA_DEF_ "ProtocolType" STRING ;\nBA_ "ProtocolType" "J1939";', "engine.dbc")
    assert [message.is_j1939 for message in database.messages] == [False, True]


@pytest.mark.parametrize(
    ("encoding", "mark"),
    [("utf-8", b""), ("utf-8", b"\xef\xbb\xbf"), ("cp1252", b""), ("utf-16", b""), ("utf-16-le", b"")],
)
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_all_encodings_and_line_endings_are_read(encoding, mark, end):
    data = mark + ENGINE.replace("\n", end).encode(encoding)
    database, expected = read_database(data, "engine.dbc", "cp1252"), read_dbc(ENGINE, "engine.dbc")
    assert database.problems == ()
    assert database.messages == expected.messages


def test_non_database_file_is_rejected_with_its_name(tmp_path):
    with pytest.raises(ConfigError, match=r"^notes\.dbc: found 'Dear colleague', expected a CAN database"):
        read_database(b"Dear colleague", "notes.dbc")
    with pytest.raises(ConfigError, match="No such file"):
        load_databases([tmp_path / "gone.dbc"])


def test_first_of_two_messages_with_same_name_is_used(tmp_path):
    for name, length in (("a.dbc", 1), ("b.dbc", 2)):
        (tmp_path / name).write_text(f"BO_ 1 Same: {length} X\n")
    database = load_databases([tmp_path / "a.dbc", tmp_path / "b.dbc"])
    assert database.by_name["Same"].length == 1
    (problem,) = map(str, database.problems)
    assert problem.startswith(
        "b.dbc:1: found a second message Same (the first is at a.dbc:1), expected unique names"
    )


def test_invalid_kcd_message_is_skipped():
    text = """<NetworkDefinition xmlns="http://kayak.2codeornot2code.org/1.0"><Document/>
    <Bus name="Motor">
      <Message id="0x10" name="Good" length="2"><Signal name="Speed" offset="0" length="16"/></Message>
      <Message id="0x11" name="Wrong" length="2">
        <Signal name="Level" offset="zero" length="16"/>
      </Message>
    </Bus></NetworkDefinition>"""
    pytest.importorskip("cantools")
    database = read_database(text.encode(), "motor.kcd")
    assert [(message.name, message.place) for message in database.messages] == [("Good", "motor.kcd:3")]
    (problem,) = database.problems
    assert (problem.place, problem.about) == ("motor.kcd:4", "Wrong")
