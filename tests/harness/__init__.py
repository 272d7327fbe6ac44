"""The pytest plug-ins of this test suite. Start with `tiers`, which decides when each test runs."""
