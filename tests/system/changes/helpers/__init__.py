"""The recipes, and the stacks and the traffic that they change."""
