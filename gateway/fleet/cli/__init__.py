"""`gateway fleet …`: a module for each kind of work. Each imports the fleet only when a command runs."""
