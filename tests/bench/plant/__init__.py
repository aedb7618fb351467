"""The plant-shaped benchmark: many devices and topics, one packet at a time, and one persistent collector."""
