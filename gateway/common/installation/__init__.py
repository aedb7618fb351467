"""What any process can know of the appliance that it runs on: the image, its two slots, and the root service.

An update is on trial until it is confirmed. ``settings_gate`` keeps the settings as they are until then.
"""
