"""The cases that the client of each language, and the command line, must pass against real nodes."""
