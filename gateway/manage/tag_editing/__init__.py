"""List and edit the tags of any machine. Read ``table.py`` first: it has what a PLC's and a device's table share."""
