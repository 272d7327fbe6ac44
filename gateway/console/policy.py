"""The Content Security Policy of the console's pages: no external resources and no inline code."""

from __future__ import annotations

from typing import Final

# The manual is static, so its pages may neither call the API nor submit forms.
HELP_POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "form-action 'none'; base-uri 'none'; frame-ancestors 'none'"
)
# SVG diagrams have inline styles, and never need scripts.
PICTURE_POLICY: Final = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'; sandbox"


def content_policy(*, style_nonce: str = "") -> str:
    """Return the Content-Security-Policy header.

    A nonce lets scripts, such as the editor, create style elements.
    """
    styles = f"style-src 'self' 'nonce-{style_nonce}'" if style_nonce else "style-src 'self'"
    return (
        f"default-src 'none'; script-src 'self'; {styles}; img-src 'self' data:; connect-src 'self'; "
        "manifest-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    )
