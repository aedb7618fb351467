"""Run a ready-built Eclipse Sparkplug TCK against Forebay. See ``make campaign NAME=tck``."""
