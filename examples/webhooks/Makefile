# The targets dev, lint, send, skip and ui are those of the ticket shop.
include ../tickets/Makefile
