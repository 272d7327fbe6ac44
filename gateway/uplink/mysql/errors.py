"""The meaning of the errors of MariaDB and MySQL."""

from __future__ import annotations

import re
from typing import Final

from gateway.uplink.sql.database import Blame, ServerError

PRIVILEGE_MISSING: Final = 1142
PLUGIN_UNSUPPORTED: Final = 2059
_CONFLICTS: Final = frozenset({1022, 1062, 1169, 1586})
# By the class of the SQLSTATE. A trigger's SIGNAL has 45, and strict mode turns warnings (01) into errors.
_CLASSES: Final = {
    **dict.fromkeys(("01", "22", "23", "44", "45"), Blame.DATA),
    **dict.fromkeys(("0A", "28", "3D", "42"), Blame.SETUP),
}
# Many errors have only the general SQLSTATE HY000, so their numbers decide. Unknown ones make values wait.
_NUMBERS: Final = {
    # A column without a default, a wrong string, no partition, SIGNAL, a CHECK constraint, a character set.
    **dict.fromkeys((1300, 1364, 1366, 1411, 1423, 1525, 1526, 1643, 1644, 3819, 3854, 3988), Blame.DATA),
    1118: Blame.DATA,  # the row is too large
    # A full disk or table, a blocked host, a read-only server or table, a broken view, an expired password,
    # a binary log of statements, an authentication plugin, required TLS, a locked account, generated columns.
    **dict.fromkeys((1021, 1036, 1114, 1129, 1130, 1290, 1356, 1471, 1665, 1792, 1820, 1836), Blame.SETUP),
    **dict.fromkeys((1862, 1906, 2059, 2061, 3105, 3118, 3159, 4151), Blame.SETUP),
    **dict.fromkeys((1203, 1226), Blame.OUTAGE),  # the user's limits
    **dict.fromkeys((1205, 1969, 3024), Blame.SLOWNESS),
}
_SUMMARIES: Final = {
    1040: "the server has too many connections",
    1044: "the database does not exist, or the user has no privilege on it",
    1045: "the server rejected the user or the password, or the account requires TLS or a client certificate",
    1049: "the database does not exist",
    1130: "the server accepts no user from this address",
    PRIVILEGE_MISSING: "the user lacks a privilege",
    1290: "the server is read-only",
    PLUGIN_UNSUPPORTED: "the account's authentication plugin is not supported",
    3159: "the server requires TLS: append ?ssl-mode=VERIFY_IDENTITY to url",
}
# These messages quote the rejected value, which may be personal data. The server may cut them off anywhere.
_QUOTED_VALUE: Final = re.compile(
    r"(?<=entry )'.*(?= for key )|(?<=value: )'.*(?= for (?:column|function) )"
    r"|(?:(?<=entry )|(?<=value: ))'.*",
    re.DOTALL,
)


class MysqlError(ServerError):
    """An error response with its number."""

    def __init__(self, number: int, sqlstate: str, message: str) -> None:
        super().__init__(
            f"{_QUOTED_VALUE.sub('…', message)} (error {number})",
            _NUMBERS.get(number) or _CLASSES.get(sqlstate[:2], Blame.OUTAGE),
            summary=f"{_SUMMARIES.get(number, 'the server reported an error')} (error {number})",
            is_conflict=number in _CONFLICTS,
        )
        self.number: Final = number


def rejection(reason: str) -> ServerError:
    """Return the error for a row that is not sent, because the server would alter it or disconnect."""
    return ServerError(reason, Blame.DATA, summary=reason)
