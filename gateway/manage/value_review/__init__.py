"""Find the guesses that the payload reader made about a topic, and the options that would settle them.

Such a guess is a "doubt". Start with ``review``, which looks at recent payloads of one topic. ``fields`` parses them,
and most other modules each look for one kind of doubt. ``trial`` reads the payloads again with a suggested option, to
see whether the option helps. ``gateway.values`` explains the words "role", "tag" and "companion".
"""
