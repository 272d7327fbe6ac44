"""The installer: verifies, checks, switches, watches, and keeps an update or goes back."""
