"""Code decides by a typed cause, not by the text of a message."""

import ast
import re
from collections import Counter
from pathlib import Path

import pytest

import gateway

ROOT = Path(gateway.__file__).parent.parent
MESSAGE = r"(?:reason|refusal|trouble|problem|str\(error\))"
CANDIDATE = re.compile(
    rf"{MESSAGE}(?:\.(?:starts|ends)with| [=!]= )|(?: in |match\(|search\()[\w.]*{MESSAGE}(?!\w)"
)

# Existing cases. Add one only if a library, a peer or stored data supplies nothing but text.
KNOWN = [
    "\"expected ',' or '}'\" in problem",
    "\"expected ':'\" in problem",
    "'' not in by_reason",
    "'Received message larger' in reason",
    "'alled AE' in reason",
    "'alling AE' in reason",
    "'baud' in str(error)",
    "'host bits' in str(error)",
    "'host bits' in str(error)",
    "'in use' in str(error)",
    "'mapping values are not allowed' in problem",
    "LOST_STATE_REASON in reason",
    "UNKNOWN_REQUEST in str(error)",
    "_AUTHORIZATION_VIOLATION in reason",
    "_BLAMES_COLUMN.search(reason)",
    "_BUSY not in reason",
    "_FULL in reason",
    "_FUTURE in error.reason",
    "_LEASE_EXISTS not in error.reason",
    "_LINE.search(str(error))",
    "_NOT_INCLUDED.match(reason)",
    "_NOT_SENT not in reason",
    "_OFFENDING_VALUE.search(str(error))",
    "_TOO_MANY_OPERATIONS in reason",
    "case.refused not in reason",
    "case.refused not in str(error)",
    "case.refused not in str(error)",
    "code in reason",
    "code in reason",
    "error.reason.startswith('nothing at ')",
    "failed.reason.startswith(target)",
    "note in ack.reason",
    "problem == \"unknown key 'scan'\"",
    "problem == f\"unknown key '{key}'\"",
    "problem.startswith('did not find expected')",
    "reason.startswith((OTHER_CLUSTER, _OTHER_NAME))",
    "reason.startswith(BY_PEER)",
    "reason.startswith(BY_PEER)",
    "reason.startswith(BY_PEER)",
    "reason.startswith(BY_PEER)",
    "reason.startswith(BY_PEER)",
    "reason.startswith(ROLLING_BACK)",
    "reason.startswith(_CLOSED)",
    "reason.startswith(_CLOSED)",
    "reason.startswith(f'{task.name}:')",
    "response.refusal.startswith(_unknown_action(request.action))",
    "rollout.reason.startswith('by ')",
    "self.health.reason.startswith('the outstation reports:')",
    "self.health.reason.startswith(step.description)",
    "self.reason.startswith('connected, but ')",
    "sign in str(error)",
    "str(error) != last_error",
    "str(error) != reason",
    "str(error) != self._certificate_error",
    "str(error) != self._failure",
    "str(error) != self._last_error",
    "str(error) != self._last_poison",
    "str(error) != self._setup_error",
    "str(error).startswith('nothing at ')",
    "str(error).startswith('nothing at ')",
    "target in result.reason",
    "text in facts.reason",
    "text in reason",
    "update.reason.startswith((NO_DISK_SPACE, CLOCK_IS_BEHIND))",
]


def is_message(node):
    return re.fullmatch(rf"[\w.]*{MESSAGE}", ast.unparse(node)) is not None


def reads_text(node):
    match node:
        case ast.Call(func=ast.Attribute(value=subject, attr="startswith" | "endswith")):
            return is_message(subject)
        case ast.Call(func=ast.Attribute(attr="search" | "match" | "fullmatch"), args=[subject]):
            return is_message(subject)
        case ast.Compare(ops=[ast.In() | ast.NotIn()], comparators=[subject]):
            return is_message(subject)
        case ast.Compare(left=subject, ops=[ast.Eq() | ast.NotEq()], comparators=[other]):
            is_text = re.match(r"""f?['"]..""", ast.unparse(other))
            return is_message(subject) and (is_text or isinstance(subject, ast.Call))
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


def test_no_new_code_decides_by_the_text_of_a_message():
    assert Counter(all_text_decisions()) == Counter(KNOWN)
