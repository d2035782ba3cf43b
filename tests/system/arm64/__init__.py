"""`make check-arm64`: the optimised starter for arm64."""
