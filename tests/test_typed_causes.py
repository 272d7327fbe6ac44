"""Code decides by a typed cause, not by the text of a message."""

import ast
import re
from collections import Counter
from pathlib import Path

import pytest

import gateway

ROOT = Path(gateway.__file__).parent.parent
MESSAGE = (
    r"(?:reason|refusal|rejection(?:\.lower\(\))?|trouble|problem|found|\w*error|error\[1\]|str\(error\))"
)
COLLECTION = re.compile(r"by_reason|(?:\w*|device\.|self\.\w*)found")  # named like messages
CANDIDATE = re.compile(
    rf"{MESSAGE}(?:\.(?:starts|ends)with| [=!]= )|(?: in |match\(|search\()[\w.]*{MESSAGE}(?!\w)"
)

# A library or the operating system supplies only text.
LIBRARY = [
    "\"expected ',' or '}'\" in problem",
    "\"expected ':'\" in problem",
    "'Received message larger' in reason",
    "'auth method' not in str(error)",
    "'baud' in str(error)",
    "'host bits' in str(error)",
    "'host bits' in str(error)",
    "'mapping values are not allowed' in problem",
    "_LINE.search(str(error))",
    "_NOT_SENT not in reason",
    "_OFFENDING_VALUE.search(str(error))",
    "_UNDEFINED.fullmatch(error.found)",
    "code in reason",
    "code in reason",
    "os.strerror(errno.ENOENT) in error",
    "problem.startswith('did not find expected')",
    "sign in str(error)",
]
# etcd, NATS and InfluxDB distinguish these errors only by their text.
FOREIGN_PEER = [
    "_AUTHORIZATION_VIOLATION in reason",
    "_FULL_REASON.search(reason)",
    "_OVER_LIMIT.search(reason)",
    "_WRONG_COLUMN.search(reason)",
    "_BUSY not in reason",
    "_EXPIRED.search(reason)",
    "_FULL in reason",
    "_FUTURE in error.reason",
    "_LEASE_EXISTS not in error.reason",
    "_TOO_MANY_OPERATIONS in reason",
    "text in reason",  # a stale token
    "text in reason",  # a request that is too large
]
# Released versions send or store only the text, so these texts must not change.
OLDER_RELEASE = [
    "str(error).startswith(UNSUPPORTED)",
    "LOST_STATE_REASON in reason",
    "NUMBER_IN_USE in reason",
    "ROLLBACK_FAILED in update.reason",
    "ROLLING_BACK in update.reason",
    "_SILENT_SITE.match(str(error))",
    "marker in error",
    "reason.startswith('nothing at ')",
    "reason.startswith((OTHER_CLUSTER, _OTHER_NAME))",
    "response.refusal.startswith(_unknown_action(request.action))",
]
# A plug-in supplies the text, through a released interface that has no field for the cause.
PLUG_IN = [
    "'too large' in rejection.lower()",
    "_MISSING.match(found)",
    'error[1].startswith("no \'")',
]
# No cause is derived: a user's test case expects the text, or a message avoids repeating itself.
ABOUT_THE_TEXT = [
    "case.refused not in output.error",
    "case.refused not in reason",
    "case.refused not in str(error)",
    "case.refused not in str(error)",
    "failed.reason.startswith(target)",
    "finding.rule not in finding.found",
    "target in result.reason",
]
# Configuration errors reach the editor and the masking of secrets as lines. Do not add to this list.
UNTYPED = [
    "_ERROR.fullmatch(error)",
    "_UNMATCHED.fullmatch(fault.found)",
]
KNOWN = LIBRARY + FOREIGN_PEER + OLDER_RELEASE + PLUG_IN + ABOUT_THE_TEXT + UNTYPED


def is_message(node):
    return re.fullmatch(rf"[\w.]*{MESSAGE}", ast.unparse(node)) is not None


def reads_text(node):
    match node:
        case ast.Call(func=ast.Attribute(value=subject, attr="startswith" | "endswith")):
            return is_message(subject)
        case ast.Call(func=ast.Attribute(attr="search" | "match" | "fullmatch"), args=[subject]):
            return is_message(subject)
        case ast.Compare(ops=[ast.In() | ast.NotIn()], comparators=[subject]):
            return is_message(subject) and not COLLECTION.fullmatch(ast.unparse(subject))
        case ast.Compare(left=subject, ops=[ast.Eq() | ast.NotEq()], comparators=[other]):
            # A comparison with a variable only detects a repeated message, whatever its wording.
            text = ast.unparse(other)
            is_constant = text.isupper() and isinstance(subject, ast.Call)
            return is_message(subject) and (re.match(r"""f?['"]..""", text) or is_constant)
    return False


def text_decisions(source):
    if not CANDIDATE.search(source):  # parsing every file would be slow
        return []
    return [ast.unparse(node) for node in ast.walk(ast.parse(source)) if reads_text(node)]


def all_text_decisions():
    paths = (path for package in ("gateway", "drivers") for path in (ROOT / package).rglob("*.py"))
    return [found for path in paths for found in text_decisions(path.read_text(encoding="utf-8"))]


@pytest.mark.parametrize(
    "source", ["reason.startswith(A)", "'a' in str(error)", "link.reason == 'a'", "A.search(reason)"]
)
def test_a_decision_by_text_is_detected(source):
    assert text_decisions(source) == [source]


@pytest.mark.slow
def test_no_new_code_decides_by_the_text_of_a_message():
    assert Counter(all_text_decisions()) == Counter(KNOWN)
