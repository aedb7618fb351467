"""Code that every area shares, and that knows nothing of a running broker.

``base`` has the broker's vocabulary, ``settings`` the settings, ``status`` the records that a gateway reports,
``problems`` the catalogue of problems, and ``auth`` the users, tokens and certificates. ``system``, ``installation``
and ``util`` reach the operating system.
"""
