"""Exception descriptions, including the setting that offers an alternative way to read or write."""

from __future__ import annotations

import pytest

from drivers.modbus.polling.rejections import describe_read_rejection
from drivers.modbus.wire.pdu import Table


@pytest.mark.parametrize(("table", "other"), [*zip(Table, ("di:", "co:", "ir:", "hr:"), strict=True)])
def test_unsupported_table_suggests_the_sibling_table(table: Table, other: str) -> None:
    message = describe_read_rejection(1, table)
    assert message.startswith("exception 1 (illegal function")
    assert f"; use {other} in the tag's at" in message
    assert ";" not in describe_read_rejection(4, table), "nothing in the configuration helps against that"
