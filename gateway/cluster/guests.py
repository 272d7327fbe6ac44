"""Exports `contexts`, which creates a member's TLS contexts, under its released module name."""

from gateway.cluster.incoming import contexts

__all__ = ["contexts"]
