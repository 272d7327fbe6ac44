"""Benchmarks of a whole gateway: its parts, start-up, reloads and the console. Start with `costs`."""
