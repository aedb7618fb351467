"""The plugins that steer pytest, and the lists of the gate's slow tests and of the costly fast tests."""
