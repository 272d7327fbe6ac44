"""The fleet server: it carries the repository, pairs gateways, and tells each one when it is its turn."""
