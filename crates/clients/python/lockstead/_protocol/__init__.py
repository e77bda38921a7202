"""The bodies of requests, the meaning of responses, and plain value types."""
