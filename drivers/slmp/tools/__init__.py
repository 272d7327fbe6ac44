"""The probe, the simulator and the import. A running gateway never imports them. Start with `commands`."""
