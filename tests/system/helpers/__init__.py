"""What the trials of several folders share."""
