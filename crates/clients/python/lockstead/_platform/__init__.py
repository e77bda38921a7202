"""The clock, the log, threads, greenlets, event loops, forks and signals."""
