"""`make check-services`: several services that read each other."""
