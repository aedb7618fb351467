"""What other processes use to reach a broker: its control socket, the history that it has stored, backups and restores.

This code may block, and the broker never imports it. Read ``control_client`` first.
"""
