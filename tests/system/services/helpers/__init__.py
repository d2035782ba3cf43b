"""The failures that an operator's reads meet."""
