"""Moved to `gateway.pipeline.commands.audit`."""

from gateway.pipeline.commands.audit import Audit

__all__ = ["Audit"]
