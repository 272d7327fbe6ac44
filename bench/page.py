"""Writes the tables of docs/performance.md."""
