"""Plug-in files: how a configuration names their functions (`names`), and what they declare."""
