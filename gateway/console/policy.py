"""The Content Security Policy of the console's pages: no external resources and no inline code."""

from __future__ import annotations


def content_policy(*, style_nonce: str = "") -> str:
    """Return the Content-Security-Policy header.

    A nonce lets scripts, such as the editor, create style elements.
    """
    styles = f"style-src 'self' 'nonce-{style_nonce}'" if style_nonce else "style-src 'self'"
    return (
        f"default-src 'none'; script-src 'self'; {styles}; img-src 'self' data:; connect-src 'self'; "
        "manifest-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    )
