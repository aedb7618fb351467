"""Read the core's state for the status and doctor. Start with ``report``."""
