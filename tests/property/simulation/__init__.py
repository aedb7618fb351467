"""A seeded simulation that mixes the broker's features with disk faults, small limits and restarts.

    python -m tests.property.simulation 0:10000        run a range of seeds and list those that fail
    python -m tests.property.simulation 42 --trace     print every action, packet, commit and read of one seed

The router and the connection layer are the product's. Sockets, disk and clock are simulated.
"""
