"""Exports the PBFT client, which trusts no single member, under its released name."""

from gateway.cluster.byzantine_client import ByzantineClient as DoubtingClient

__all__ = ["DoubtingClient"]
