"""New projects from the starter, which follow the manual."""
