"""`make check-copies`: views and search indexes that a snapshot fills and repairs."""
