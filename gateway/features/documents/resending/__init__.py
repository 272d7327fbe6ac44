"""The gate that every resent document passes: retry, replay, rollback, catching up and corrected copies.

Start with `gate`. The rules for users are in docs/hospitals/document-resending.md.
"""
