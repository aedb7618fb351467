"""A seeded model of a plant, which knows the true history of every metric. See ``world``."""
