"""Benchmarks of several gateways: pairs, clusters, storage and fleets. Start with `pair`."""
