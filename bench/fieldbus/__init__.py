"""Benchmarks of the drivers for controllers, buses and boards. Start with `driver_cpu`."""
