"""The Eclipse Sparkplug TCK, built from its source and run against Forebay. See ``make tck``."""
