"""Benchmarks of the journal, the history, translation and the uplinks. Start with `durable`."""
