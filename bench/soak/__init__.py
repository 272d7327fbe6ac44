"""The soak test: the whole plant in real time, with outages and reloads. Start with `run`."""
