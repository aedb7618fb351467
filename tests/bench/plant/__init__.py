"""A benchmark modelled on an industrial plant: many devices and topics, one packet at a time, and one persistent
collector.
"""
