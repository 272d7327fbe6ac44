"""Benchmarks of IEC 60870-5-104 and DNP3, with their peers. Start with `iec104`."""
