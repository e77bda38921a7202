"""The cancel after an acquire, and the queue that repeats cancels and releases in the background."""
