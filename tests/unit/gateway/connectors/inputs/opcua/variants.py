"""The values that tests give to an OPC UA input."""

from asyncua import ua


def variant_of(value):
    return value if isinstance(value, ua.Variant) else ua.Variant.from_python(value)
