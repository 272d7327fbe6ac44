"""Makes, changes and signs a repository, on the machine of an engineer."""
