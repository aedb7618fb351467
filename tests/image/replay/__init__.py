"""Replay the block writes of a real gateway, with a power cut at any of them (docs/campaigns.md).

``recording`` runs the gateway, ``write_log`` rebuilds its disk, and ``inspection`` checks each state.
"""
