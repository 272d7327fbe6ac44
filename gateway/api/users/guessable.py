"""Recognises new passwords that an attacker would try first (NIST SP 800-63B, section 5.1.1.2)."""

from __future__ import annotations

import re
import string
import unicodedata
from typing import Final

_WORDS: Final = frozenset(
    {
        *("password", "passwort", "passwd", "pass", "kennwort", "motdepasse", "contrasena", "secret"),
        *("admin", "administrator", "root", "user", "guest", "operator", "engineer", "viewer", "service"),
        *("gateway", "edgegateway", "console", "scada", "default", "changeme", "letmein", "welcome", "login"),
        *("test", "qwerty", "qwertz", "azerty", "abc", "abcd", "iloveyou", "trustno", "sunshine", "princess"),
        *("football", "baseball", "superman", "starwars", "whatever", "computer", "internet", "master"),
    }
)
_SEQUENCES: Final = (
    "0123456789" * 3,
    string.ascii_lowercase,
    *("qwertyuiopasdfghjklzxcvbnm", "qwertzuiopasdfghjklyxcvbnm", "azertyuiopqsdfghjklmwxcvbn"),
    *("1q2w3e4r5t6y7u8i9o0p", "q1w2e3r4t5y6u7i8o9p0", "1qaz2wsx3edc4rfv", "qazwsxedcrfv"),
)
_LOOKALIKES: Final = str.maketrans("@4310$5", "aaeioss")
_PADDING: Final = string.digits + string.punctuation + " "
_PADDING_MAX: Final = 6  # longer padding of digits and symbols counts as a password in its own right
_REPEATED: Final = re.compile(r"(.{1,4}?)\1+", re.DOTALL)


def fold_text(text: str) -> str:
    """Return the form in which texts that differ only in case or character width are equal."""
    return unicodedata.normalize("NFKC", unicodedata.normalize("NFKC", text).casefold())


def why_guessable(password: str, *, user: str) -> str:
    """Return what makes a password easy to guess, without quoting it, or "" if nothing does."""
    text = fold_text(password)
    if _REPEATED.fullmatch(text) or any(text in row or text[::-1] in row for row in _SEQUENCES):
        return "is a simple sequence or repetition"
    stem = text.strip(_PADDING)
    stems = {text, stem} if len(text) - len(stem) <= _PADDING_MAX else {text}
    stems |= {stem[: len(stem) // 2] for stem in stems if stem == stem[: len(stem) // 2] * 2}
    stems |= {re.sub(r"[ _.-]", "", stem).translate(_LOOKALIKES) for stem in stems}
    if fold_text(user) in stems:
        return "is based on the user's name"
    return "is among the most common passwords" if stems & _WORDS else ""
