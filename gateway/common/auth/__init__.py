"""Authentication: the files of passwords, roles and tokens, and the gateway's certificate authority.

Start with ``passwords`` and ``policy``. Passwords are hashed in a process of their own (``hash_worker``).
"""
