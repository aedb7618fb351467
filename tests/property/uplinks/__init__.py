"""Seeded scenarios for uplinks, run in memory or against mosquitto. See run.py."""
