"""The shop of these trials, its provider, and what its operator decides."""
