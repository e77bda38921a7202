"""Scheduled jobs: the host's time zone, the nodes' warnings, and the report of a success."""
