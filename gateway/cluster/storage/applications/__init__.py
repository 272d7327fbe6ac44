"""Applications: programs that use the site's store, each with a secret and rights of its own."""
