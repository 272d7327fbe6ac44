"""Processes, simulated devices and measurements that all benchmarks share. Start with `rig`."""
