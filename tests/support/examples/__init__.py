"""The examples of the manual: how they are found, made into programs, and run."""
