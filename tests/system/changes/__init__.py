"""`make check-changes`: the recipes for a running system."""
