"""A gateway's agent: it asks for updates, fetches and shares them, and reports."""
