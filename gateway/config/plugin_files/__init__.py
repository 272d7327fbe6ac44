"""Plug-in files: how a configuration names their functions, and what they declare. Start with `names`."""
