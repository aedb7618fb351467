"""The command on Windows and macOS: real, under Wine, and simulated."""
