"""`make check-providers`: calls to a real nginx."""
