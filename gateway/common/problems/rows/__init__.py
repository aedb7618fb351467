"""The rows of the catalogue, in a module for each subject. ``parts`` has what they share."""
