"""Seeded faults, sweeps and soak tests. Each has a make target for its full length, and a short slow test."""
