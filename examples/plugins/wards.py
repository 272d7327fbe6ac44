"""Translates the ward of an HL7 message with a table in SQLite."""

import sqlite3
from contextlib import closing
from pathlib import Path

from gateway.kit.functions import Drop, Message, Reject, Retry, step

DATABASE = f"{Path(__file__).with_name('wards.db').as_uri()}?mode=ro"


@step
def translate(message: Message) -> None:
    if message["MSH-11.1"] == "T":
        raise Drop("a training message")
    try:
        with closing(sqlite3.connect(DATABASE, uri=True)) as database:
            row = database.execute("SELECT new FROM wards WHERE old = ?", [message["PV1-3.1"]]).fetchone()
    except sqlite3.OperationalError as error:
        raise Retry("the table of wards is unavailable") from error
    if row is None:
        raise Reject("unknown ward")
    message["PV1-3.1"] = row[0]
